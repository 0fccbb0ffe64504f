package transport

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/backoff"
	"github.com/lockkeeper/lockkeeper/internal/lock/core"
	"github.com/lockkeeper/lockkeeper/internal/lock/tasks"
	"github.com/lockkeeper/lockkeeper/internal/redis/breaker"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

// A Layout is what a client has learned about where its keys are. There are three cases:
//
//   - A single server takes any keys in one request.
//   - A Redis Cluster refuses a request whose keys are in several hash slots. The first such request shows that.
//   - A proxy that shards takes any keys, but runs the script on the server of the first one. Only a survey, which asks
//     many random keys for their server, tells it from a single server.
type Layout struct {
	conn  script.Runner
	tasks *tasks.Group

	severalSlots atomic.Int32   // slotsUntried, slotsAccepted or slotsRefused
	survey       *script.Survey // of the keys with the client's prefix
	surveyOfAll  *script.Survey // also of keys without the prefix
	isSurveying  atomic.Bool    // a survey runs in the background
}

// What the server has done with a request for keys of several slots.
const (
	slotsUntried int32 = iota
	slotsAccepted
	slotsRefused
)

func newLayout(cfg Config) *Layout {
	survey := script.NewSurvey(cfg.Conn, cfg.Prefix, script.Samples)
	l := &Layout{conn: cfg.Conn, tasks: cfg.Tasks, survey: survey, surveyOfAll: survey}
	if core.HashTag(cfg.Prefix) != "" { // such keys are on one server, however many there are
		l.surveyOfAll = script.NewSurvey(cfg.Conn, "", script.Samples)
	}

	return l
}

// HasOneAddress reports whether the Conn sends all keys to one address. A proxy that shards may be there.
func (l *Layout) HasOneAddress() bool {
	conn, ok := l.conn.(interface{ OneServer() bool })
	return ok && conn.OneServer()
}

// NeedsOneSlot reports whether the server has refused a request with keys of several slots.
func (l *Layout) NeedsOneSlot() bool { return l.severalSlots.Load() == slotsRefused }

// MayHaveSeveralServers reports whether a request with keys of several slots may have failed because it went to the
// server of another key. Its retry should then have the keys of one slot only.
func (l *Layout) MayHaveSeveralServers() bool {
	return l.severalSlots.Load() != slotsAccepted || l.survey.Known() == script.OnSeveralServers
}

// MustSplit learns from the outcome of a request for these keys. It reports whether the request has to be
// repeated slot by slot.
func (l *Layout) MustSplit(keys []string, err error) bool {
	refused := l.isRefusal(err)
	isFirstSuccess := err == nil && l.severalSlots.Load() == slotsUntried
	if !refused && !isFirstSuccess { // nothing to learn
		return false
	}

	first := script.Slot(keys[0])
	if !slices.ContainsFunc(keys, func(key string) bool { return script.Slot(key) != first }) { // one slot shows nothing
		return false
	}

	if refused {
		l.severalSlots.Store(slotsRefused)
	} else {
		l.severalSlots.CompareAndSwap(slotsUntried, slotsAccepted)
	}

	return refused
}

// wordsPerLock is how many keys and arguments a request for several locks has for each, at most.
const wordsPerLock = 6

// ReachesAll reports whether one script is known to reach n locks, whose keys keyOf returns. It does on a single server.
// Elsewhere, the keys need the same hash tag, such as {a} in {a}:1 and {a}:2, and the request must not be too large.
func (l *Layout) ReachesAll(n int, keyOf func(i int) string) bool {
	if l.HasOneAddress() && l.isOneServer() && !l.NeedsOneSlot() {
		return true
	}

	tag := core.HashTag(keyOf(0))
	for i := range n {
		if core.HashTag(keyOf(i)) != tag {
			return false
		}
	}

	return tag != "" && wordsPerLock*(n+1) <= MaxRequestWords
}

// StartSurvey finds out in the background whether all locks are on one server, unless that is known. It returns a
// channel that is closed when the survey has ended, or nil if it has started none.
func (l *Layout) StartSurvey(ctx context.Context) <-chan struct{} {
	if l.survey.Known() != script.SpreadUnknown || l.isSurveying.Swap(true) {
		return nil
	}

	ended := make(chan struct{})
	l.tasks.Start(func() {
		defer l.isSurveying.Store(false)

		found, _ := l.survey.Find(breaker.WithPriority(l.tasks.WithValuesOf(ctx), breaker.PriorityUrgent)) // after an error, the spread stays unknown
		close(ended)
		if found == script.SpreadUnknown { // isSurveying stays set, so that a failed survey is not repeated at once
			_ = backoff.Sleep(l.tasks.Context(), time.Second, nil)
		}
	})
	return ended
}

// FindSpread returns on how many servers the keys with the client's prefix are. It waits for a survey if that is unknown.
func (l *Layout) FindSpread(ctx context.Context) (script.Spread, error) { return l.survey.Find(ctx) }

// FindSpreadOfAllKeys is FindSpread for keys with any prefix.
func (l *Layout) FindSpreadOfAllKeys(ctx context.Context) (script.Spread, error) {
	return l.surveyOfAll.Find(ctx)
}

// isOneServer reports whether a survey has found all keys with the client's prefix on one server.
func (l *Layout) isOneServer() bool { return l.survey.Known() == script.OnOneServer }

// isRefusal reports whether err may mean that the keys of a request are in several slots: a CROSSSLOT
// error of the server, or a panic of rueidis or valkey-go. Once such a request has worked, a panic has another cause.
func (l *Layout) isRefusal(err error) bool {
	if line := script.ErrorText(err); line != "" {
		return script.IsCrossSlot(line)
	}

	var panicked *script.PanicError
	return errors.As(err, &panicked) && l.severalSlots.Load() != slotsAccepted
}
