package main

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// The ways to ask for a lock.
const (
	byAcquire = "acquire"
	byTry     = "try"
	byDo      = "do"
	byAll     = "all"

	byElection = "election"
)

// A call is one Acquire, Try or Do, and the hold that follows.
type call struct {
	w     *worker
	id    int64
	spec  lockSpec
	how   string
	rng   *rand.Rand
	slots int // as in lockSpec

	deadline int64 // the lease's last deadline in the journal
	fence    uint64
	claim    *sqlfence.Claim // nil if the call has not counted
	lost     bool            // the loss of the lease is in the journal
}

// errWork is an error that a body of Do returns sometimes.
var errWork = errors.New("soak: the work failed")

// call makes one call, and reports whether the client is still open.
func (w *worker) call(ctx context.Context, rng *rand.Rand) bool {
	spec := w.Locks[w.pick(rng)]
	if spec.Slots > 0 && rng.Float64() < 0.05 {
		return w.callAll(ctx, rng)
	}

	c := &call{w: w, id: w.calls.Add(1), spec: spec, rng: rng, how: byAcquire, slots: spec.drawSlots(rng)}
	lock := c.describe()
	switch p := rng.Float64(); {
	case p < 0.15:
		c.how = byTry
	case p < 0.4:
		c.how = byDo
	}

	inner := newWait(ctx, rng)
	defer inner.stop()

	w.waiters.add(c.spec.Name, c.id, inner)
	defer w.waiters.remove(c.spec.Name, c.id)

	c.note(event{What: asks, Text: c.how})
	defer c.countLate(ctx) // the call is not a waiter any more by then

	if c.how == byDo {
		return c.do(inner, lock)
	}

	ask := lock.Acquire
	if c.how == byTry {
		ask = lock.Try
	}

	lease, err := ask(inner)
	if err != nil {
		return c.failed(inner, err)
	}

	w.waiters.remove(c.spec.Name, c.id) // the call is not a waiter any more
	return c.use(ctx, lease)
}

// use holds a lease, and then releases it or passes it on. It reports whether the client is still open.
func (c *call) use(ctx context.Context, lease *lockkeeper.Lease) bool {
	p := c.rng.Float64()
	if c.spec.Slots > 0 && p < 0.1 {
		lease = c.reenter(ctx, lease)
	}

	c.hold(ctx, lease)
	if c.spec.Slots > 0 && p > 0.9 {
		return c.pass(lease)
	}

	return c.release(lease)
}

// pick chooses a lock. It seldom takes one with long holds, or all workers would wait for those.
func (w *worker) pick(rng *rand.Rand) int {
	i := rng.IntN(len(w.Locks))
	if w.Locks[i].Slow && rng.Float64() < 0.75 {
		return w.pick(rng)
	}

	return i
}

// note writes an event of the call to the journal.
func (c *call) note(e event) {
	e.Call, e.Name = c.id, c.spec.Name
	c.w.journal.write(e)
}

func (c *call) reportViolation(format string, args ...any) {
	c.w.reportViolation(c.id, c.spec.Name, format, args...)
}

// do runs a Do. The context of the call ends the wait, and also the body.
func (c *call) do(ctx *wait, lock *lockkeeper.Lock) bool {
	ran := false
	err := lock.Do(ctx, func(ctx context.Context, lease *lockkeeper.Lease) error {
		ran = true
		c.hold(ctx, lease)
		if c.rng.Float64() < 0.1 {
			return errWork
		}

		return nil
	})
	if !ran {
		return c.failed(ctx, err)
	}

	at, kind := monotonic(), kindOf(err)
	if kind == unknown && !errors.Is(err, errWork) || kind == kindContext || kind == kindHeld {
		c.reportViolation("Do returned an unexpected result after its callback: %v", err)
	}

	c.note(event{At: at, What: released, Text: string(kind), Kind: byDo})
	return c.stillOpen(err)
}

// failed writes down why there is no lease, and reports errors that the library should not
// return.
func (c *call) failed(ctx *wait, err error) bool {
	e := event{At: monotonic(), What: failed, Text: string(kindOf(err)), Error: refusalOf(err)}
	if ctx.over() {
		e.N = ctx.late()
	}

	c.note(e)
	matchesContext := errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded)
	switch {
	case err == nil:
		c.reportViolation("%s returned nil without a lease", c.how)
	case errors.Is(err, lockkeeper.ErrClosed):
	case kindOf(err) == unknown || kindOf(err) == kindLost:
		c.reportViolation("%s returned an unclassified error: %v", c.how, err)
	case e.Error != "": // an oracle judges whether the refusal was right
	case !ctx.over() && c.how != byTry:
		c.reportViolation("%s gave up before its context was canceled: %v", c.how, err)
	case !ctx.over() && matchesContext:
		c.reportViolation("%s returned a context error before its context was canceled: %v", c.how, err)
	case ctx.Err() != nil && c.how != byTry && !errors.Is(err, ctx.Err()):
		c.reportViolation("%s returned an error that does not match its context's (%v): %v", c.how, ctx.Err(), err)
	}

	return c.stillOpen(err)
}

