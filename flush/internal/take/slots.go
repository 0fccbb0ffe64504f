package take

import (
	"context"

	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
	"github.com/lockkeeper/lockkeeper/internal/script"
)

// spreadOf returns a sort key that interleaves the hash slots of different primaries, so that they work in parallel.
func spreadOf(slot int) int {
	if slot == source.OwnSlot {
		return slot
	}
	return slot * ledger.SpreadStep % script.Slots
}

func compareSpread(a, b int) int { return spreadOf(a) - spreadOf(b) }

// sampleSlots chooses the hash slots for a spot check. The job's own slot always comes first. If the job's keys are
// spread over a cluster, it adds the slots of the take mappings' fixed keys, and a sample of all slots. To get a
// different sample, pass the last slot of the previous one as after.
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
			slots = append(slots, j.Redis.SlotOf(r.Mapper.Keys.Key(nil)))
		}
	}
	for _, slot := range ledger.SpreadSlots(after, sampleSize) {
		slots = append(slots, int(slot))
	}
	return slots, nil
}
