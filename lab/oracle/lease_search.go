package oracle

import (
	"cmp"
	"slices"
	"time"

	"github.com/anishathalye/porcupine"
)

// patience is how long one search may take. One of a thousand operations takes
// milliseconds.
const patience = 5 * time.Second

// check reports whether some order of the events explains the history.
func check(ops []*Op, slack time.Duration) porcupine.CheckResult {
	if order(newEvents(ops, slack, true)) == porcupine.Ok {
		return porcupine.Ok // a right guess saves nearly all of the search
	}

	return order(newEvents(ops, slack, false))
}

// order reports whether the events can have happened in some order.
//
// An event that overlaps with no other needs no search: it leads from one known state to the
// next. The rest is searched in pieces. A piece ends where a release that overlaps with nothing
// leaves the lock free, and the state has nothing else to remember.
func order(events []*event) porcupine.CheckResult {
	now := beginning
	known, piece := now.free(), 0 // the state at the start of the piece
	for i := 0; i < len(events); {
		next := cluster(events, i)
		for _, e := range events[i:next] {
			if e.kind != does {
				now = e.moment
			}
		}

		single := next == i+1
		switch {
		case single && piece == i:
			after, can := known.step(events[i])
			if !can {
				return porcupine.Illegal
			}

			known, piece = after, next
		case single && events[i].frees(now):
			if result := search(known, events[piece:next]); result != porcupine.Ok {
				return result
			}

			known, piece = now.free(), next
		}

		i = next
	}

	return search(known, events[piece:])
}

// cluster returns the end of those events from i on that overlap, directly or by way of
// others. Events that touch overlap.
func cluster(events []*event, i int) int {
	to := events[i].to
	for i++; i < len(events) && events[i].from <= to; i++ {
		to = max(to, events[i].to)
	}

	return i
}

// frees reports whether the event leaves the lock free, whatever was before. It is a release, so
// its owner's hold explains all refusals of other owners up to now.
func (e *event) frees(now *moment) bool {
	return e.kind == does && e.request.op.Kind == Release &&
		!slices.ContainsFunc(now.open, func(r *request) bool { return r.once }) &&
		!slices.ContainsFunc(now.refused, func(r *request) bool { return r.owner == e.request.owner })
}

// search lets porcupine look for an order.
func search(known *state, events []*event) porcupine.CheckResult {
	if len(events) == 0 {
		return porcupine.Ok
	}

	operations := make([]porcupine.Operation, len(events))
	for i, e := range events {
		operations[i] = porcupine.Operation{Input: e, Call: int64(e.from), Return: int64(e.to)}
	}

	return porcupine.CheckOperationsTimeout(porcupine.Model{
		Init: func() any { return known },
		Step: func(s, input, _ any) (bool, any) {
			next, can := s.(*state).step(input.(*event))
			return can, next
		},
		Equal: func(a, b any) bool { return a.(*state).equal(b.(*state)) },
	}, operations, patience)
}

// firstWrong returns the first answer that makes the history impossible. A wrong history stays
// wrong, however it goes on, so a binary search finds that answer.
func firstWrong(ops []*Op, slack time.Duration) *Op {
	var answers []*Op
	for _, op := range ops {
		if op.Outcome != Unknown {
			answers = append(answers, op)
		}
	}

	slices.SortStableFunc(answers, func(a, b *Op) int { return cmp.Compare(a.Return, b.Return) })
	low, high := 0, len(answers)-1
	for low < high {
		middle := (low + high) / 2
		if check(asOf(ops, answers[middle].Return), slack) == porcupine.Illegal {
			high = middle
		} else {
			low = middle + 1
		}
	}

	return answers[low]
}

// asOf returns the history as it was known at a time: a request without an answer then may or may
// not have run.
func asOf(ops []*Op, at Time) []*Op {
	var seen []*Op
	for _, op := range ops {
		switch {
		case op.Call > at:
			return seen
		case op.Return <= at || op.Outcome == Unknown:
			seen = append(seen, op)
		case op.Outcome == Yes:
			open := *op
			open.Outcome, open.Return = Unknown, at
			seen = append(seen, &open)
		}
	}

	return seen
}
