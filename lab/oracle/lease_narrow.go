package oracle

import (
	"cmp"
	"slices"
)

// A stay is the time in which an owner that got the lock once surely had it: from the answer to
// its acquisition (from) until it sent its last successful renewal or release (to). It may have
// sent that before the answer came: then from is after to.
type stay struct {
	grant    *request
	from, to Time
}

// surely returns an instant before the end of the stay. Stays follow each other in the order of
// these instants.
func (s *stay) surely() Time { return min(s.from, s.to) }

// narrow lets the interval of a grant begin no sooner than the end of the stays before it. This
// saves most of the search: an owner that waited long might have got the lock at any time of the
// wait. It changes no verdict, except where it guesses. It guesses that an owner which may have
// got the lock in several ways got it by the grant that it knows of, and that no owner loses a
// lock just as it hears of the grant. A wrong guess may make a right history look wrong.
func narrow(requests []request, owners int, guess bool) {
	stays := staysOf(requests, owners, guess)
	slices.SortFunc(stays, func(a, b stay) int { return cmp.Compare(a.surely(), b.surely()) })
	over := nothing // the last end of the stays before this one
	before := 0
	for i := range stays {
		for ; stays[before].surely() < stays[i].surely(); before++ {
			if s := &stays[before]; s.from <= s.to {
				over = max(over, s.to)
			}
		}

		if r := stays[i].grant; over <= r.to { // else the history is impossible
			r.from = max(r.from, over)
		}
	}
}

// staysOf returns the stays of owners that can have got the lock only once, and surely got it and
// used it then.
func staysOf(requests []request, owners int, guess bool) []stay {
	stays := make([]stay, owners)
	several := make([]bool, owners)
	for i := range stays {
		stays[i].to = nothing
	}

	for i := range requests {
		r := &requests[i]
		s := &stays[r.owner]
		switch {
		case r.op.Kind != Acquire && r.op.Outcome == Yes:
			s.to = max(s.to, r.op.Call)
		case r.op.Kind != Acquire || r.op.Outcome == No || guess && r.op.Outcome == Unknown:
		case s.grant != nil:
			several[r.owner] = true
		default:
			s.grant, s.from = r, r.to
		}
	}

	known := stays[:0]
	for i, s := range stays {
		if s.grant == nil || several[i] || s.grant.op.Outcome != Yes {
			continue
		}

		if s.to == nothing && guess {
			s.to = s.from
		}

		if s.to != nothing {
			known = append(known, s)
		}
	}

	return known
}
