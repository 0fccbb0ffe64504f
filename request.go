package lockkeeper

import (
	"context"
	"errors"
	"strconv"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/core"
	"github.com/lockkeeper/lockkeeper/internal/gate"
	"github.com/lockkeeper/lockkeeper/internal/script"
	"github.com/lockkeeper/lockkeeper/internal/transport"
)

// An acquireRequest is one request to acquire a lock.
type acquireRequest struct {
	core.Request
	lock         *Lock
	notAfter     int64 // see lua/acquire.lua
	isSubscribed bool  // the client gets its messages
	isSuccessor  bool  // its owner takes the place of another one of this process, so the line is not full for it
}

// A response is the result of one request.
type response struct {
	reply any
	err   error
}

// An acquireResult is the outcome of an acquireRequest.
type acquireResult struct {
	core.Reply
	held *HeldError // the holder of the lock, if the server has named one
	err  error      // why the call has no lease, if there is no holder to name
}

// send sends the request. waits asks for a place in the line if the lock is held.
func (r *acquireRequest) send(ctx context.Context, waits bool) response {
	l := r.lock
	ttl, place := l.ttl, l.place.newcomer
	if terms := r.Kind.Terms; r.isSuccessor || terms != l.kind.Terms {
		ttl, place = millis(terms.TTL), newPlaceArg(terms, 0, l.c.wakePrefix())
	}
	args := append(make([]string, 0, 6), r.Owner, ttl, l.label, strconv.FormatInt(r.notAfter, 10))
	if waits {
		args = r.appendPlace(args, place)
	}
	reply, err := l.source.sendAcquire(ctx, l, r.Bound, args)
	return response{reply, err}
}

// appendPlace appends the arguments that ask for a place in the line.
func (r *acquireRequest) appendPlace(args []string, place placeArg) []string {
	args = append(args, place.text(r.isSubscribed))
	if r.Since != 0 {
		args = append(args, strconv.FormatInt(r.Since, 10))
	}
	return args
}

// readResponse reads a reply of acquire, share or transfer, or of a release that also waits again.
func (r *acquireRequest) readResponse(got response) acquireResult {
	if got.err != nil {
		return acquireResult{Reply: classifyError(got.err), err: got.err}
	}
	switch v := got.reply.(type) {
	case string:
		fence, slot, _ := strings.Cut(v, ":")
		n := number(fence)
		if slot == "" {
			return r.readGrant(n, n, core.Grant{})
		}
		return r.readGrant(n, n, core.Grant{Slot: int(number(slot))})
	case []any:
		var word string
		if len(v) > 0 {
			word, _ = v[0].(string)
		}
		switch {
		case (len(v) == 4 || len(v) == 5 || len(v) == 6 && r.lock.sharing.isSharer) && (word == "held" || word == "full" || word == "paused"):
			return r.readRefusal(word, v)
		case len(v) == 2 && word == "late":
			r.lock.c.transport.NoteServerTime(r.Sent, number(v[1]))
			return acquireResult{Reply: core.Reply{Answer: core.Late}, err: errLate}
		case len(v) >= 4 && word == "slot":
			if len(v) > 4 {
				r.lock.warnOfOtherSlots(int(number(v[4])))
			}
			return r.readGrant(number(v[1]), number(v[2]), core.Grant{Slot: int(number(v[3]))})
		case len(v) == 2:
			return r.readGrant(number(v[0]), number(v[1]), core.Grant{})
		case len(v) == 4:
			return r.readGrant(number(v[0]), number(v[1]), core.Grant{Last: uint64(max(number(v[2]), 0)), Others: number(v[3]) != 0})
		}
	}
	return acquireResult{Reply: core.Reply{Answer: core.Rejected}, err: unexpected(got.reply)}
}

var (
	errLate      = errors.New("the server ran the request too late: it is slow, or its clock has jumped")
	errLateGrant = errors.New("the grant came too late to be relied on")
)

func (r *acquireRequest) readGrant(fence, serverTime int64, grant core.Grant) acquireResult {
	r.lock.c.transport.NoteServerTime(r.Sent, serverTime)
	if fence <= 0 {
		return acquireResult{Reply: core.Reply{Answer: core.Rejected}, err: errors.New("the server granted the lock without a fence")}
	}
	grant.Fence, grant.Server, grant.IsSubscribed = uint64(fence), serverTime, r.isSubscribed
	return acquireResult{Reply: core.Reply{Answer: core.Granted, Grant: grant}, err: errLateGrant}
}

