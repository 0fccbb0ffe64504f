package breaker

import (
	"context"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

// While the breaker is open and requests are queued, it pings the server. The first healthy reply closes it.

const (
	// watchEvery is how often a breaker with queued requests checks for an unresponsive server. It is also the minimum
	// interval between pings.
	watchEvery = 50 * time.Millisecond

	// maxPing is the timeout of a LongPing, which may have to connect over a very slow network.
	maxPing = 15 * time.Second
)

// A PingKind distinguishes the pings of an open breaker. An unresponsive connection may be dead or just slow, so two
// pings can be in flight: one with a short timeout, to find a new server quickly, and one with a long timeout.
type PingKind int

const (
	FirstPing    PingKind = iota // short timeout; should use a new connection
	RepeatedPing                 // like FirstPing, after a short ping has timed out
	LongPing                     // long enough for a slow network; may use any connection
)

// pings is the state of a breaker's pings.
type pings struct {
	hasShort, hasLong bool // which pings are in flight
	hasTimedOut       bool // the last short ping timed out
}

// ProbeFirst keeps pings from using up a pool's idle connections when the server is merely stalled. It first calls
// probe, which must use its own connection. If that succeeds, it calls checkIdle with enough time for live connections
// to respond. If probe fails before the deadline, it calls ping, because a server that rejects new connections may
// still respond on existing ones.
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

// watchLocked runs periodically while requests are queued. It trips the breaker if the server is unresponsive, and
// sends pings while the breaker is open.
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

// ping pings the server with w's key and context values, and closes the breaker if it responds. Otherwise, requests
// that were queued when the ping started fail with its error, as they would have if sent. A short ping that times out
// is inconclusive.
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

	if b.Failure() == nil { // another reply already closed the breaker
		return
	}

	switch {
	case IsHealthy(err):
		if now.After(b.waitsDue) { // until then, an unresponsive replica explains the delay
			b.epoch++ // stop counting the in-flight requests, which may be on dead connections
			b.inFlight = 0
		}

		b.roundTrip.Record(began, now)
		b.recordReplyLocked(now)
		b.admitLocked(now)
	case hasTimedOut, b.lastReplyAt.After(began): // inconclusive, or superseded by a later reply
		return
	case classify(err) == unknown && !IsUnsent(err): // the client rejects pings, so let real requests test the server
		b.trippedBy.Store(nil)
		b.inFlight = 0
		b.epoch++
		b.admitLocked(now)
	default:
		b.tripLocked(err)
		err = b.Failure()
		if script.ErrorText(err) == "" { // error replies are returned unchanged
			err = &UnsentError{Err: err}
		}

		b.waiting.rejectUpTo(began, err)
	}
}

// HasExpired reports whether ctx is done or past its deadline. A connection can time out just before ctx does.
func HasExpired(ctx context.Context) bool {
	deadline, hasDeadline := ctx.Deadline()
	return ctx.Err() != nil || hasDeadline && !time.Now().Before(deadline)
}
