package web

import (
	"cmp"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"unicode"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/admin/foreign"
	"github.com/lockkeeper/lockkeeper/internal/admin/monitor"
	"github.com/lockkeeper/lockkeeper/internal/text"
)

// foreignParameter is the query parameter that selects foreign locks, which are named by their full Redis keys.
const foreignParameter = "foreign"

func asksForForeign(r *http.Request) bool {
	isForeign, _ := strconv.ParseBool(r.FormValue(foreignParameter))
	return isForeign
}

// A locksPage is the data for the "locks" template.
type locksPage struct {
	Pattern string
	Locks   []monitor.Lock
	More    bool
	Notes   []string // why locks may be missing
}

// maxLocks is how many locks a page shows.
const maxLocks = 500

// readLocks returns the locks that match a request, with notes on why some may be missing.
func (h *handler) readLocks(r *http.Request, pattern string, limit int) (locks monitor.Reading[[]monitor.Lock], notes []string) {
	if !asksForForeign(r) {
		return h.collector.Match(r.Context(), pattern, limit), nil
	}

	// Key names can contain secrets such as session IDs, so read-only users can list arbitrary keys only if they may
	// read output.
	mayListAnyKey := max(h.outputFor, Anonymous).includes(r)
	search := foreign.Search{Pattern: pattern, AnyKey: foreign.HasLiteralPrefix(pattern) && mayListAnyKey}
	switch known := "only Redisson, ShedLock and Symfony locks are detected automatically; "; {
	case !mayListAnyKey:
		notes = []string{known + "listing other keys requires the act role, because key names can contain secrets"}
	case !search.AnyKey:
		notes = []string{known + "for redis-py and other libraries, search by key prefix, such as lock:*"}
	}

	read := h.collector.MatchForeign(r.Context(), search, limit)
	locks = monitor.Reading[[]monitor.Lock]{Value: read.Value.Locks, At: read.At, Err: read.Err, Since: read.Since}
	return locks, append(notes, read.Value.Notes...)
}

// readLock returns the lock that a request names.
func (h *handler) readLock(r *http.Request) monitor.Reading[lockkeeper.Queue] {
	if asksForForeign(r) {
		return h.collector.ForeignLock(r.Context(), nameIn(r, "name"))
	}

	return h.collector.Lock(r.Context(), nameIn(r, "name"))
}

// searchPattern returns the glob for a search. Text without wildcards matches a substring in any case, like the job
// filter.
func searchPattern(search string) string {
	if strings.ContainsAny(search, `*?[\`) {
		return search
	}

	pattern := []byte("*")
	for _, b := range []byte(strings.TrimSpace(search)) { // Redis matches bytes, so only ASCII letters can have a class
		if lower := unicode.ToLower(rune(b)); 'a' <= lower && lower <= 'z' {
			pattern = fmt.Appendf(pattern, "[%c%c]", lower, unicode.ToUpper(lower))
		} else {
			pattern = append(pattern, b)
		}
	}

	return string(pattern) + "*"
}

func (h *handler) locksPage(w http.ResponseWriter, r *http.Request) {
	pattern := cmp.Or(r.FormValue("match"), "*")
	if !asksForForeign(r) { // most foreign locks are found only by their key prefix
		pattern = searchPattern(pattern)
	}

	locks, notes := h.readLocks(r, pattern, maxLocks)
	show(h, w, r, &page{Title: "Locks", Body: "locks", IsForeign: asksForForeign(r)}, locks, func(p *page, list []monitor.Lock) {
		p.Data = &locksPage{r.FormValue("match"), list, len(list) == maxLocks, notes}
		p.States = []monitor.State{{Name: monitor.StateOK, Text: text.Count(len(list), "lock is held", "locks are held")}}
		if len(list) == maxLocks {
			p.States[0].Text = fmt.Sprintf("at least %d locks are held", maxLocks)
		}

		if p.IsForeign {
			p.States[0].Text += " by other libraries"
		}
	})
}

func (h *handler) lockPage(w http.ResponseWriter, r *http.Request) {
	p := &page{Title: nameIn(r, "name"), Body: "lock", IsForeign: asksForForeign(r)}
	p.Trail = []link{{Path: p.linkTo("locks"), Name: "Locks"}}
	show(h, w, r, p, h.readLock(r), func(p *page, q lockkeeper.Queue) {
		p.Data = monitor.NewQueue(&q)
		p.States = []monitor.State{{Name: monitor.StateOK, Text: rewordSlots(monitor.CheckLock(&q, true).Text)}}
	})
}

// LockPath returns the link to a lock that this page lists.
func (p *page) LockPath(name string) string { return p.linkTo("locks/{name}", name) }

// linkTo returns a link that preserves the page's foreignParameter.
func (p *page) linkTo(pattern string, names ...string) string {
	to := newTarget(pattern, names...)
	if p.IsForeign {
		to.Query.Set(foreignParameter, "true")
	}

	return to.String()
}

// MayBreak reports whether to show a lock's break buttons. Pages for foreign locks have none, because the action takes
// a lock name rather than a full key.
func (p *page) MayBreak() bool { return p.User.MayAct && !p.IsForeign }
