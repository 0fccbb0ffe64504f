package take

import (
	"context"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/retry"
	"github.com/lockkeeper/lockkeeper/internal/flushstate"
)

// Staged batches after a slot's checkpoint are leftovers from a failed pass or an earlier worker, and are written before
// anything else. For example, if the checkpoint is "B 3", the last three entries of batch B and all later batches remain.

// addLeftovers adds the staged entries that come after the slots' checkpoints.
func (c *Consumer) addLeftovers(ctx context.Context, b *batchBuilder, slots []int, logs []ledger.StagingLog) error {
	leftovers, presences := c.findLeftovers(slots, logs, b.Control)
	itemsOf, err := c.job.Ledger.ReadStaged(ctx, leftovers)
	if err != nil {
		return err
	}

	// A leftover must not overtake older entries of its mapping that are still waiting.
	waitsForPause := c.retries.MappingsWith(retry.PausedMapping)
	waitsForRow := c.retries.MappingsWith(retry.LockedRow, retry.MissingParent)
	for _, staged := range leftovers {
		items := itemsOf[staged]
		if checkpoint := c.logs.checkpoints[staged.Slot]; staged.ID == checkpoint.StagedID {
			written := max(0, len(items)-checkpoint.Left)
			items = items[written:]
		}
		added := c.addStaged(b, nil /* look up the mapping */, staged.Slot, staged.ID, items)
		convertTaken(added)
		for i := range added {
			change := &added[i]
			ready, err := c.ensureReady(ctx, b, change.Route)
			if err != nil {
				return err
			}
			switch {
			case presences[staged] != flushstate.Unwritten:
				change.Doubt(presences[staged] == flushstate.ProbablyWritten)
			case !ready || waitsForPause[change.Route.Name]:
				change.AwaitMapping()
			case waitsForRow[change.Route.Name] && change.IsForTable():
				change.AwaitRow()
			}
		}
	}
	return nil
}

// findLeftovers returns the staged batches after the slots' checkpoints. presences says whether the database may
// already have one of them. Most aren't in that map, which means flushstate.Unwritten.
func (c *Consumer) findLeftovers(slots []int, logs []ledger.StagingLog, control ledger.Control) (leftovers []ledger.StagedRef, presences map[ledger.StagedRef]flushstate.Presence) {
	presences = make(map[ledger.StagedRef]flushstate.Presence)
	for i, slot := range slots {
		checkpoint := c.logs.checkpoints[slot]
		ids, inLog := checkpoint.Unwritten(logs[i])
		for _, id := range ids {
			staged := ledger.StagedRef{Slot: slot, ID: id}
			leftovers = append(leftovers, staged)
			// If a loss was accepted after the batch was staged, the checkpoint doesn't show whether it was written.
			if !inLog && id.Generation() < control.Generation() {
				presences[staged] = flushstate.JudgePresence(string(id), string(checkpoint.BatchID()), control.AdoptedAt())
			}
		}
	}
	return leftovers, presences
}
