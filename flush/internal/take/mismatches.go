package take

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
	"github.com/lockkeeper/lockkeeper/internal/flushstate"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// Each slot has a staging log in Redis: the ID of the last batch that was dropped, and then those that are still
// staged. The slot's position in the database names the last batch that is written. A mismatch is a log that lacks this
// batch, so one of the two servers has gone back in time. Accepting such a loss begins a new generation, and each ID
// has its generation.

// A MismatchHandler decides what happens when staging logs do not fit the database.
type MismatchHandler func(ctx context.Context, c ledger.Control, mismatches []flushstate.Mismatch) (isHalted bool, err error)

// findMismatches returns the mismatches that no later generation has accepted, and the moves after which the database
// would fit the staging logs again.
func (c *Consumer) findMismatches(slots []int, found []ledger.StagingLog, generation int64) (list []flushstate.Mismatch, repairs []dialect.Move) {
	for i, stagingLog := range found {
		at := c.positions[slots[i]]
		_, isInLog := at.Unwritten(stagingLog)
		isAccepted := generation > max(at.StagedID.Generation(), stagingLog[0].Generation())
		if !isInLog && !isAccepted {
			list = append(list, flushstate.Mismatch{Written: string(cmp.Or(at.StagedID, ledger.NoStagedBatch)), Left: at.Left, Dropped: string(stagingLog[0])})
			repairs = append(repairs, dialect.Move{Slot: slots[i], From: at.String(), To: string(stagingLog[0])})
		}
	}
	return list, repairs
}

// LookForMismatches is for a job that has halted because Redis has gone back in time. It lets the status say whether
// taken entries are back too, so that an operator decides only once.
func (c *Consumer) LookForMismatches(ctx context.Context, control ledger.Control) error {
	if c.inFlight > 0 || c.lookedFor.Equal(control.HaltedSince()) { // once for each halt, between batches
		return nil
	}
	c.markOutOfSync()
	_, _, err := c.reloadOpenStagingLogs(ctx)
	if err == nil {
		err = c.handleMismatches(ctx, control)
	}
	if err == nil {
		c.lookedFor = control.HaltedSince()
	}
	return err
}

// handleUnlessEmptied calls handleMismatches, unless a slot lacks its staged batches because its primary was emptied.
// That is a loss of its own.
func (c *Consumer) handleUnlessEmptied(ctx context.Context, b *batchBuilder, slot int) error {
	if slot != source.OwnSlot && b.Control.HasCanaries() {
		after, err := c.job.Ledger.HaltIfSlotIsLost(ctx, b.Control, []uint16{uint16(slot)}, c.job.Routes.OnlyTake())
		if err != nil || after.IsHalted() || after.Generation() != b.Control.Generation() {
			b.HasWork = true // the next batch finds the new state
			return err
		}
	}
	err := c.handleMismatches(ctx, b.Control)
	b.HasWork = b.HasWork || !c.IsHalted() // the next batch finds the new positions
	return err
}

// handleMismatches looks at all slots, so that one incident gets one verdict. If the job goes on, it repairs the
// positions. It does not begin a new generation instead, because until a batch is written, that would hide a second loss.
func (c *Consumer) handleMismatches(ctx context.Context, control ledger.Control) error {
	isSameHalt := c.IsHalted() && control.RestoredAt() > 0 && control.Generation() == c.haltedGeneration
	if isSameHalt {
		c.haltedAt = time.Now()
		return nil
	}
	slots, found, err := readAllStagingLogs(ctx, c.job, c.positions)
	if err != nil {
		return err
	}
	mismatches, repairs := c.findMismatches(slots, found, control.Generation())
	if mismatches == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, job.WriteTimeout)
	defer cancel()
	// A worker that has been replaced also sees mismatches, because its successor moves the logs on. That is no loss.
	switch claim, err := c.db.Current(ctx, c.job.Name); {
	case err != nil:
		return err
	case claim.Epoch != c.epoch:
		return fmt.Errorf("%w: it has the epoch %d, and ours is %d", sqlfence.ErrFenced, claim.Epoch, c.epoch)
	}
	isHalted, err := c.handle(ctx, control, mismatches)
	switch {
	case err != nil:
		return err
	case isHalted:
		c.haltedAt, c.haltedGeneration = time.Now(), control.Generation()
		return nil
	}
	c.haltedAt = time.Time{}
	if control.HasGoneBack() { // an operator may still bring back the newer Redis, which fits the positions as they are
		return nil
	}
	for _, move := range repairs {
		c.open[move.Slot] = true
	}
	return c.db.MovePositions(ctx, c.job.Name, repairs)
}
