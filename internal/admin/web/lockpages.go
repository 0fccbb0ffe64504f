package web

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"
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

// A lockMatcher finds Lockkeeper's own locks by a glob.
type lockMatcher func(ctx context.Context, pattern string, limit int) monitor.Reading[[]monitor.Lock]

// readLocks returns the locks that match a request, with notes on why some may be missing.
func (h *handler) readLocks(r *http.Request, matchOwn lockMatcher, pattern string, limit int) (locks monitor.Reading[[]monitor.Lock], notes []string) {
	if !asksForForeign(r) {
		return matchOwn(r.Context(), pattern, limit), nil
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

// escapeSearch makes brackets and backslashes literal, because names such as App\Jobs and user[7] contain them. Pages
// show a backslash doubled, so two count as one.
var escapeSearch = strings.NewReplacer(`\\`, `\\`, `\`, `\\`, `[`, `\[`).Replace

// searchPattern returns the glob for a search, which ignores case like the job filter. Text without a * matches a
// substring.
func searchPattern(search string) string {
	var pattern []byte
	for _, b := range []byte(escapeSearch(search)) { // Redis matches bytes, so only ASCII letters can have a class
		if lower := unicode.ToLower(rune(b)); 'a' <= lower && lower <= 'z' {
			pattern = fmt.Appendf(pattern, "[%c%c]", lower, unicode.ToUpper(lower))
		} else {
			pattern = append(pattern, b)
		}
	}

	if strings.Contains(search, "*") {
		return string(pattern)
	}

	return "*" + string(pattern) + "*"
}

func (h *handler) locksPage(w http.ResponseWriter, r *http.Request) {
	search := strings.TrimSpace(r.FormValue("match"))
	pattern := cmp.Or(search, "*")
	if asksForForeign(r) { // most foreign locks are found only by their key prefix
		pattern = escapeSearch(pattern)
	} else {
		pattern = searchPattern(pattern)
	}

	locks, notes := h.readLocks(r, h.collector.MatchWithLost, pattern, maxLocks)
	show(h, w, r, &page{Title: "Locks", Body: "locks", IsForeign: asksForForeign(r)}, locks, func(p *page, list []monitor.Lock) {
		var lost, held []monitor.Lock
		for _, l := range list {
			if l.IsLost() {
				lost = append(lost, l)
			} else {
				held = append(held, l)
			}
		}

		data := &locksPage{Pattern: search, Locks: slices.Concat(lost, held), More: len(list) == maxLocks, Notes: notes}
		state := monitor.State{Name: monitor.StateOK, Text: data.headline(p.IsForeign)}
		if lostState := monitor.LostState(lost, h.collector.Commands); lostState != nil {
			state = *lostState
			state.Kind = "" // the rows link to the locks
		}

		p.Data = data
		p.States = []monitor.State{state}
	})
}

// headline counts the listed locks. A search counts matches, because it says nothing about the other locks.
func (d *locksPage) headline(isForeign bool) string {
	var line string
	switch count := len(d.Locks); {
	case d.Pattern != "" && isForeign:
		line = text.Count(count, "lock from another library matches ", "locks from other libraries match ") + d.Pattern
	case d.Pattern != "":
		line = text.Count(count, "lock matches ", "locks match ") + d.Pattern
	case isForeign:
		line = text.Count(count, "lock is held", "locks are held") + " by other libraries"
	default:
		line = text.Count(count, "lock is held", "locks are held")
	}

	if d.More {
		return "at least " + line
	}

	return line
}

func (h *handler) lockPage(w http.ResponseWriter, r *http.Request) {
	p := &page{Title: nameIn(r, "name"), Body: "lock", IsForeign: asksForForeign(r)}
	p.Trail = []link{{Path: p.linkTo("locks"), Name: "Locks"}}
	show(h, w, r, p, h.readLock(r), func(p *page, q lockkeeper.Queue) {
		state := monitor.State{Name: monitor.StateOK, Text: rewordSlots(monitor.CheckLock(&q, true).Text)}
		if q.LostFence.Valid() {
			state.Name = monitor.StateLockLost
			state.Do.Advice = "It reopens by itself when that holder releases it, or when the time is up. " + reopenWarning
			if !p.MayBreak() {
				state.Do.Advice += " To do so, pass its fencing token to lockkeeper break."
			}
		}

		p.Data = monitor.NewQueue(&q)
		p.States = []monitor.State{state}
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
