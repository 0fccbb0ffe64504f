package lockkeeper

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/core"
	"github.com/lockkeeper/lockkeeper/internal/script"
)

// A call is one acquisition. Try needs nothing more; Acquire waits in a line of its process.
type call struct {
	lock *Lock
	body bool // the call is from Do, which releases the lock itself when the client closes

	// Guarded by the client's mutex until it is ready.
	waiter core.Waiter
	ready  chan struct{} // gets a value when lease or err is set; nil while the caller does not wait
	lease  *Lease
	err    error
	turn   Lease // lease points to it: one allocation for both

	// The result of the request that the caller sends itself.
	held *HeldError
	last error // why there was no usable answer
}

// An opening is a call with the line and the hold that the first call of a line needs.
type opening struct {
	call
	line line
	hold hold
}

// manner is how a lock is acquired.
type manner struct {
	wait bool
	body bool
}

func (l *Lock) acquire(ctx context.Context, how manner) (*Lease, error) {
	if l.err != nil {
		return nil, l.err
	}
	if l.maxWait > 0 && how.wait {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, l.maxWait)
		defer cancel()
	}
	if err := notStarted(ctx); err != nil {
		return nil, unavailable("acquire", l.name, err)
	}
	if !l.c.enter() {
		return nil, ErrClosed
	}
	defer l.c.done()
	trace := l.c.cfg.Trace
	if trace == nil {
		return l.obtainLease(ctx, how)
	}
	start := time.Now()
	lease, err := l.obtainLease(ctx, how)
	if lease != nil {
		lease.traceGrant()
	}
	if trace.Acquire != nil {
		trace.Acquire(AcquireTrace{Context: ctx, Name: l.name, Wait: how.wait, Took: time.Since(start), Lease: lease, Err: err})
	}
	return lease, err
}

func (l *Lock) obtainLease(ctx context.Context, how manner) (*Lease, error) {
	if l.needsReplicas() {
		return l.obtainReplicated(ctx, how)
	}
	return l.obtain(ctx, how, core.Never)
}

// obtain gets the lock from the server. A call that does not wait ends at until at the latest.
func (l *Lock) obtain(ctx context.Context, how manner, until core.Instant) (*Lease, error) {
	if how.wait {
		return l.await(ctx, how.body)
	}
	return l.try(ctx, how.body, min(until, l.c.deadlineOf(ctx)))
}

// try carries out the steps that core.Try decides.
func (l *Lock) try(ctx context.Context, body bool, until core.Instant) (*Lease, error) {
	c := l.c
	o := &opening{call: call{lock: l, body: body}}
	now := c.clock.about()
	machine := core.NewTry(l.kind.Terms, now, until)
	owner := c.newOwner()
	var overdue *flight
	for isFirst := true; ; isFirst = false {
		q := question{lock: l, Question: core.Question{Owner: owner, Kind: l.kind, Sent: now, Bound: machine.Bound(now)}}
		q.notAfter = c.serverTime(machine.Until())
		machine.Asked(q.notAfter)
		q.Bound = c.link.stretchBound(now, q.Bound, machine.Until())
		var got response
		switch {
		case isFirst:
			got, overdue = c.sendPatiently(ctx, &q, false, machine.Until())
		case overdue != nil:
			got, overdue = c.sendBeside(ctx, &q, overdue)
		default:
			got = q.send(ctx, false)
		}
		r := o.answer(&q, got)
		now = c.clock.now()
		do, undo := machine.Replied(now, q.Sent, r)
		if do == core.Ask && ended(ctx) == nil && !c.isClosed() {
			continue
		}
		if undo {
			c.undo(l, owner, machine.Loose())
		}
		if do != core.Obtained {
			if c.isClosed() {
				return nil, ErrClosed
			}
			return nil, l.failure(ended(ctx), o.held, o.last)
		}
		if !c.take(o, &q, r.Grant, now, machine.Loose()) {
			c.undo(l, owner, machine.Loose())
			return nil, ErrClosed
		}
		return o.lease, nil
	}
}

// take gives a hold to the call that got it without waiting. Later calls stand in line behind it,
// unless this process already has a line for the key. loose are requests without an answer before q. It
// returns false if the client is closed.
func (c *Client) take(o *opening, q *question, g core.Grant, now core.Instant, loose core.Loose) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return false
	}
	o.hold.core = core.NewHold(q.Owner, q.Kind, q.Sent, g)
	o.hold.core.Loose = loose
	if _, busy := c.lines[q.lock.keys[0]]; busy {
		o.hold.start(nil, q.lock)
	} else {
		o.line.open(q.lock)
		o.line.core.Take(now, o.hold.core)
		o.hold.start(&o.line, q.lock)
	}
	c.give(&o.hold, &o.call, now)
	return true
}

