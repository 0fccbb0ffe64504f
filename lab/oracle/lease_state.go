package oracle

import (
	"cmp"
	"slices"
)

// A possession is one possible situation on the server, and the requests that it depends on.
type possession struct {
	owner int32 // of the lock, for the life; 0 if the lock is free
	life  life
	used  []*request // requests without an answer that have run, by id
	unmet []*request // refused requests that nothing explains so far, by id
}

// A state is the set of all possible situations on the server at a moment. It never changes.
type state struct {
	*moment
	may []possession // sorted, without those that another one covers
	one [1]possession
}

// free returns the state after the lock became free, with everything that may follow unseen.
func (m *moment) free() *state {
	s := &state{moment: m}
	s.may = append(s.one[:0], possession{})
	s.unseen()
	return s
}

// step returns the state after an event, or false if the event is impossible in this state.
func (s *state) step(e *event) (*state, bool) {
	now := s.moment
	if e.kind != does {
		now = e.moment
		if now.before != s.moment {
			return nil, false // instants come in their order
		}
	}

	if !slices.ContainsFunc(s.may, e.can) {
		return nil, false
	}

	next := &state{moment: now}
	next.may = next.one[:0]
	for _, p := range s.may {
		if e.can(p) {
			next.add(p.step(e), nil)
		}
	}

	next.unseen()
	return next, true
}

// can reports whether an event is possible in a situation.
func (e *event) can(p possession) bool {
	switch {
	case e.kind == does:
		return p.allows(e.request)
	case e.kind == stops && e.request.op.Outcome == No:
		return !slices.Contains(p.unmet, e.request)
	}

	return true
}

// step returns the situation after an event.
func (p possession) step(e *event) possession {
	r := e.request
	switch {
	case e.kind == does:
		return p.after(r)
	case e.kind == begins && r.op.Outcome == No && p.allows(r):
		p.unmet = with(p.unmet, r)
	case e.kind == stops && slices.Contains(p.used, r):
		p.used = without(p.used, r) // whether it has run makes no difference any more
	}

	return p
}

// unseen adds the situations after changes that have no event of their own: a lease has ended, or
// a request without an answer has run.
func (s *state) unseen() {
	if !slices.ContainsFunc(s.may, s.mayChange) {
		return
	}

	for todo := slices.Clone(s.may); len(todo) > 0; {
		p := todo[len(todo)-1]
		todo = todo[:len(todo)-1]
		if s.mayEnd(p) {
			todo = s.add(p.free(), todo)
		}

		if p.owner == 0 && s.anyOwnerEnd != Never {
			todo = s.add(possession{anyOwner, life{s.anyOwnerEnd, Never}, p.used, p.unmet}, todo)
		}

		for _, r := range s.open {
			if s.mayRun(r, p) {
				after := p.after(r)
				if r.once {
					after.used = with(p.used, r)
				}

				todo = s.add(after, todo)
			}
		}
	}
}

func (s *state) mayChange(p possession) bool {
	return s.mayEnd(p) || p.owner == 0 && s.anyOwnerEnd != Never ||
		slices.ContainsFunc(s.open, func(r *request) bool { return s.mayRun(r, p) })
}

func (s *state) mayEnd(p possession) bool { return p.owner != 0 && p.life.opens <= s.now }

func (s *state) mayRun(r *request, p possession) bool {
	return p.allows(r) && !slices.Contains(p.used, r)
}

// add adds a situation to the state and to a list of new ones, unless one in the state covers it.
func (s *state) add(p possession, added []possession) []possession {
	if p.owner != 0 && p.life.closes <= s.passed {
		p = p.free()
	}

	p.meet()
	for i := range s.may {
		if s.may[i].covers(&p) {
			return added
		}
	}

	s.may = slices.DeleteFunc(s.may, func(q possession) bool { return p.covers(&q) })
	at, _ := slices.BinarySearchFunc(s.may, p, compare)
	s.may = slices.Insert(s.may, at, p)
	return append(added, p)
}

// allows reports whether the server grants a request.
func (p *possession) allows(r *request) bool {
	return p.owner == r.owner || p.owner == 0 && r.op.Kind == Acquire
}

// free returns the situation after the lock became free.
func (p *possession) free() possession { return possession{used: p.used, unmet: p.unmet} }

// after returns the situation after the server has granted a request. No request shortens a life.
func (p *possession) after(r *request) possession {
	if r.op.Kind == Release {
		return p.free()
	}

	after := possession{r.owner, r.life, p.used, p.unmet}
	if p.owner != 0 {
		after.life = life{max(r.life.opens, p.life.opens), max(r.life.closes, p.life.closes)}
	}

	return after
}

// meet removes the refusals that this situation explains.
func (p *possession) meet() {
	if slices.ContainsFunc(p.unmet, func(r *request) bool { return !p.allows(r) }) {
		p.unmet = slices.DeleteFunc(slices.Clone(p.unmet), func(r *request) bool { return !p.allows(r) })
	}
}

// covers reports whether everything that may follow q may follow p too.
func (p *possession) covers(q *possession) bool {
	return p.owner == q.owner && p.life.opens <= q.life.opens && p.life.closes >= q.life.closes &&
		within(p.used, q.used) && within(p.unmet, q.unmet)
}

func within(some, all []*request) bool {
	for _, r := range some {
		if !slices.Contains(all, r) {
			return false
		}
	}

	return true
}

func compare(a, b possession) int {
	if c := cmp.Compare(a.owner, b.owner); c != 0 {
		return c
	}

	if c := cmp.Compare(a.life.opens, b.life.opens); c != 0 {
		return c
	}

	if c := cmp.Compare(a.life.closes, b.life.closes); c != 0 {
		return c
	}

	if c := slices.CompareFunc(a.used, b.used, byID); c != 0 {
		return c
	}

	return slices.CompareFunc(a.unmet, b.unmet, byID)
}

// equal compares two states after the same events, in any order. Their open requests and their
// time are the same, and need no comparison.
func (s *state) equal(other *state) bool {
	return s == other || slices.EqualFunc(s.may, other.may, func(a, b possession) bool { return compare(a, b) == 0 })
}

func byID(a, b *request) int { return cmp.Compare(a.id, b.id) }

// with and without return a copy of a list that is sorted by id, with one request more or less.
func with(list []*request, r *request) []*request {
	at, _ := slices.BinarySearchFunc(list, r, byID)
	return slices.Insert(slices.Clip(list), at, r)
}

func without(list []*request, r *request) []*request {
	return slices.DeleteFunc(slices.Clone(list), func(other *request) bool { return other == r })
}
