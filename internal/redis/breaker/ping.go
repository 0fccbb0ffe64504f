package breaker

import (
	"context"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

// A gate closes when its server fails, and then holds requests back. This file pings the server while requests wait,
// and opens the gate at the first answer.

const (
	// watchEvery is how often a gate with waiters checks for silence, and so the least time between two pings.
	watchEvery = 50 * time.Millisecond

	// maxPing is the time for a ping that has to connect over a very slow link.
	maxPing = 15 * time.Second
)

// A PingKind says which of the pings of a closed gate one is. Silence can mean a dead link or a slow one, so two pings can
// be on their way: a short one that soon finds a new server, and a patient one.
type PingKind int

const (
	FirstPing    PingKind = iota // it is short, and should use a new connection
	RepeatedPing                 // the same, after a short one has had no answer
	LongPing                     // it has all the time that a slow link needs, and may use any connection
)

// pings is the state of a gate's pings.
type pings struct {
	hasShort, hasLong bool // on its way
	hasTimedOut       bool // the last short one
}

// ProbeFirst is for pings that would use up the idle connections of a pool if the server were only stalled. It calls
// probe, which has to use a connection of its own. Once that has had an answer, checkIdle gets the time that living
// connections need. A server that refuses new connections may still answer on the others, so then ping tries one.
func ProbeFirst(ctx context.Context, probe, checkIdle, ping func(context.Context) error) error {
	began := time.Now()
	switch err := probe(ctx); {
	case err != nil && HasExpired(ctx):
		return err
	case err != nil:
		return ping(ctx)
	}

	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 200*time.Millisecond+TripsToConnect*min(time.Since(began), time.Second))
	defer cancel()

	return checkIdle(ctx)
}

// watchLocked looks after the gate for as long as requests wait: it notices silence, and pings a server that has failed.
func (b *Breaker) watchLocked(now time.Time) {
	if b.isWatched || b.waiting.isEmpty() {
		return
	}

	b.tripIfUnresponsiveLocked(now)
	if b.Failure() != nil {
		b.startPingsLocked(now)
	}

	b.isWatched = true
	time.AfterFunc(watchEvery, func() {
		b.mu.Lock()
		defer b.mu.Unlock()

		b.isWatched = false
		b.watchLocked(time.Now())
	})
}

func (b *Breaker) startPingsLocked(now time.Time) {
	kind := FirstPing
	if b.pings.hasTimedOut {
		kind = RepeatedPing
	}

	if b.pings.hasTimedOut && !b.pings.hasLong {
		b.pings.hasLong = true
		go b.ping(LongPing, b.waiting.latest(), now, maxPing)
	}

	if !b.pings.hasShort {
		b.pings.hasShort = true
		go b.ping(kind, b.waiting.latest(), now, b.connectTime())
	}
}

// ping opens the gate if the server answers. Otherwise the requests that were waiting at its start get its error, as they
// would have got it themselves. A short ping that runs out of time proves nothing. It has the key and the context values of w.
func (b *Breaker) ping(kind PingKind, w *waiter, began time.Time, timeout time.Duration) {
	ctx, cancel := context.WithDeadline(WithPriority(context.WithoutCancel(w.ctx), PriorityNormal), began.Add(timeout))
	defer cancel()

	err := script.RunOrAbandon(ctx, func() error { return b.client.Ping(ctx, w.key, kind) }) // a client may ignore ctx while it connects
	now := time.Now()
	b.mu.Lock()
	defer b.mu.Unlock()

	hasTimedOut := kind != LongPing && err != nil && now.Sub(began) >= timeout
	if kind == LongPing {
		b.pings.hasLong = false
	} else {
		b.pings.hasShort = false
		b.pings.hasTimedOut = hasTimedOut && b.Failure() != nil
	}

	if b.Failure() == nil { // another answer was faster
		return
	}

	switch {
	case IsHealthy(err):
		if now.After(b.waitsDue) { // until then, an unresponsive replica explains the silence
			b.epoch++ // the requests on their way no longer count, because they may be on dead connections
			b.inFlight = 0
		}

		b.roundTrip.Record(began, now)
		b.recordReplyLocked(now)
		b.admitLocked(now)
	case hasTimedOut, b.lastReplyAt.After(began): // this failure proves nothing, or is older than an answer
		return
	case classify(err) == unknown && !IsUnsent(err): // the client refuses pings, so the requests have to find out
		b.trippedBy.Store(nil)
		b.inFlight = 0
		b.epoch++
		b.admitLocked(now)
	default:
		b.tripLocked(err)
		err = b.Failure()
		if script.ErrorText(err) == "" { // an error of the server stays as it is
			err = &UnsentError{Err: err}
		}

		b.waiting.rejectUpTo(began, err)
	}
}

// HasExpired reports whether the time of a ping is over. A connection can notice that a moment before ctx does.
func HasExpired(ctx context.Context) bool {
	deadline, hasDeadline := ctx.Deadline()
	return ctx.Err() != nil || hasDeadline && !time.Now().Before(deadline)
}