// await waits in the line of the lock's key. The first call of a line sends its first request itself,
// which saves two switches between goroutines. Then the keeper takes over.
func (l *Lock) await(ctx context.Context, body bool) (*Lease, error) {
	c := l.c
	now := c.clock.about()
	c.mu.Lock()
	if c.closed {
		c.mu.Unlock()
		return nil, ErrClosed
	}
	ln := c.lines[l.keys[0]]
	var a *call
	if ln == nil {
		o := &opening{call: call{lock: l, body: body}}
		a, ln = &o.call, &o.line
		ln.open(l)
		ln.spare = &o.hold
	} else {
		a = &call{lock: l, body: body, ready: make(chan struct{}, 1)}
		if n := ln.core.Len(); n >= c.cfg.MaxQueue {
			held := ln.holder(now)
			c.mu.Unlock()
			return nil, full(held, l.name, n)
		}
	}
	a.waiter = core.Waiter{Call: a, Kind: l.kind}
	move := ln.core.Join(now, &a.waiter)
	if move.Ask && c.link.isSlow() { // the caller must be able to leave before the answer
		a.ready = make(chan struct{}, 1)
		ln.apply(now, move)
		move.Ask = false
	}
	if !move.Ask {
		c.listen()
		c.mu.Unlock()
		return a.wait(ctx, ln)
	}
	q := ln.question(now, true, c.deadlineOf(ctx))
	c.mu.Unlock()
	got, overdue := c.sendPatiently(ctx, &q, true, min(c.deadlineOf(ctx), q.LateBound()))
	a.tellLine(ln, &q, got)
	c.mu.Lock()
	if overdue != nil {
		c.start(func() { ln.awaitGrant(overdue) })
	}
	if a.lease != nil || a.err != nil {
		c.mu.Unlock()
		return a.lease, a.err
	}
	a.ready = make(chan struct{}, 1)
	c.listen()
	c.mu.Unlock()
	return a.wait(ctx, ln)
}

// tellLine passes the response to a line's request to core.Line.
func (a *call) tellLine(ln *line, q *question, got response) {
	c := a.lock.c
	r := a.answer(q, got)
	now := c.clock.now()
	c.mu.Lock()
	defer c.mu.Unlock()
	ln.replied(now, q, r, a.held, a.last)
}

// wait waits until the line has served the call, or ctx has ended.
func (a *call) wait(ctx context.Context, ln *line) (*Lease, error) {
	c := a.lock.c
	if trace := c.cfg.Trace; trace != nil && trace.Wait != nil {
		trace.Wait(WaitTrace{Name: a.lock.name})
	}
	select {
	case <-a.ready:
		return a.lease, a.err
	case <-ctx.Done():
	}
	c.mu.Lock()
	now := c.clock.now()
	held, last := ln.holder(now), ln.trouble(now)
	move, left := ln.core.Leave(&a.waiter)
	if left {
		ln.apply(now, move)
	}
	c.mu.Unlock()
	switch {
	case left:
		return nil, a.lock.failure(ended(ctx), held, last)
	case a.err != nil:
		return nil, a.err
	}
	// The lock came in the same moment: pass it on.
	c.follow(func() { _ = a.lease.Release(ctx) })
	return nil, a.lock.failure(ended(ctx), nil, nil)
}

// failure returns the error of a call without a lock. cause is why the wait ended, or nil if an answer
// ended it. held and last come from the last request.
func (l *Lock) failure(cause error, held *HeldError, last error) error {
	switch {
	case last != nil && cause != nil:
		return unavailable("acquire", l.name, fmt.Errorf("%w: %w", cause, last))
	case last != nil:
		return unavailable("acquire", l.name, last)
	case held != nil:
		h := *held
		if h.Err == nil {
			h.Err = cause
		}
		return &h
	}
	return unavailable("acquire", l.name, cause)
}

// open makes an empty line for a lock's key.
func (ln *line) open(l *Lock) {
	ln.lock = l
	ln.core = core.NewLine(l.c.newOwner, rand.Float64())
	ln.core.Of = ln
	l.c.lines[l.keys[0]] = ln
}

// A question is one request to acquire a lock.
type question struct {
	core.Question
	lock     *Lock
	notAfter int64 // see lua/acquire.lua
	hears    bool  // the client is subscribed to its messages
}

// A response is the answer to one acquire request.
type response struct {
	reply any
	err   error
}

// send sends the request. waits asks for a place in the line if the lock is held.
func (q *question) send(ctx context.Context, waits bool) response {
	l := q.lock
	args := []string{q.Owner, l.ttl, l.label, strconv.FormatInt(q.notAfter, 10), "", ""}
	n := 4
	if waits {
		args[4], n = l.placeOf(q.hears, false), 5
		if q.Since != 0 {
			args[5], n = strconv.FormatInt(q.Since, 10), 6
		}
	}
	reply, err := l.scripts.acquire.run(ctx, q.Bound, l.scriptKeys(), args[:n])
	if err != nil && l.c.clock.now().Sub(q.Sent) >= core.MaxTry/2 && troubled(err).Answer == core.NoAnswer {
		l.c.startPing(l.keys[0])
	}
	return response{reply, err}
}