func (r *acquireRequest) readRefusal(word string, v []any) acquireResult {
	value, _ := v[1].(string)
	left := time.Duration(number(v[2])) * time.Millisecond
	serverTime := number(v[3])
	r.lock.c.transport.NoteServerTime(r.Sent, serverTime)
	held := &HeldError{Name: r.lock.name, Holder: parseHolder(value), Left: left, Paused: word == "paused"}
	r.lock.warnOfOtherSlots(held.Holder.Slots)
	reply := core.Reply{Answer: core.Held, Left: left, Server: serverTime, Fence: uint64(held.Holder.Fence), IsUnsubscribed: !r.isSubscribed}
	if len(v) > 4 {
		reply.Before = int(number(v[4]))
	}
	if len(v) > 5 {
		held.waitingWriter, _ = v[5].(string)
	}
	if word == "full" {
		held.Err = queueFull(reply.Before)
		reply = core.Reply{Answer: core.Rejected, NoEffect: true}
	}
	return acquireResult{Reply: reply, held: held}
}

// classifyError returns what the error of an acquire request means for the lock.
func classifyError(err error) core.Reply {
	if _, isLost := err.(*LostError); isLost { // the source does not have the lock any more
		return core.Reply{Answer: core.Rejected, NoEffect: true}
	}
	var reply *ReplyError
	switch hasPanicked := errors.As(err, new(*script.PanicError)); {
	case errors.Is(err, script.ErrClientClosed):
		return core.Reply{Answer: core.Rejected, NoEffect: gate.IsUnsent(err)}
	case gate.IsUnsent(err):
		return core.Reply{Answer: core.Unsent, NoEffect: true, Panicked: hasPanicked, Stale: script.Closed(err)}
	case !errors.As(err, &reply):
		return core.Reply{Answer: core.NoAnswer, Panicked: hasPanicked, Stale: script.Closed(err)}
	}
	answer := core.Rejected
	if script.Classify(reply.Code, reply.Message) == script.Transient {
		answer = core.Trouble
	}
	return core.Reply{Answer: answer, NoEffect: script.NoEffect(reply.Code, reply.Message), Stale: script.IsReadOnly(reply.Message)}
}

// longSilence is how long a request must be unanswered to count as trouble with Redis. Before that, the
// caller's wait may simply have ended first.
const longSilence = 500 * time.Millisecond

// ranOutOfTime reports whether a step that has failed after the time took was only the last one before the end of ctx. It
// is for calls that have spent their time behind other holders, which are a likelier reason than Redis.
func ranOutOfTime(ctx context.Context, err error, took time.Duration) bool {
	if deadline, ok := ctx.Deadline(); ok && time.Until(deadline) < time.Millisecond {
		<-ctx.Done() // a request can notice the deadline a moment before ctx does
	}
	return ctx.Err() != nil && took < longSilence && !transport.ShowsFailure(err)
}

// noEffect reports whether err proves that the script wrote nothing.
func noEffect(err error) bool {
	return err != nil && classifyError(err).NoEffect
}

// placeArgs has the argument with which a lock's requests ask for a place in the line, see lua/join.lua.
type placeArgs struct {
	newcomer     placeArg
	formerHolder placeArg // the line is never full for a process that has just released the lock
}

// A placeArg differs by whether the client is subscribed to its messages.
type placeArg struct{ subscribed, unsubscribed string }

func newPlaceArg(t core.Terms, maxQueue int, wakePrefix string) placeArg {
	head := millis(t.PlaceLease()) + ":" + millis(t.HandOff().TTL) + ":" + strconv.Itoa(maxQueue)
	return placeArg{subscribed: head + ":1:" + wakePrefix, unsubscribed: head + ":0:" + wakePrefix}
}

func (p placeArg) text(isSubscribed bool) string {
	if isSubscribed {
		return p.subscribed
	}
	return p.unsubscribed
}

// A source is where a lock comes from. A grant that no caller gets goes back there.
type source interface {
	// sendAcquire sends an acquire request with the arguments of lua/acquire.lua.
	sendAcquire(ctx context.Context, l *Lock, bound core.Instant, args []string) (any, error)

	// undoAcquire gives back, in the background, whatever the requests of an owner have taken or may still take.
	undoAcquire(ctx context.Context, l *Lock, owner string, loose core.Loose)

	// giveBack ends a lease that no caller has got. If it fails, the TTL frees the lock.
	giveBack(ctx context.Context, lease *Lease)
}

