package oracle

import (
	"fmt"
	"slices"
	"time"
)

// String says a time as seconds: 12.345678 s.
func (t Time) String() string {
	if t == Never {
		return "never"
	}

	return fmt.Sprintf("%.6f s", time.Duration(t).Seconds())
}

// add returns t + d, which is never more than Never.
func (t Time) add(d time.Duration) Time {
	if t > Never-Time(max(d, 0)) {
		return Never
	}

	return t + Time(d)
}

// until says how long it is from one time to another.
func (t Time) until(other Time) string {
	if other == Never {
		return "unbounded"
	}

	return time.Duration(other - t).String()
}

// String names the holder, and the time in which it believed in its hold.
func (h *Hold) String() string {
	slot := ""
	if h.Slots > 0 {
		slot = fmt.Sprintf(", slot %d of %d", h.Slot, h.Slots)
	}

	return fmt.Sprintf("%s (owner %s, fence %d%s) from %v to %v", h.Who, h.Owner, h.Fence, slot, h.From, h.To)
}

// sorted returns pointers to the items in order. The items are large, so they are not moved.
func sorted[T any](items []T, compare func(a, b *T) int) []*T {
	list := make([]*T, len(items))
	for i := range items {
		list[i] = &items[i]
	}

	slices.SortFunc(list, compare)
	return list
}
