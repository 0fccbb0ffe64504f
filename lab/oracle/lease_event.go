package oracle

import (
	"cmp"
	"slices"
	"time"
)

// An eventKind is the effect of an event on the lock.
type eventKind uint8

const (
	does    eventKind = iota // a request that was answered with yes runs
	begins                   // any other request begins: from now on it may be refused, or run unseen
	joins                    // from now on it may run, and its owner can't be told apart from others
	reaches                  // a lease may end from now on
	stops                    // the request is over
	passes                   // a lease has ended by now
)

// An event is a part of the history of one lock: a request that runs somewhere in an interval, or
// an instant that changes what is possible.
type event struct {
	kind     eventKind
	from, to Time
	request  *request
	moment   *moment // of an instant: the state of the history after it
}

// A request is an operation, as the server sees it.
type request struct {
	op       *Op
	id       int32
	owner    int32 // 0 is nobody
	from, to Time  // it runs between them
	life     life  // the life that it gives to the hold; none for a release
	moot     bool  // that life is surely replaced before it can end
	once     bool  // without an answer: states remember whether it has run
	mine     *owner
}

// An owner is what the history says of one owner.
type owner struct {
	number  int32
	pending []*request // requests whose life may still be replaced
	last    Time       // after it, nothing is known of the owner
	leaves  bool       // one of its releases has no answer
}

// A life is the earliest and the latest time at which a lease may end.
type life struct{ opens, closes Time }

// newEvents returns the events of the history of one lock, ordered by the earliest time at which
// they may happen. See narrow for the guess.
func newEvents(ops []*Op, slack time.Duration, guess bool) []*event {
	requests := newRequests(ops, slack, guess)
	room := make([]event, 0, 4*len(requests)) // no request has more; there are pointers into it: it must not grow
	at := func(kind eventKind, t Time, r *request) {
		if t != Never {
			room = append(room, event{kind: kind, from: t, to: t, request: r})
		}
	}
	for i := range requests {
		r := &requests[i]
		switch {
		case r.op.Outcome == Yes:
			room = append(room, event{kind: does, from: r.from, to: r.to, request: r})
		case r.op.Outcome == Unknown && r.op.Kind == Acquire && r.to == Never:
			if r.from <= r.mine.last {
				at(begins, r.from, r)
			}

			at(joins, max(r.from, r.mine.last+1), r)
		default:
			at(begins, r.from, r)
			at(stops, r.to, r)
		}

		if r.op.Kind != Release && r.op.Outcome != No && !r.moot {
			at(reaches, r.life.opens, r)
			at(passes, r.life.closes, r)
		}
	}

	events := make([]*event, len(room))
	for i := range room {
		events[i] = &room[i]
	}

	slices.SortFunc(events, byStart)
	moments(events)
	return events
}

// byStart orders events by their start. At one instant, events that make more possible come
// before those that make less possible.
func byStart(a, b *event) int {
	if c := cmp.Compare(a.from, b.from); c != 0 {
		return c
	}

	return cmp.Compare(a.kind, b.kind)
}

// newRequests numbers the operations and their owners, and works out the lives.
func newRequests(ops []*Op, slack time.Duration, guess bool) []request {
	requests := make([]request, len(ops))
	byName := make(map[string]*owner, len(ops))
	for i, op := range ops {
		o := byName[op.Owner]
		if o == nil {
			o = &owner{number: int32(len(byName) + 1), last: nothing}
			byName[op.Owner] = o
		}

		r := &requests[i]
		*r = request{op: op, id: int32(i), owner: o.number, mine: o, from: op.Call, to: op.Return}
		if op.Kind != Release {
			r.life = life{op.Call.add(op.TTL - slack), op.Return.add(op.TTL + slack)}
		}

		if op.Outcome == Yes {
			o.pending = slices.DeleteFunc(o.pending, r.replaces)
		}

		if op.Kind != Release && op.Outcome != No {
			o.pending = append(o.pending, r)
		}

		if op.Outcome != Unknown {
			o.last = max(o.last, op.Return)
		}

		o.leaves = o.leaves || op.Outcome == Unknown && op.Kind == Release
	}

	narrow(requests, len(byName)+1, guess)
	return requests
}

// replaces marks the life of an old request as moot if this request has surely ended or outlived
// it before it could end: then its exact end does not matter. It reports whether that is decided,
// one way or the other.
func (r *request) replaces(old *request) bool {
	if old.life.opens <= r.op.Return {
		return old.life.opens < r.op.Call // too late for this request, and for all later ones
	}

	longer := r.life.opens >= old.life.opens && r.life.closes >= old.life.closes
	old.moot = old.op.Return < r.op.Call && (r.op.Kind == Release || longer)
	return old.moot
}
