package locksim

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/lock/core"
	"github.com/lockkeeper/lockkeeper/internal/redis/breaker"
	"github.com/lockkeeper/lockkeeper/lab/oracle"
)

// The ways to ask for a lock.
const (
	byTry     = "try"
	byAcquire = "acquire"
	byDo      = "do"
	byRun     = "run" // an election
)

// A call is one call of a worker for a lock.
type call struct {
	callOptions
	k    *worker
	p    *process
	id   int64
	how  string
	lock string // the key
	from oracle.Time
	told told // the answer to the call's own request
	got  bool

	isInner bool // its lease is a reentrant one
}

// callKey is the key of the call in its context. With it, a request is traced to its call.
type callKey struct{}

// begin records the start of a call.
func (k *worker) begin(p *process, how, lock string) *call {
	sim := k.sim
	sim.mu.Lock()
	defer sim.mu.Unlock()

	sim.calls++
	sim.note(p.name, "calls "+how+" for", lock, "")
	return &call{k: k, p: p, id: sim.calls, how: how, lock: lock, from: sim.now()}
}

// serve records that the call has got the lock.
func (c *call) serve() {
	sim := c.k.sim
	sim.mu.Lock()
	defer sim.mu.Unlock()

	c.got = true
	c.waited(true)
	sim.history.answers = append(sim.history.answers, oracle.Answer{
		Lock: c.lock, Who: c.p.name, At: sim.now(), Said: "granted", Allowed: []string{"granted"},
	})
}

// waited records the wait of the call. sim.mu must be held.
func (c *call) waited(served bool) {
	if c.how == byTry {
		return
	}

	sim := c.k.sim
	sim.history.waits = append(sim.history.waits, oracle.Wait{
		Lock: c.lock, Who: c.p.name, Call: c.id, From: c.from, To: sim.now(), Served: served,
	})
}

// fail records the error of a call that got no lock, and the errors that it was allowed to get.
func (c *call) fail(ctx context.Context, err error) {
	sim := c.k.sim
	if late := time.Duration(sim.now() - c.latestReturn(ctx)); late > 22*time.Millisecond { // rueidisconn waits 20 ms for its client
		sim.reportViolation(c.p.name, c.lock, fmt.Sprintf("returns %s after its deadline: %v", late, err))
	}

	sim.mu.Lock()
	defer sim.mu.Unlock()

	c.waited(false)
	if n := len(sim.history.waits); n > 0 && c.how != byTry && sim.ctx.Err() != nil {
		sim.history.waits[n-1].To = oracle.Never // the call waited until the end of the history
	}

	said := saidBy(err)
	sim.note(c.p.name, "gets none by "+c.how+" of", c.lock, err.Error())
	sim.history.answers = append(sim.history.answers, oracle.Answer{
		Lock: c.lock, Who: c.p.name, At: sim.now(), Said: said, Allowed: c.allowed(ctx),
	})
}

// allowed returns the errors that are true for a call that got no lock. sim.mu must be held.
//
// A batch carries the context of only one of its callers. So any request for this lock that the process batched during
// the call may have been the call's own.
func (c *call) allowed(ctx context.Context) []string {
	all := c.allowedByOwnReply(ctx)
	for told, sent := range c.p.on(c.lock).batched {
		if sent >= c.from {
			candidate := *c
			candidate.told = told
			all = append(all, candidate.allowedByOwnReply(ctx)...)
		}
	}

	return all
}

func (c *call) allowedByOwnReply(ctx context.Context) (all []string) {
	sim, p := c.k.sim, c.p
	now := sim.now()
	if p.closing {
		all = append(all, "closed")
	}

	over := ctx.Err() != nil || now >= c.deadline(ctx)
	mayLackReplica := c.countsReplicas() && sim.awayFrom <= now && c.from <= sim.awayTo
	mayConnectTooLong := c.how == byTry && c.countsReplicas() && c.told == toldGranted && sim.isTooFarToConfirm()
	switch {
	case c.how == byRun:
	case over && (c.countsReplicas() || sim.sentinel), mayLackReplica && (c.withReplicas || c.how == byTry), mayConnectTooLong:
		all = append(all, "unavailable")
	}

	if over && c.from < max(p.born+oracle.Time(10*sim.latency), p.firstReply) { // it connects, and InProcess has told it that the server is near
		all = append(all, "unavailable")
	}

	if sim.maxQueue > 0 && (c.how == byAcquire || c.how == byDo) {
		all = append(all, "full")
	}

	if c.how == byTry {
		switch {
		case c.told == toldHeld:
			all = append(all, "held")
		case sim.inFaultWindow(p.name, c.from, now), c.mayHaveTimedOutInSpike(now), over && c.mayTakeSpikeForFailure(now):
			all = append(all, "unavailable")
		}

		if over && c.told != toldHeld {
			all = append(all, "ended") // before the server could answer
		}

		return all
	}

	if !over { // only a lasting error ends such a wait
		if p.on(c.lock).refused >= c.from {
			all = append(all, "unavailable")
		}

		return all
	}

	if c.how == byRun {
		return append(all, "ended")
	}

	return append(all, c.allowedAtEnd(now)...)
}

