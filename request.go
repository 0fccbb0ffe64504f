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
)

// An acquireRequest is one request to acquire a lock.
type acquireRequest struct {
	core.Request
	lock         *Lock
	notAfter     int64 // see lua/acquire.lua
	isSubscribed bool  // the client gets its messages
	isSuccessor  bool  // its owner takes the place of another one of this process, so the line is not full for it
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
			r.lock.c.transport.noteServerTime(r.Sent, number(v[1]))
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
	r.lock.c.transport.noteServerTime(r.Sent, serverTime)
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
	r.lock.c.transport.noteServerTime(r.Sent, serverTime)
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

// warnOfOtherSlots logs that another caller has a different n for a semaphore, once a minute at most.
func (l *Lock) warnOfOtherSlots(theirs int) {
	if theirs == 0 || l.sharing.slots == 0 || theirs == l.sharing.slots {
		return
	}
	c := l.c
	now := c.clock.about()
	if next := c.nextSlotsWarning.Load(); int64(now) >= next && c.nextSlotsWarning.CompareAndSwap(next, int64(now.Add(time.Minute))) {
		c.cfg.Logger.Warn("callers disagree on the number of slots; the largest number limits the holders", "name", l.name, "slots", l.sharing.slots, "other", theirs)
	}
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
	return ctx.Err() != nil && took < longSilence && !showsFailure(err)
}
