package oracle

import (
	"fmt"
	"slices"
	"time"
)

// A LostLock is a mutex that the server lost along with all its data, and then granted to an owner that had been waiting
// for its holder.
type LostLock struct {
	Lock   string
	At     Time          // the server lost its data
	Holder string        // the owner that had the lock then
	Waiter string        // the first owner that got it afterward
	TTL    time.Duration // of the holder's lease, as far as the waiters had seen it
}

// LostLocks is O12: after the server has lost its data, a caller that was already waiting doesn't overlap the holder of
// a mutex. It may only start once the TTL that it saw has passed, because it can't know of a longer one.
func LostLocks(losses []LostLock, holds []Hold) (found []Violation) {
	for _, loss := range losses {
		first := slices.IndexFunc(holds, func(h Hold) bool { return h.Lock == loss.Lock && h.Owner == loss.Waiter })
		if first < 0 || holds[first].From >= loss.At+Time(loss.TTL) {
			continue
		}

		entered := &holds[first]
		for i := range holds {
			h := &holds[i]
			isLost := h.Lock == loss.Lock && h.Owner == loss.Holder
			if isLost && len(conflicts([]Hold{*h, *entered})) > 0 {
				found = append(found, Violation{Oracle: "O12", Lock: loss.Lock, At: entered.From, Text: fmt.Sprintf(
					"%v was waiting when the server lost %s, but overlaps %v", entered, loss.Lock, h)})
				break
			}
		}
	}

	return found
}
