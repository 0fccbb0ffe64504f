package oracle

import (
	"cmp"
	"fmt"
	"math"
	"strings"
)

// nothing is the expiry of a lease that was never confirmed.
const nothing Time = math.MinInt64

// confirmedUntil returns the expiry that the proofs confirm. A proof counts only if the
// process learned of it before the previous ones had run out: an expired lease does not come
// back. An event at the very instant of the end is no violation.
func (h *Hold) confirmedUntil() Time {
	if len(h.Proofs) == 0 || h.Proofs[0].Learned > h.Proofs[0].Until {
		return nothing
	}

	until := h.Proofs[0].Until
	for _, p := range h.Proofs[1:] {
		if p.Learned <= until {
			until = max(until, p.Until)
		}
	}

	return until
}

// Discipline is O8: no process treats a lease as valid, or starts work under it, before the server
// confirms it or after its confirmed expiry. No work starts after the lease has ended for any reason.
func Discipline(holds []Hold, steps []Step) (found []Violation) {
	for i := range holds {
		if h := &holds[i]; h.To >= h.From {
			found = h.unproven(found)
		}
	}

	list := sorted(holds, byTurn)
	for i := range steps {
		if text := steps[i].outside(list); text != "" {
			s := &steps[i]
			found = append(found, Violation{Oracle: "O8", Lock: s.Lock, At: s.At, Text: fmt.Sprintf(
				"%s (owner %s, fence %d) started work under %s at %v, %s", s.Who, s.Owner, s.Fence, s.Lock, s.At, text)})
		}
	}

	return found
}

// unproven adds a violation for each part of the hold that the server did not confirm.
func (h *Hold) unproven(found []Violation) []Violation {
	wrong := func(at Time, text string) {
		found = append(found, Violation{Oracle: "O8", Lock: h.Lock, At: at,
			Text: fmt.Sprintf("lease on %s, %v, %s", h.Lock, h, text)})
	}
	expiry := h.confirmedUntil()
	if expiry == nothing {
		wrong(h.From, "was not confirmed before expiry")
		return found
	}

	if learned := h.Proofs[0].Learned; h.From < learned {
		wrong(h.From, fmt.Sprintf("started %s before it was confirmed at %v", h.From.until(learned), learned))
	}

	if h.To > expiry {
		wrong(expiry, fmt.Sprintf("was confirmed only until %v; overrun: %s", expiry, expiry.until(h.To)))
	}

	return found
}

// outside says why a step is not covered by its hold, or returns "". The holds are sorted by
// turn. If several belong to the step, one that covers it is enough.
func (s *Step) outside(holds []*Hold) (text string) {
	text = "without a lease"
	for _, h := range holds[s.search(holds):] {
		if s.compare(h) != 0 {
			break
		}

		expiry := h.confirmedUntil()
		switch {
		case expiry == nothing:
			text = "with a lease that was not confirmed before expiry"
		case s.At < max(h.From, h.Proofs[0].Learned):
			text = fmt.Sprintf("%s before the lease started", s.At.until(max(h.From, h.Proofs[0].Learned)))
		case s.At > expiry:
			text = fmt.Sprintf("%s after the confirmed expiry at %v", expiry.until(s.At), expiry)
		case s.At > h.To:
			text = fmt.Sprintf("%s after the lease ended at %v", h.To.until(s.At), h.To)
		default:
			return ""
		}
	}

	return text
}

// search returns the first hold that is not before the step's turn.
func (s *Step) search(holds []*Hold) int {
	low, high := 0, len(holds)
	for low < high {
		if middle := (low + high) / 2; s.compare(holds[middle]) > 0 {
			low = middle + 1
		} else {
			high = middle
		}
	}

	return low
}

// compare orders the step's turn and a hold as byTurn orders holds.
func (s *Step) compare(h *Hold) int {
	if c := cmp.Compare(s.Fence, h.Fence); c != 0 {
		return c
	}

	return compareNames(s.Lock, h.Lock, s.Owner, h.Owner, s.Who, h.Who)
}

// byTurn compares the fence first: it tells most turns apart, and is quick to compare.
func byTurn(a, b *Hold) int {
	if c := cmp.Compare(a.Fence, b.Fence); c != 0 {
		return c
	}

	return compareNames(a.Lock, b.Lock, a.Owner, b.Owner, a.Who, b.Who)
}

// compareNames compares pairs of names. The first pair that differs decides.
func compareNames(pairs ...string) int {
	for i := 0; i < len(pairs); i += 2 {
		if c := strings.Compare(pairs[i], pairs[i+1]); c != 0 {
			return c
		}
	}

	return 0
}