// stillOpen reports whether the client is open, judging by an error.
func (c *call) stillOpen(err error) bool {
	if !errors.Is(err, lockkeeper.ErrClosed) {
		return true
	}

	if !c.w.closing.Load() {
		c.reportViolation("%s returned ErrClosed although the client was open: %v", c.how, err)
	}

	return false
}

// release releases an acquired lease in one of several ways: mostly once, sometimes twice,
// sometimes with a context that has ended.
func (c *call) release(lease *lockkeeper.Lease) bool {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()

	if c.rng.Float64() < 0.3 {
		cancel()
	}

	disturb := c.rng.Float64()
	if disturb < 0.15 {
		c.w.waiters.cancelOne(c.spec.Name)
	}

	err := lease.Release(ctx)
	if disturb > 0.85 {
		c.w.waiters.cancelOne(c.spec.Name)
	}

	c.note(event{At: monotonic(), What: released, Text: string(kindOf(err))})
	switch kindOf(err) {
	case "", kindLost, kindUnavailable:
	default:
		c.reportViolation("Release: %v", err)
	}

	if errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled) && ctx.Err() == nil {
		c.reportViolation("Release returned a context error, but not its own context's (%v): %v", ctx.Err(), err)
	}

	if c.rng.Float64() < 0.1 {
		if again := lease.Release(ctx); again != nil && kindOf(again) != kindLost {
			c.reportViolation("second Release: %v", again)
		}
	}

	return !errors.Is(lease.Err(), lockkeeper.ErrClosed)
}

// A kind is one of the kinds of errors that the library documents.
type kind string

const (
	kindClosed      kind = "closed"
	kindHeld        kind = "held"
	kindUnavailable kind = "unavailable"
	kindLost        kind = "lost"
	kindNotHeld     kind = "not held"
	kindContext     kind = "context"
	unknown         kind = "unknown"
)

// kindOf returns the kind of an error; "" is none.
func kindOf(err error) kind {
	switch {
	case err == nil:
		return ""
	case errors.Is(err, lockkeeper.ErrClosed):
		return kindClosed
	case errors.Is(err, lockkeeper.ErrLost):
		return kindLost
	case errors.Is(err, lockkeeper.ErrHeld):
		return kindHeld
	case errors.Is(err, lockkeeper.ErrUnavailable):
		return kindUnavailable
	case errors.Is(err, lockkeeper.ErrNotHeld):
		return kindNotHeld
	case errors.Is(err, context.Canceled), errors.Is(err, context.DeadlineExceeded):
		return kindContext
	}

	return unknown
}

// refusalCodes are the codes with which a server refuses a worker that lacks rights.
var refusalCodes = []string{"NOPERM", "NOAUTH", "WRONGPASS"}

// refusalOf returns the code with which the server refused a request, or "".
func refusalOf(err error) string {
	var reply *lockkeeper.ReplyError
	switch {
	case !errors.As(err, &reply):
		return ""
	case strings.Contains(reply.Message, "can't run this command"): // in a script
		return "NOPERM"
	case slices.Contains(refusalCodes, reply.Code):
		return reply.Code
	}

	return ""
}

// length picks how long a hold lasts. Some are short, some take a good part of the TTL, and some
// are so long that the lease has to be renewed.
func (c *call) length() time.Duration {
	short, medium, long := 0.75, 0.9, 0.99
	if c.spec.Slow {
		short, medium, long = 0.4, 0.6, 0.9
	}

	ttl := float64(c.spec.TTL)
	switch p := c.rng.Float64(); {
	case c.w.linger.Load():
		return time.Duration((0.5 + 2*c.rng.Float64()) * ttl)
	case c.w.Pause > 0 && c.spec.Slow && p < 0.5: // outlasts a failover and its pause
		return time.Duration(c.rng.Float64() * 3 * float64(c.w.Pause))
	case p < short:
		return time.Duration(c.rng.Float64() * float64(1500*time.Microsecond))
	case p < medium:
		return nextBeat(0)
	case p < long:
		return time.Duration(c.rng.Float64() * 0.2 * ttl)
	}

	return time.Duration(c.rng.Float64() * 2 * ttl)
}
