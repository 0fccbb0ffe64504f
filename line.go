package lockkeeper

import (
	"fmt"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/core"
)

// A line has the calls of this process that wait for one key, in their order. They share one place in
// the line on the server. core.Line decides; this type sends its requests and wakes the callers. All
// methods need the client's mutex, unless their comment says otherwise.
type line struct {
	lock  *Lock  // of its first call, for the keys
	id    string // in Client.lines: the lock's key, or the owner of a sharer
	gate  *gate  // that a sharer has passed
	core  core.Line
	spare *hold // for the first hold

	// The server's last answer.
	held *HeldError
	err  error
	sent core.Instant // when it was asked last
}

// question describes the request that core.Line wants. It ends at until at the latest. direct means
// that its caller waits for the answer.
func (ln *line) question(now core.Instant, direct bool, until core.Instant) question {
	c := ln.lock.c
	first := ln.core.First().Call.(*call)
	q := question{Question: ln.core.Question(now, direct), lock: first.lock, hears: c.listener.live}
	if !direct {
		q.Bound = c.link.stretchBound(now, q.Bound, q.Kind.Terms.Until(now))
	}
	q.Bound = min(q.Bound, until)
	q.notAfter = c.serverTime(q.Bound)
	ln.core.Asked(q.Bound, q.notAfter)
	ln.sent = now
	return q
}

// longOut is how long a request must be unanswered to count as trouble with Redis. Before that, the
// caller's wait may simply have ended first.
const longOut = 500 * time.Millisecond

// trouble returns why there is no usable answer, or nil.
func (ln *line) trouble(now core.Instant) error {
	if out := now.Sub(ln.sent); ln.core.IsAsking() && out >= longOut {
		return fmt.Errorf("no answer for %s", out)
	}
	return ln.err
}

// replied handles the answer to a question.
func (ln *line) replied(now core.Instant, q *question, r core.Reply, held *HeldError, err error) {
	move, current := ln.core.Replied(now, q.Question, r)
	if !current {
		ln.lock.c.answered(ln.lock, q.Owner, r)
		return
	}
	ln.remember(q.Owner, held, err)
	ln.apply(now, move)
}

// remember keeps the last answer to a question, for the errors of calls whose wait ends. An answer for
// an owner that has got the lock meanwhile is out of date.
func (ln *line) remember(owner string, held *HeldError, err error) {
	if h := ln.core.Hold(); h != nil && h.Owner == owner {
		return
	}
	if held != nil || err != nil {
		ln.held, ln.err = held, err
		if ln.gate != nil {
			ln.gate.held, ln.gate.err = held, err
		}
	}
}

// apply carries out a decision of core.Line.
func (ln *line) apply(now core.Instant, m core.Move) {
	c := ln.lock.c
	switch {
	case m.Serve != nil:
		ln.deliver(now, m.Serve)
	case m.Fail:
		ln.fail(func(l *Lock) error { return l.failure(nil, ln.held, ln.err) })
	case m.Ask && !c.closed:
		q := ln.question(now, false, core.Never)
		c.followLocked(func() { ln.sendQuestion(&q) }) // Close has to undo what the request takes
	}
	if m.Drop {
		c.undoLocked(ln.lock, m.Place.Owner, m.Place.Loose, 0)
	}
	c.keeper.Watch(&ln.core)
	if ln.core.IsEmpty() && c.lines[ln.id] == ln {
		delete(c.lines, ln.id)
	}
	c.wakeKeeper(now)
}

// sendQuestion sends a request in a goroutine of its own, since the waiters may leave while it
// is on its way. It needs no mutex.
func (ln *line) sendQuestion(q *question) {
	c := ln.lock.c
	a := call{lock: q.lock}
	a.tellLine(ln, q, q.send(c.ctx, true))
}

// awaitGrant waits for a request that the line has given up. If it brings the lock before any later request is
// answered, the line takes it. It needs no mutex.
func (ln *line) awaitGrant(f *flight) {
	<-f.ended
	c, q := ln.lock.c, &f.question
	r := new(call).answer(q, f.response)
	c.mu.Lock()
	defer c.mu.Unlock()
	now := c.clock.now()
	if move, taken := ln.core.RepliedLate(now, q.Question, r); taken {
		ln.apply(now, move)
	}
}

// deliver gives the line's hold to a call.
func (ln *line) deliver(now core.Instant, w *core.Waiter) {
	c := ln.lock.c
	ln.held, ln.err = nil, nil
	a := w.Call.(*call)
	h, _ := ln.core.Hold().Lease.Holder.(*hold)
	if h == nil {
		if h = ln.spare; h == nil {
			h = new(hold)
		}
		ln.spare = nil
		h.core = ln.core.Hold()
		h.start(ln, a.lock)
	}
	c.give(h, a, now)
	if g := ln.gate; g != nil && g.waiting.Len() > 0 && (g.held == nil || g.err != nil) {
		g.held, g.err = a.lease.heldErrorLocked(now), nil
	}
}

// fail ends all calls of the line with an error.
func (ln *line) fail(why func(*Lock) error) {
	for w := ln.core.First(); w != nil; w = ln.core.First() {
		ln.core.Leave(w)
		a := w.Call.(*call)
		a.err = why(a.lock)
		a.notify()
	}
}

// notify wakes the call's goroutine, if it waits.
func (a *call) notify() {
	if a.ready != nil {
		a.ready <- struct{}{} // never blocks: each call gets one value
	}
}

// holder returns the holder of the lock as far as this process knows, or nil.
func (ln *line) holder(now core.Instant) *HeldError {
	h := ln.core.Hold()
	if h == nil {
		return ln.held
	}
	return h.Lease.Holder.(*hold).turn.heldErrorLocked(now)
}
