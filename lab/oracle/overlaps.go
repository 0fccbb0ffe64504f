package oracle

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// Overlaps is O1: while a process believes in the hold of a mutex, no other hold of that lock is
// believed in. Sharers have different slots, and are no more than the largest of their numbers allows.
//
// Holds that only touch do not overlap, nor does a hold whose lease had ended before its process
// learned of it. A hold without length counts if it lies inside another one: a fake clock stands
// still while much happens.
func Overlaps(holds []Hold) (found []Violation) {
	for _, c := range conflicts(holds) {
		found = append(found, c.violation("O1"))
	}

	return found
}

// excludes reports whether two holds of a lock must not overlap.
func (h *Hold) excludes(other *Hold) bool {
	return h.Slots == 0 || other.Slots == 0 || h.Slot == other.Slot
}

// A conflict is a hold that has begun although it had to wait: for the one beside it, or for one of too many.
type conflict struct {
	entered *Hold
	beside  []*Hold
	isFull  bool
}

func conflicts(holds []Hold) (found []conflict) {
	var open []*Hold
	for _, h := range sorted(holds, byFrom) {
		if h.To < h.From {
			continue
		}

		open = slices.DeleteFunc(open, func(o *Hold) bool { return o.Lock != h.Lock || o.To <= h.From })
		var last *Hold // of the holds that exclude h, the one that ends last
		most := max(h.Slots, 1)
		for _, o := range open {
			if most = max(most, o.Slots); o.excludes(h) && (last == nil || o.To > last.To) {
				last = o
			}
		}

		switch {
		case last != nil:
			found = append(found, conflict{entered: h, beside: []*Hold{last}})
		case len(open) >= most || h.Slot >= max(h.Slots, 1):
			found = append(found, conflict{entered: h, beside: slices.Clone(open), isFull: true})
		}

		open = append(open, h)
	}

	return found
}

func (c conflict) violation(oracle string) Violation {
	h := c.entered
	v := Violation{Oracle: oracle, Lock: h.Lock, At: h.From}
	if c.isFull {
		v.Text = fmt.Sprintf("slot limit of %s exceeded by %v; other holders: %v", h.Lock, h, c.beside)
	} else {
		v.Text = fmt.Sprintf("mutual exclusion violated on %s: %v overlaps %v; duration: %s", h.Lock, h, c.beside[0], h.From.until(min(h.To, c.beside[0].To)))
	}

	return v
}

func byFrom(a, b *Hold) int {
	if c := strings.Compare(a.Lock, b.Lock); c != 0 {
		return c
	}

	if c := cmp.Compare(a.From, b.From); c != 0 {
		return c
	}

	return cmp.Compare(a.To, b.To)
}
