package sink

import (
	"context"
	"database/sql"
	"maps"
	"math"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/retry"
)

// This file parks the consumed entries that a transaction couldn't write. A counter whose row is missing or locked
// would add a parked entry in every pass, so its deltas are summed instead:
//
//	Unwritten delta      lockkeeper_parked afterward
//	ID 10: views:7 +2    ID 10: views:7 +2
//	ID 14: views:7 +3    ID 10: views:7 +5
//
// Change.MayMerge reports whether a change is an unwritten delta that can be summed.

// parkEntries parks the consumed entries that weren't written to their rows. It updates a stored sum by deleting and
// reinserting it.
func (w *Writer) parkEntries(ctx context.Context, tx *sql.Tx, changes []batch.Change) error {
	sums, err := w.readSums(ctx, tx, changes)
	if err != nil {
		return err
	}

	outdatedIDs := addToSums(changes, sums)
	if err := w.SQL.Tables.UnparkEntries(ctx, tx, w.Job, outdatedIDs); err != nil {
		return err
	}
	return w.SQL.Tables.ParkEntries(ctx, tx, w.Job, batch.ParkedEntries(changes))
}

// A runningSum is a parked entry to which a transaction can add deltas.
type runningSum struct {
	entry    *dialect.ParkedEntry
	isStored bool // the database has the entry with exactly this value
}

// runningSums are a transaction's sums, keyed by sumHash.
type runningSums map[uint64]runningSum

// readSums reads the parked entries that the unwritten deltas in changes can be added to.
func (w *Writer) readSums(ctx context.Context, tx *sql.Tx, changes []batch.Change) (runningSums, error) {
	ids, err := w.findSumIDs(changes)
	if err != nil {
		return nil, err
	}
	entries, err := w.readEntries(ctx, tx, ids)
	if err != nil {
		return nil, err
	}

	sums := make(runningSums, len(entries))
	for i := range entries {
		entry := &entries[i]
		sums[sumHash(entry.Key, entry.Name, entry.Waits)] = runningSum{entry: entry, isStored: true}
	}
	return sums, nil
}

// findSumIDs looks up the unwritten deltas in w.sums, and returns the distinct IDs of their sums in ascending order.
func (w *Writer) findSumIDs(changes []batch.Change) ([]int64, error) {
	var ids []int64
	for i := range changes {
		change := &changes[i]
		if !change.MayMerge() {
			continue
		}
		if !w.sums.isLoaded() {
			// Write loads the index outside this transaction, and then tries again.
			return nil, errNoSumIndex
		}
		isWaiting := change.Fate().Action == batch.Wait
		if id, ok := w.sums[sumHash(change.Item.Key, change.Item.Name, isWaiting)]; ok {
			ids = append(ids, id)
		}
	}

	slices.Sort(ids)
	return slices.Compact(ids), nil
}

// readEntries reads the parked entries with the given ascending IDs, without a size limit.
func (w *Writer) readEntries(ctx context.Context, tx *sql.Tx, ids []int64) ([]dialect.ParkedEntry, error) {
	entries, _, err := w.SQL.Tables.ReadParked(ctx, tx, w.Job, ids, math.MaxInt)
	return entries, err
}

// addToSums adds each unwritten delta to its sum, or starts a new sum with it. The sum is parked in its place.
// It returns the IDs of the stored sums that it has added to.
func addToSums(changes []batch.Change, sums runningSums) (outdatedIDs []int64) {
	for i := range changes {
		change := &changes[i]
		if !change.MayMerge() {
			continue
		}

		delta, _ := change.ParkedEntry()
		hash := sumHash(delta.Key, delta.Name, delta.Waits)
		entry := &delta
		if sum, ok := sums[hash]; ok && sum.tryAdd(change, &delta) {
			entry = sum.entry
			if sum.isStored {
				outdatedIDs = append(outdatedIDs, entry.ID)
			}
		}
		sums[hash] = runningSum{entry: entry, isStored: false}
		change.MergeInto(entry)
	}
	return outdatedIDs
}

// tryAdd adds a change to the sum, and reports whether that was possible. delta is the change as a parked entry.
func (sum runningSum) tryAdd(change *batch.Change, delta *dialect.ParkedEntry) bool {
	if !canJoinSum(delta, sum.entry) {
		return false
	}
	total, ok := batch.SumItems(change.Route, batch.ItemOf(sum.entry), change.Item)
	if ok {
		sum.entry.Value = total.Text()
	}
	return ok
}

// canJoinSum reports whether delta is no older than sum, and differs from it only in its ID and value.
func canJoinSum(delta, sum *dialect.ParkedEntry) bool {
	if delta.ID < sum.ID {
		return false
	}

	normalized := *delta
	normalized.ID = sum.ID
	normalized.Value = sum.Value
	return normalized == *sum
}

// refreshRetries rereads the sums that are about to be unparked. This batch was read while the previous one was being
// written, and that write may have added to them.
func (w *Writer) refreshRetries(ctx context.Context, tx *sql.Tx, changes []batch.Change) error {
	retriedByID := make(map[int64]*batch.Change)
	for i := range changes {
		change := &changes[i]
		if isRetry(change) && batch.CanSumEntries(change.Route) {
			retriedByID[change.Taken.ID] = change
		}
	}

	ids := slices.Sorted(maps.Keys(retriedByID))
	entries, err := w.readEntries(ctx, tx, ids)
	if err != nil {
		return err
	}

	for _, entry := range entries {
		change := retriedByID[entry.ID]
		if entry.Value != change.Item.Text() {
			rebuildChange(change, &entry)
		}
	}
	return nil
}

// isRetry reports whether a change was read back from lockkeeper_parked.
func isRetry(change *batch.Change) bool { return change.IsConsumed() && change.Taken.IsRetry }

// rebuildChange gives a change the current value of its parked entry.
func rebuildChange(change *batch.Change, entry *dialect.ParkedEntry) {
	// Replace the item and cells instead of modifying them, because the attempt's original change shares both.
	change.Item = batch.ItemOf(entry)
	change.Cells = make([]any, change.Route.Mapper.Width())
	if bad := change.Convert(change.Item, nil); bad != nil {
		retry.Apply(change, retry.ValueInvalid, retry.Facts{Bad: bad})
	}
}
