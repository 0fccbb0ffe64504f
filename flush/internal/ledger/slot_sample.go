package ledger

import (
	"context"
	"maps"
	"slices"

	"github.com/lockkeeper/lockkeeper/internal/script"
)

// A cluster client routes each request by its key's hash slot. To reach every primary, the ledger uses a sample
// of slots that is spread evenly over the cluster.

// SpreadStep is a stride through the 16,384 slots. It is 0.618 of them, the golden ratio, so a few steps
// reach each primary. It is odd, so the steps eventually visit every slot.
const SpreadStep = 10125

// SpreadSlots returns the next n slots after the given one, in steps of SpreadStep.
func SpreadSlots(after uint16, n int) []uint16 {
	slots := make([]uint16, n)
	slot := after
	for i := range slots {
		slot = (slot + SpreadStep) % script.Slots
		slots[i] = slot
	}
	return slots
}

// primarySampleSize is how many slots are sampled with SpreadSlots in order to reach all primaries. The
// sample includes every primary that has a range of at least 176 slots.
const primarySampleSize = 256

// oneSlotPerPrimary returns a slot for routing requests to each primary that the sample reaches.
func (l *Ledger) oneSlotPerPrimary(ctx context.Context) []uint16 {
	primaryOfSlot := l.redis.ReadPrimaries(ctx)

	firstSlotOf := make(map[string]uint16)
	for _, slot := range SpreadSlots(0, primarySampleSize) {
		primary := primaryOfSlot[slot]
		if _, found := firstSlotOf[primary]; !found {
			firstSlotOf[primary] = slot
		}
	}
	return slices.Collect(maps.Values(firstSlotOf))
}