// placeOf returns the scripts' argument for a place in the line. again is for a process that had the
// lock and waits again: the line is never full for it.
func (l *Lock) placeOf(hears, again bool) string {
	switch {
	case again && hears:
		return l.places[2]
	case again:
		return l.places[3]
	case hears:
		return l.places[1]
	}
	return l.places[0]
}

// describePlaces prepares the arguments that placeOf returns, see lua/join.lua.
func (l *Lock) describePlaces() {
	t := l.kind.Terms
	describe := func(limit int, hears string) string {
		return fmt.Sprintf("%d:%d:%d:%s:%s", t.PlaceLease().Milliseconds(), t.HandOff().TTL.Milliseconds(), limit, hears, l.c.wakePrefix())
	}
	most := l.c.cfg.MaxQueue
	l.places = [4]string{describe(most, "0"), describe(most, "1"), describe(0, "1"), describe(0, "0")}
}

// answer reads the response to a question, see lua/acquire.lua. It sets a.held to the holder of the
// lock, or a.last to the reason why there is no usable answer.
func (a *call) answer(q *question, r response) core.Reply {
	a.held, a.last = nil, r.err
	if r.err != nil {
		return troubled(r.err)
	}
	reply, held, err := q.read(r.reply)
	a.held, a.last = held, err
	return reply
}

// read reads a reply of acquire, or of a release that also waits again.
func (q *question) read(reply any) (core.Reply, *HeldError, error) {
	switch v := reply.(type) {
	case string:
		n := number(v)
		return q.granted(n, n, 0, false)
	case []any:
		var word string
		if len(v) > 0 {
			word, _ = v[0].(string)
		}
		switch {
		case (len(v) == 4 || len(v) == 5) && (word == "held" || word == "full" || word == "paused"):
			return q.heldBy(word, v)
		case len(v) == 2 && word == "late":
			q.lock.c.sample(q.Sent, number(v[1]))
			return core.Reply{Answer: core.Late}, nil, errLate
		case len(v) == 2:
			return q.granted(number(v[0]), number(v[1]), 0, false)
		case len(v) == 4:
			return q.granted(number(v[0]), number(v[1]), number(v[2]), number(v[3]) != 0)
		}
	}
	return core.Reply{Answer: core.Rejected}, nil, unexpected(reply)
}

var (
	errLate      = errors.New("the server ran the request too late: it is slow, or its clock has jumped")
	errLateGrant = errors.New("the grant came too late to be relied on")
)

func (q *question) granted(fence, server, last int64, others bool) (core.Reply, *HeldError, error) {
	q.lock.c.sample(q.Sent, server)
	if fence <= 0 {
		return core.Reply{Answer: core.Rejected}, nil, errors.New("the server granted the lock without a fence")
	}
	grant := core.Grant{Fence: uint64(fence), Last: uint64(max(last, 0)), Others: others, Hears: q.hears}
	return core.Reply{Answer: core.Granted, Grant: grant}, nil, errLateGrant
}

func (q *question) heldBy(word string, v []any) (core.Reply, *HeldError, error) {
	value, _ := v[1].(string)
	left := time.Duration(number(v[2])) * time.Millisecond
	server := number(v[3])
	q.lock.c.sample(q.Sent, server)
	held := &HeldError{Name: q.lock.name, Holder: parseHolder(value), Left: left}
	r := core.Reply{Answer: core.Held, Left: left, Server: server, Fence: uint64(held.Holder.Fence), Deaf: !q.hears}
	if len(v) == 5 {
		r.Before = int(number(v[4]))
	}
	switch word {
	case "full":
		held.Err = queueFull(r.Before)
		return core.Reply{Answer: core.Rejected, NoEffect: true}, held, nil
	case "paused":
		held.Paused = true
	}
	return r, held, nil
}

// troubled classifies an error.
func troubled(err error) core.Reply {
	var reply *ReplyError
	if !errors.As(err, &reply) {
		var panicked *script.PanicError
		return core.Reply{Answer: core.NoAnswer, Panicked: errors.As(err, &panicked), Stale: script.Closed(err)}
	}
	answer := core.Rejected
	if core.Classify(reply.Code, reply.Message) == core.Transient {
		answer = core.Trouble
	}
	return core.Reply{Answer: answer, NoEffect: core.NoEffect(reply.Code, reply.Message), Stale: reply.Code == "READONLY"}
}

func queueFull(n int) error {
	return fmt.Errorf("%w: %d wait already, see Config.MaxQueue", ErrQueueFull, n)
}

// full returns the error of a call for which the line has no place.
func full(held *HeldError, name string, n int) error {
	h := HeldError{Name: name}
	if held != nil {
		h = *held
	}
	h.Err = queueFull(n)
	return &h
}