// isTooFarToConfirm reports whether the wait for replicas can run out on a healthy server. It has the time of one renewal,
// and may need a new connection.
func (sim *simulation) isTooFarToConfirm() bool {
	shortest := slices.Min(sim.ttls)
	if sim.halves {
		shortest /= 2
	}

	return core.RenewTimeout(shortest) < (breaker.TripsToConnect+1)*2*sim.latency
}

// mayHaveTimedOutInSpike reports whether a latency spike explains the timeout of a Try or Adopt. Such a call has only the
// lease's validity, and may spend half of it waiting for an earlier call's undo. Seed 1798885200 shows this.
func (c *call) mayHaveTimedOutInSpike(now oracle.Time) bool {
	validity := c.ttl - marginOf(c.p.margin, c.ttl)
	slowestRoundTrip := 2 * spikeFactor * c.k.sim.latency
	return time.Duration(now-c.from) >= validity && slowestRoundTrip > validity/2
}

// mayTakeSpikeForFailure reports whether a call was long enough for the client to blame Redis, but short enough for one slow
// round trip to outlast it. Seed 270876 shows this.
func (c *call) mayTakeSpikeForFailure(now oracle.Time) bool {
	const minFailureTimeout = 40 * time.Millisecond // see transport.Health.FailureTimeout
	waited := time.Duration(now - c.from)
	return minFailureTimeout < waited && waited < 2*spikeFactor*c.k.sim.latency
}

// allowedAtEnd is allowed for a waiting call whose context has ended.
func (c *call) allowedAtEnd(now oracle.Time) (all []string) {
	sim, p := c.k.sim, c.p
	l := p.on(c.lock)
	if c.told != toldHeld || sim.mix != nil {
		all = append(all, "ended") // before the server could answer for the place that the call had in the end
	}

	if l.told == toldHeld || l.told == toldGranted || l.told == toldLate || l.told == toldUnfreed || l.holds > 0 || l.until >= c.from || c.waitsBehindGrant() {
		all = append(all, "held") // by another process, or by another call of this one
	}

	if l.failedSent > 0 && l.failedSent <= l.heldAt && l.heldAt <= l.failed { // two requests overlapped, and the process may have given up the one that failed
		all = append(all, "held")
	}

	hasNewestFailed := l.failedSent > l.answeredSent && l.holds == 0 && l.until < l.failed // and no hand-off has brought the lock since
	isAsking := l.asking > 0 || l.missedScript > l.at
	lacksAnswer := l.at < c.from || isAsking || l.failed > 0 && l.failed >= l.at || hasNewestFailed
	if l.told == toldTrouble || l.told == toldLate || l.told == toldUnfreed || lacksAnswer && sim.inFaultWindow(p.name, c.from, now) {
		all = append(all, "unavailable")
	}

	if (c.countsReplicas() || sim.sentinel) && l.told != toldNothing { // it may have left the line shortly before its deadline
		all = append(all, "held")
	}

	if sim.mix != nil { // a process has several places in the line, and l has only the last answer to any of them
		if l.told != toldNothing {
			all = append(all, "held")
		}

		if sim.inFaultWindow(p.name, c.from, now) || l.ranLate >= c.from {
			all = append(all, "unavailable")
		}
	}

	if l.at == now || l.until == now {
		// The process got the lock while the call was leaving, and has passed it on, to another of its
		// calls or to none. So the lock has no other holder, and the server works.
		all = append(all, "held", "unavailable", "ended")
	}

	return all
}

// saidBy returns the oracle's word for an error, or the text of an unknown error.
func saidBy(err error) string {
	switch {
	case errors.Is(err, lockkeeper.ErrClosed):
		return "closed"
	case errors.Is(err, lockkeeper.ErrLost):
		return "lost"
	case errors.Is(err, lockkeeper.ErrQueueFull):
		return "full"
	case errors.Is(err, lockkeeper.ErrHeld):
		return "held"
	case errors.Is(err, lockkeeper.ErrUnavailable):
		return "unavailable"
	case errors.Is(err, context.Canceled), errors.Is(err, context.DeadlineExceeded):
		return "ended"
	}

	return err.Error()
}
