package web

import (
	"context"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/admin/monitor"
)

// A result is the outcome of an action.
type result struct {
	OK   bool   `json:"ok"`
	Text string `json:"text"`
}

// An outcome is a result for a page.
type outcome struct {
	Text   string
	Mark   monitor.Mark
	At     time.Time
	status int // the HTTP status code

	isOutdated expiry // nil if Text stays true
}

// An expiry reports whether the state that an outcome describes has since changed. It returns false if it can't tell.
type expiry func(context.Context) bool

// isCurrent reports whether a page may keep showing the outcome.
func (o *outcome) isCurrent(ctx context.Context) bool {
	return o.isOutdated == nil || !o.isOutdated(ctx)
}

// results stores the outcomes of recent actions by the one-time tokens of their forms. After a redirect, the URL carries
// the token rather than the text, so that a crafted link can't inject a message into the page.
type results struct {
	mu   sync.Mutex
	list []*submission
}

// A submission is a form that was sent at least once.
type submission struct {
	token, user string
	once        sync.Once
	outcome     outcome

	// These fields are guarded by results.mu.
	isDone  bool // outcome is set, and no longer changes
	isShown bool // a page has shown the outcome
}

const maxResults = 200

// once calls perform unless the user has sent this token before, as a double click does. A repeated request waits for the
// first, and gets its outcome.
func (s *results) once(token, user string, perform func() outcome) outcome {
	form := s.submit(token, user)
	form.once.Do(func() { form.outcome = perform() })

	s.mu.Lock()
	defer s.mu.Unlock()

	form.isDone = true
	form.isShown = false
	return form.outcome
}

func (s *results) submit(token, user string) *submission {
	s.mu.Lock()
	defer s.mu.Unlock()

	if form := s.find(token, user); form != nil {
		return form
	}

	form := &submission{token: token, user: user}
	s.list = append(s.list, form)
	s.list = s.list[max(0, len(s.list)-maxResults):]
	return form
}

// take returns the outcome for the request's token, or nil. isNew is true only once, so that a reload doesn't repeat
// the outcome.
func (s *results) take(r *http.Request) (done *outcome, isNew bool) {
	token := r.FormValue("result")
	s.mu.Lock()
	defer s.mu.Unlock()

	form := s.find(token, userOf(r.Context()).Name)
	if form == nil || !form.isDone {
		return nil, false
	}

	isNew = !form.isShown
	form.isShown = true
	return &form.outcome, isNew
}

func (s *results) find(token, user string) *submission {
	i := slices.IndexFunc(s.list, func(form *submission) bool { return form.token == token && form.user == user })
	if i < 0 {
		return nil
	}

	return s.list[i]
}

// wantsPage reports whether the client accepts HTML, as browsers do.
func wantsPage(r *http.Request) bool { return strings.Contains(r.Header.Get("Accept"), "text/html") }
