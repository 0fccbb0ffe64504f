package oracle

import (
	"cmp"
	"fmt"
	"strings"
)

// Fences is O3: every hold has a fence of its own, higher than those of all earlier holds that it
// excludes. So that of a mutex is above all earlier ones, and those of a slot grow. The order of holds
// that began at the same instant is unknown.
func Fences(holds []Hold) (found []Violation) {
	type use struct {
		lock  string
		fence uint64
	}
	tops, shared := make(fenceTops), make(map[use]*Hold)
	for _, h := range sorted(holds, byFromAndFence) {
		if h.To < h.From {
			continue // the process gave it back unused
		}

		var text string
		switch top, twin := tops.excluding(h), shared[use{h.Lock, h.Fence}]; {
		case h.Fence == 0:
			text = fmt.Sprintf("a hold of %s has no fencing token: %v", h.Lock, h)
		case top != nil && h.Fence <= top.Fence:
			text = fmt.Sprintf("fencing token of %s did not increase: %v, after %v; %d too low", h.Lock, h, top, top.Fence-h.Fence+1)
		case twin != nil:
			text = fmt.Sprintf("two holds of %s have the same fencing token: %v, and %v", h.Lock, h, twin)
		default:
			if tops.add(h); h.Slots > 0 {
				shared[use{h.Lock, h.Fence}] = h
			}

			continue
		}

		found = append(found, Violation{Oracle: "O3", Lock: h.Lock, At: h.From, Text: text})
	}

	return found
}

// fenceTops has the holds with the largest fences so far.
type fenceTops map[fenceScope]*Hold

type fenceScope struct {
	lock string
	slot int // or ofMutexes, or ofAll
}

const (
	ofMutexes = -1
	ofAll     = -2
)

func (t fenceTops) add(h *Hold) {
	own := h.Slot
	if h.Slots == 0 {
		own = ofMutexes
	}

	for _, scope := range [...]fenceScope{{h.Lock, own}, {h.Lock, ofAll}} {
		t[scope] = withLargerFence(t[scope], h)
	}
}

// excluding returns the hold with the largest fence among those that exclude h, or nil.
func (t fenceTops) excluding(h *Hold) *Hold {
	if h.Slots == 0 {
		return t[fenceScope{h.Lock, ofAll}]
	}

	return withLargerFence(t[fenceScope{h.Lock, ofMutexes}], t[fenceScope{h.Lock, h.Slot}])
}

func withLargerFence(a, b *Hold) *Hold {
	if a == nil || (b != nil && b.Fence > a.Fence) {
		return b
	}

	return a
}

func byFromAndFence(a, b *Hold) int {
	if c := strings.Compare(a.Lock, b.Lock); c != 0 {
		return c
	}

	if c := cmp.Compare(a.From, b.From); c != 0 {
		return c
	}

	return cmp.Compare(a.Fence, b.Fence)
}
