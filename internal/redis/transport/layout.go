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

// A Layout tracks how a client's keys are distributed. There are three cases:
//
//   - A single server accepts any combination of keys in a request.
//   - Redis Cluster rejects cross-slot requests, so the first such request reveals it.
//   - A sharding proxy accepts any keys, but runs the script on the first key's server. Distinguishing it from a single
//     server takes a survey, which checks where many random keys are routed.
type Layout struct {
	conn  script.Runner
	tasks *tasks.Group

	severalSlots atomic.Int32   // slotsUntried, slotsAccepted or slotsRefused
	survey       *script.Survey // of the keys with the client's prefix
	surveyOfAll  *script.Survey // also of keys without the prefix
	isSurveying  atomic.Bool    // a survey runs in the background
}

// The server's observed handling of cross-slot requests.
const (
	slotsUntried int32 = iota
	slotsAccepted
	slotsRefused
)

func newLayout(cfg Config) *Layout {
	survey := script.NewSurvey(cfg.Conn, cfg.Prefix, script.Samples)
	l := &Layout{conn: cfg.Conn, tasks: cfg.Tasks, survey: survey, surveyOfAll: survey}
	if core.HashTag(cfg.Prefix) != "" { // a hash tag puts all prefixed keys on one server
		l.surveyOfAll = script.NewSurvey(cfg.Conn, "", script.Samples)
	}

	return l
}

// HasOneAddress reports whether the Conn sends all requests to one address, which may be a sharding proxy.
func (l *Layout) HasOneAddress() bool {
	conn, ok := l.conn.(interface{ OneServer() bool })
	return ok && conn.OneServer()
}

// NeedsOneSlot reports whether the server has rejected a cross-slot request.
func (l *Layout) NeedsOneSlot() bool { return l.severalSlots.Load() == slotsRefused }

// MayHaveSeveralServers reports whether a cross-slot request may have failed because it was routed to another key's
// server. If so, it should be retried one slot at a time.
func (l *Layout) MayHaveSeveralServers() bool {
	return l.severalSlots.Load() != slotsAccepted || l.survey.Known() == script.OnSeveralServers
}

// MustSplit records the result of a request for keys, and reports whether it must be retried one slot at a time.
func (l *Layout) MustSplit(keys []string, err error) bool {
	refused := l.isRefusal(err)
	isFirstSuccess := err == nil && l.severalSlots.Load() == slotsUntried
	if !refused && !isFirstSuccess { // nothing to learn
		return false
	}

	first := script.Slot(keys[0])
	if !slices.ContainsFunc(keys, func(key string) bool { return script.Slot(key) != first }) { // not a cross-slot request
		return false
	}

	if refused {
		l.severalSlots.Store(slotsRefused)
	} else {
		l.severalSlots.CompareAndSwap(slotsUntried, slotsAccepted)
	}

	return refused
}

// wordsPerLock is the maximum number of keys and arguments per lock in a multi-lock request.
const wordsPerLock = 6

// ReachesAll reports whether one script is known to be able to access n locks, whose keys keyOf returns. That is true
// on a single server. Otherwise, the keys must share a hash tag, as {a}:1 and {a}:2 do, and the request must fit in
// MaxRequestWords.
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

// StartSurvey checks in the background whether all locks are on one server, unless that is already known. It returns a
// channel that is closed when the survey finishes, or nil if it didn't start one.
func (l *Layout) StartSurvey(ctx context.Context) <-chan struct{} {
	if l.survey.Known() != script.SpreadUnknown || l.isSurveying.Swap(true) {
		return nil
	}

	ended := make(chan struct{})
	l.tasks.Start(func() {
		defer l.isSurveying.Store(false)

		found, _ := l.survey.Find(breaker.WithPriority(l.tasks.WithValuesOf(ctx), breaker.PriorityUrgent)) // after an error, the spread stays unknown
		close(ended)
		if found == script.SpreadUnknown { // keep isSurveying set, to delay the retry
			_ = backoff.Sleep(l.tasks.Context(), time.Second, nil)
		}
	})

	return ended
}

// FindSpread returns the distribution of the keys under the client's prefix, waiting for a survey if necessary.
func (l *Layout) FindSpread(ctx context.Context) (script.Spread, error) { return l.survey.Find(ctx) }

// FindSpreadOfAllKeys is FindSpread for keys with any prefix.
func (l *Layout) FindSpreadOfAllKeys(ctx context.Context) (script.Spread, error) {
	return l.surveyOfAll.Find(ctx)
}

// isOneServer reports whether a survey has found all keys with the client's prefix on one server.
func (l *Layout) isOneServer() bool { return l.survey.Known() == script.OnOneServer }

// isRefusal reports whether err may be the rejection of a cross-slot request: a CROSSSLOT reply, or a panic in rueidis
// or valkey-go. Once a cross-slot request has succeeded, a panic must have another cause.
func (l *Layout) isRefusal(err error) bool {
	if line := script.ErrorText(err); line != "" {
		return script.IsCrossSlot(line)
	}

	return errors.As(err, new(*script.PanicError)) && l.severalSlots.Load() != slotsAccepted
}
