package oracle

// mostOnce is for how many requests without an answer a state remembers whether they have run.
// Remembering more takes too long. The others, and those that may run for ever, may run again and
// again. So the search misses some violations where much is unknown, but it never reports a right
// history.
const mostOnce = 4

// anyOwner stands for any owner of which nothing else is known. It does not matter which one has the
// lock.
const anyOwner = -1

// A moment is the sum of all instants of a history so far. It depends on nothing else.
type moment struct {
	before      *moment
	open        []*request // requests without an answer that may run
	refused     []*request // requests that are refused, and not over yet
	anyOwnerEnd Time       // when a life of anyOwner may end first; Never if there can be none
	now         Time       // leases that may end at this time or sooner may have ended
	passed      Time       // leases that must have ended by this time have ended
}

var beginning = &moment{anyOwnerEnd: Never, now: nothing, passed: nothing}

// moments gives each instant its moment, and picks the requests that states remember.
func moments(events []*event) {
	room := make([]moment, 0, len(events)) // it must not grow
	last, once := beginning, 0
	for _, e := range events {
		if e.kind == does {
			continue
		}

		if r := e.request; r.op.Outcome == Unknown && r.to != Never {
			switch {
			case e.kind == begins && once < mostOnce:
				r.once = true
				once++
			case e.kind == stops && r.once:
				once--
			}
		}

		room = append(room, last.after(e))
		last = &room[len(room)-1]
		e.moment = last
	}
}

// after returns the moment after one more instant.
func (m *moment) after(e *event) moment {
	next := *m
	next.before = m
	list := &next.open
	if e.request.op.Outcome == No {
		list = &next.refused
	}

	switch e.kind {
	case begins:
		*list = with(*list, e.request)
	case stops:
		*list = without(*list, e.request)
	case joins:
		next.open = without(m.open, e.request)
		next.anyOwnerEnd = min(m.anyOwnerEnd, e.request.life.opens)
		if e.request.mine.leaves {
			next.anyOwnerEnd = nothing // its own release may end its life at any time
		}
	case reaches:
		next.now = e.from
	case passes:
		next.passed = e.from
	}

	return next
}
