package take

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
	"github.com/lockkeeper/lockkeeper/internal/flushstate"
)

// This file keeps the consumer in sync. Each slot has a staging log on Redis, which lists its staged batches, and a position
// in the database, which says how far they are written. What a log has after the position was left behind, by a failed pass
// or a former worker, and is written first. If a log lacks the position, one side has gone back in time (mismatches.go).

// stagingLogs is what a consumer knows about the staged batches. Its maps have slots as their keys.
type stagingLogs struct {
	isInSync   bool                        // otherwise Redis or the database may differ from the next two fields
	positions  map[int]batch.StagingOffset // of the database, once the batches in flight are written
	newest     map[int]ledger.StagedID     // on Redis
	open       map[int]bool                // the slots that may have staged batches
	hasSeenAll bool                        // the term has looked at every slot once

	probedAt   time.Time
	probedSlot uint16

	haltedAt         time.Time // when a staging log was last found to lack its position; zero if none does
	haltedGeneration int64
	lookedFor        time.Time // the beginning of the last halt for which LookForMismatches has looked
}

// markOutOfSync stops the takes until synchronize has read the positions and the staging logs again.
func (c *stagingLogs) markOutOfSync() { c.isInSync = false }

func (c *stagingLogs) newestOf(slot int) ledger.StagedID {
	return cmp.Or(c.newest[slot], ledger.NoStagedBatch)
}

// probeStagingLogs looks at a few staging logs from time to time. A former worker may have taken a staged batch late, or
// Redis may have been restored. A server that does not answer is left to the takes that need it.
func (c *Consumer) probeStagingLogs(ctx context.Context) {
	if !c.isInSync || time.Since(c.probedAt) < job.ControlInterval {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, job.ControlInterval)
	defer cancel()
	slots, _ := sampleSlots(ctx, c.job, c.probedSlot)
	found, _ := c.job.Ledger.ReadStagingLogs(ctx, slots)
	c.compareStagingLogs(slots, found)
	c.probedAt, c.probedSlot = time.Now(), uint16(max(0, slots[len(slots)-1]))
}

func (c *Consumer) compareAllStagingLogs(ctx context.Context) error {
	slots, found, err := readAllStagingLogs(ctx, c.job, c.positions)
	c.compareStagingLogs(slots, found)
	return err
}

// compareStagingLogs opens the slots whose newest staged batch is not the expected one.
func (c *Consumer) compareStagingLogs(slots []int, found []ledger.StagingLog) {
	for i, stagingLog := range found {
		if slot := slots[i]; stagingLog.Newest() != c.newestOf(slot) || (stagingLog.HasBatches() && !c.open[slot]) {
			c.open[slot] = true
			c.markOutOfSync()
		}
	}
}

// synchronize learns from the database and Redis what is left to do, and adds the staged batches that are not written to a
// batch. No other batch with taken items may be in flight. If the two do not fit together, the consumer halts.
func (c *Consumer) synchronize(ctx context.Context, b *batchBuilder) error {
	j, generation := c.job, b.Control.Generation()
	if time.Since(c.haltedAt) < job.CheckInterval && generation == c.haltedGeneration { // a halt was found just now, and nobody has accepted it
		return nil
	}
	c.markOutOfSync()
	slots, found, err := c.reloadOpenStagingLogs(ctx)
	if err != nil {
		return err
	}
	if mismatches, repairs := c.findMismatches(slots, found, generation); mismatches != nil {
		return c.handleUnlessEmptied(ctx, b, repairs[0].Slot)
	}
	if err := errors.Join(j.Ledger.RecordGap(ctx, b.Control, nil), j.Ledger.EndFailover(ctx, b.Control)); err != nil {
		return err
	}
	hasParked, err := c.syncParked(ctx, b)
	b.HasSynced = true
	if err == nil {
		err = c.addUnwrittenStaged(ctx, b, slots, found)
	}
	if hasTaken := hasParked || b.Items > 0 || j.Routes.Takes(); err == nil && hasTaken != b.Control.HasTaken() {
		err = j.Ledger.RecordTaking(ctx, hasTaken)
	}
	c.isInSync = err == nil
	c.haltedAt = time.Time{}
	c.probedAt = time.Now()
	return err
}

// reloadOpenStagingLogs reads the positions, and then the staging logs that may have staged batches.
func (c *Consumer) reloadOpenStagingLogs(ctx context.Context) (slots []int, found []ledger.StagingLog, err error) {
	if err := c.reloadPositions(ctx); err != nil {
		return nil, nil, err
	}
	if err := c.scanAllSlotsOnce(ctx); err != nil {
		return nil, nil, err
	}
	return c.confirmOpenLogs(ctx)
}