// lineSource is the usual source of a lock: it is free, or the line on the server hands it over.
type lineSource struct{}

func (lineSource) sendAcquire(ctx context.Context, l *Lock, bound core.Instant, args []string) (any, error) {
	return l.scripts.acquire.Run(ctx, bound, l.scriptKeys(), args)
}

func (lineSource) undoAcquire(ctx context.Context, l *Lock, owner string, loose core.Loose) {
	l.c.mu.Lock()
	defer l.c.mu.Unlock()
	l.c.undoLocked(ctx, l, owner, loose, 0)
}

func (lineSource) giveBack(ctx context.Context, lease *Lease) { _ = lease.Release(ctx) }

// A flight is an acquire request in a goroutine, so that it can go on while its caller sends another.
type flight struct {
	request  acquireRequest
	response response // valid once ended is closed
	ended    chan struct{}
}

// maxFlights limits the first requests of a client that go on beyond their bound.
const maxFlights = 64

// sendPatiently sends a request, and returns by its bound. Without an answer, the request goes on until limit, as
// the returned flight.
func (r *acquireRequest) sendPatiently(ctx context.Context, waits bool, limit core.Instant) (response, *flight) {
	c := r.lock.c
	if limit <= r.Bound || !c.health.MayAnswerLate(r.lock.keys[0], r.Sent) || c.flights.Load() >= maxFlights {
		return r.send(ctx, waits), nil
	}
	f := startFlight(ctx, *r, waits, limit)
	timer := time.NewTimer(c.clock.Until(r.Bound))
	defer timer.Stop()
	select {
	case <-f.ended:
		return f.response, nil
	case <-timer.C:
		return response{err: transport.ErrNoAnswer}, f
	}
}

// sendBeside sends a request of Try while an earlier one is overdue, and returns the first answer. It sets r to the
// request that was answered. It returns the overdue flight if that is still on its way.
func (r *acquireRequest) sendBeside(ctx context.Context, overdue *flight) (response, *flight) {
	f := startFlight(ctx, *r, false, r.Bound)
	select {
	case <-overdue.ended:
	case <-f.ended:
		if f.isAnswered() || script.Closed(f.response.err) || r.lock.c.clock.Now().Sub(r.Sent) >= transport.QuickAnswer {
			return f.response, overdue
		}
		select { // there is no second connection
		case <-overdue.ended:
		case <-ctx.Done():
			return f.response, overdue
		}
	}
	if !overdue.isAnswered() {
		<-f.ended
		return f.response, nil
	}
	*r = overdue.request
	return overdue.response, nil
}

// startFlight sends a request, and gives it up only at limit.
func startFlight(ctx context.Context, r acquireRequest, waits bool, limit core.Instant) *flight {
	r.Bound = limit
	f := &flight{request: r, ended: make(chan struct{})}
	c := r.lock.c
	c.flights.Add(1)
	isStarted := c.tasks.StartAwaited(func() {
		f.response = f.request.send(ctx, waits)
		c.flights.Add(-1)
		close(f.ended)
		if f.response.err == nil && c.isClosed() {
			// During Close, the undo of the owner hurries, and may have ended before this answer.
			c.tasks.RunWhenIdle(func() { f.undo(ctx) })
		}
	})
	if !isStarted {
		f.response.err = ErrClosed
		close(f.ended)
	}
	return f
}

// undo gives back whatever the flight has taken. Its owner must not be in use.
func (f *flight) undo(ctx context.Context) {
	l := f.request.lock
	l.source.undoAcquire(ctx, l, f.request.Owner, core.Loose{})
}

// isAnswered reports whether a flight has ended with a reply, an error of the server, or the loss of its ticket.
func (f *flight) isAnswered() bool {
	return f.response.err == nil || script.Line(f.response.err) != "" || errors.Is(f.response.err, ErrLost)
}

// number reads an integer of a reply; 0 is never a valid one here.
func number(reply any) int64 { return script.Number(reply) }

// boundOf returns when the client gives up a request that belongs to no lease.
func (c *Client) boundOf(ctx context.Context) core.Instant {
	return min(c.clock.Now().Add(3*time.Second), c.clock.DeadlineOf(ctx))
}
