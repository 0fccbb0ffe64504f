package ledger

import (
	"context"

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
	sample := SpreadSlots(0, primarySampleSize)
	var slots []uint16
	for _, indexes := range l.groupByPrimary(ctx, sample) {
		slots = append(slots, sample[indexes[0]])
	}
	return slots
}

// groupByPrimary groups slots by the primary that serves them. Each group holds indexes into slots, not slot
// numbers.
func (l *Ledger) groupByPrimary(ctx context.Context, slots []uint16) map[string][]int {
	primaries := l.redis.ReadPrimaries(ctx)
	groups := make(map[string][]int)
	for i, slot := range slots {
		primary := primaries[slot]
		groups[primary] = append(groups[primary], i)
	}
	return groups
}