// reloadPositions replaces the positions with those of the database, and opens the slots where they differ.
func (c *Consumer) reloadPositions(ctx context.Context) error {
	read, cancel := context.WithTimeout(ctx, job.WriteTimeout)
	defer cancel()
	stored, err := c.db.ReadPositions(read, c.job.Name)
	if err != nil {
		return err
	}
	before := c.positions
	c.positions, c.open[source.OwnSlot] = make(map[int]batch.StagingOffset, len(stored)), true
	for slot, text := range stored {
		c.positions[slot] = batch.ParseStagingOffset(text)
	}
	for slot, expected := range before {
		if c.positions[slot] != expected {
			c.open[slot] = true
		}
	}
	return nil
}

// scanAllSlotsOnce opens the slots in which earlier terms may have left staged batches.
func (c *Consumer) scanAllSlotsOnce(ctx context.Context) error {
	if c.hasSeenAll {
		return nil
	}
	c.newest = make(map[int]ledger.StagedID, len(c.positions))
	for slot, at := range c.positions {
		c.newest[slot] = at.StagedID
		if at.Left > 0 { // that staged batch is written only in part
			c.open[slot] = true
		}
	}
	if err := c.compareAllStagingLogs(ctx); err != nil {
		return err
	}
	c.hasSeenAll = true
	return nil
}

// confirmOpenLogs drops the staged batches of the open slots that are wholly written. It returns their staging logs once no
// failover can lose the other batches.
func (c *Consumer) confirmOpenLogs(ctx context.Context) (slots []int, found []ledger.StagingLog, err error) {
	slots = slices.SortedFunc(maps.Keys(c.open), compareSpread)
	written := make([]ledger.StagedRef, len(slots))
	for i, slot := range slots {
		written[i].Slot = slot
		if at := c.positions[slot]; at.Left == 0 {
			written[i].ID = at.StagedID
		}
	}
	found, err = c.job.Ledger.ConfirmStagingLogs(ctx, written)
	return slots, found, err
}

// addUnwrittenStaged adds the items of the slots' staging logs that the database does not have.
func (c *Consumer) addUnwrittenStaged(ctx context.Context, b *batchBuilder, slots []int, found []ledger.StagingLog) error {
	var left []ledger.StagedRef
	presences := make(map[ledger.StagedRef]flushstate.Presence)
	for i, slot := range slots {
		ids, isInLog := c.positions[slot].Unwritten(found[i])
		c.newest[slot] = found[i].Newest()
		if len(ids) == 0 {
			delete(c.open, slot)
		}
		for _, id := range ids {
			staged, written := ledger.StagedRef{Slot: slot, ID: id}, cmp.Or(c.positions[slot].StagedID, ledger.NoStagedBatch)
			left = append(left, staged)
			// An operator has accepted a loss since this batch was staged, and the position does not say whether it is written.
			if !isInLog && id.Generation() < b.Control.Generation() {
				presences[staged] = flushstate.JudgePresence(string(id), string(written), b.Control.AdoptedAt())
			}
		}
	}
	itemsOf, err := c.job.Ledger.ReadStaged(ctx, left)
	if err != nil {
		return err
	}
	// Older entries of a mapping have to be written first. They wait for the end of its pause, or for their rows.
	waitsForPause, waitsForRow := make(map[string]bool), make(map[string]bool)
	for _, again := range c.retries.byID {
		switch {
		case again.WaitsFor == "": // it holds up no mapping
		case again.IsBusy:
			waitsForRow[again.WaitsFor] = true
		default:
			waitsForPause[again.WaitsFor] = true
		}
	}
	for _, staged := range left {
		items := itemsOf[staged]
		if at := c.positions[staged.Slot]; staged.ID == at.StagedID {
			items = items[max(0, len(items)-at.Left):]
		}
		added := c.addStaged(b, nil, staged.Slot, staged.ID, items)
		convertTaken(added)
		for i := range added {
			row := &added[i]
			switch isReady, err := c.isReady(ctx, b, row.Route); {
			case err != nil:
				return err
			case presences[staged] != flushstate.Unwritten:
				row.Doubt(presences[staged] == flushstate.ProbablyWritten)
			case !isReady || waitsForPause[row.Route.Name]:
				row.AwaitMapping()
			case waitsForRow[row.Route.Name] && row.IsForTable():
				row.AwaitRow()
			}
		}
	}
	return nil
}
