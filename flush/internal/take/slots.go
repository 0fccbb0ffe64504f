package take

import (
	"context"
	"maps"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

// On Redis Cluster, neighboring hash slots usually belong to the same primary. Visiting them in numeric
// order would keep one primary busy at a time, so the consumer uses an order that interleaves the primaries.

// interleavedSlots returns the hash slots of a map in interleaved order.
func interleavedSlots[V any](bySlot map[int]V) []int {
	return slices.SortedFunc(maps.Keys(bySlot), compareInterleaved)
}

func compareInterleaved(slotA, slotB int) int { return interleavedRank(slotA) - interleavedRank(slotB) }

// interleavedRank returns a sort key that puts neighboring hash slots far apart. source.OwnSlot is negative,
// and sorts first.
func interleavedRank(slot int) int {
	if slot == source.OwnSlot {
		return slot
	}
	return slot * ledger.SpreadStep % script.Slots
}

// sampleSlots chooses the hash slots for a spot check. The job's own slot always comes first. If the job's
// keys are spread over a cluster, it adds the slots of the take mappings' fixed keys, and a sample of all
// slots. To get a different sample, pass the last slot of the previous one as after.
func sampleSlots(ctx context.Context, j *job.Job, after uint16) ([]int, error) {
	const sampleSize = 16
	hasRemoteKeys, err := j.Redis.HasRemoteKeys(ctx)
	if err != nil {
		return nil, err
	}
	slots := []int{source.OwnSlot}
	if !hasRemoteKeys {
		return slots, nil
	}

	for _, r := range j.Routes {
		if r.Take && r.Mapper.Keys.IsFixed() {
			// A pattern without placeholders matches exactly one Redis key.
			onlyKey := r.Mapper.Keys.Key(nil)
			slots = append(slots, j.Redis.SlotOf(onlyKey))
		}
	}
	for _, slot := range ledger.SpreadSlots(after, sampleSize) {
		slots = append(slots, int(slot))
	}
	return slots, nil
}
