package lockkeeper

import (
	"context"
	"errors"
	"strconv"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/core"
	"github.com/lockkeeper/lockkeeper/internal/script"
)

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
	scripts, keys := &l.scripts.acquire, l.keys[:l.scripts.keyCount]
	if l.ticket != "" {
		scripts, keys = &l.c.adoptScripts, l.keys[:]
		args[4], args[5], n = l.ticket, "0", 6
	}
	reply, err := scripts.run(ctx, q.Bound, l.c.pauseKeys.appendTo(keys), args[:n])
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
	times, most, wake := millis(t.PlaceLease())+":"+millis(t.HandOff().TTL)+":", strconv.Itoa(l.c.cfg.MaxQueue), l.c.wakePrefix()
	l.places = [4]string{times + most + ":0:" + wake, times + most + ":1:" + wake, times + "0:1:" + wake, times + "0:0:" + wake}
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

// read reads a reply of acquire, share or transfer, or of a release that also waits again.
func (q *question) read(reply any) (core.Reply, *HeldError, error) {
	switch v := reply.(type) {
	case string:
		fence, slot, _ := strings.Cut(v, ":")
		n := number(fence)
		if slot == "" {
			return q.granted(n, n, core.Grant{})
		}
		return q.granted(n, n, core.Grant{Slot: int(number(slot))})
	case int64:
		if v == 0 && q.lock.ticket != "" {
			return core.Reply{Answer: core.Rejected, NoEffect: true}, nil, errTicketGone
		}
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
		case len(v) >= 4 && word == "slot":
			if len(v) > 4 {
				q.lock.warnOfOtherSlots(int(number(v[4])))
			}
			return q.granted(number(v[1]), number(v[2]), core.Grant{Slot: int(number(v[3]))})
		case len(v) == 2:
			return q.granted(number(v[0]), number(v[1]), core.Grant{})
		case len(v) == 4:
			return q.granted(number(v[0]), number(v[1]), core.Grant{Last: uint64(max(number(v[2]), 0)), Others: number(v[3]) != 0})
		}
	}
	return core.Reply{Answer: core.Rejected}, nil, unexpected(reply)
}

var (
	errLate      = errors.New("the server ran the request too late: it is slow, or its clock has jumped")
	errLateGrant = errors.New("the grant came too late to be relied on")
)

func (q *question) granted(fence, server int64, grant core.Grant) (core.Reply, *HeldError, error) {
	q.lock.c.sample(q.Sent, server)
	if fence <= 0 {
		return core.Reply{Answer: core.Rejected}, nil, errors.New("the server granted the lock without a fence")
	}
	grant.Fence, grant.Hears = uint64(fence), q.hears
	return core.Reply{Answer: core.Granted, Grant: grant}, nil, errLateGrant
}

func (q *question) heldBy(word string, v []any) (core.Reply, *HeldError, error) {
	value, _ := v[1].(string)
	left := time.Duration(number(v[2])) * time.Millisecond
	server := number(v[3])
	q.lock.c.sample(q.Sent, server)
	held := &HeldError{Name: q.lock.name, Holder: parseHolder(value), Left: left}
	q.lock.warnOfOtherSlots(held.Holder.Slots)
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
