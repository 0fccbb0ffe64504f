package web

import (
	"crypto/rand"
	"net/http"
	"strings"
	"sync"
)

// A result is the outcome of an action.
type result struct {
	OK   bool   `json:"ok"`
	Text string `json:"text"`
}

// results stores recent action results for display after a redirect. The URL carries a random token rather than the
// text, so that a crafted link can't inject a message into the page.
type results struct {
	mu   sync.Mutex
	list []storedResult
}

type storedResult struct {
	token string
	result
}

const maxResults = 200

func (s *results) add(r result) (token string) {
	s.mu.Lock()
	defer s.mu.Unlock()

	token = rand.Text()
	s.list = append(s.list, storedResult{token, r})
	s.list = s.list[max(0, len(s.list)-maxResults):]
	return token
}

// of returns the result for the request's token, or nil.
func (s *results) of(r *http.Request) *result {
	token := r.FormValue("result")
	s.mu.Lock()
	defer s.mu.Unlock()

	for i := range s.list {
		if s.list[i].token == token {
			return &s.list[i].result
		}
	}

	return nil
}

// wantsPage reports whether the client accepts HTML, as browsers do.
func wantsPage(r *http.Request) bool { return strings.Contains(r.Header.Get("Accept"), "text/html") }
