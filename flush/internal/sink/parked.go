package sink

import (
	"context"
	"database/sql"
	"maps"
	"math"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
)

// This file parks the consumed entries that a transaction couldn't write. A counter whose row is missing or locked would
// add a parked entry in every pass, so its deltas are summed instead: +2 and then +3 become one entry of +5, which keeps
// the first delta's ID. parkEntries does this inside the transaction, and updateSumIndex notes the sums after the commit.

// parkEntries parks the consumed entries that weren't written to their rows. Where possible, it adds a delta to an
// earlier parked entry. An entry that is already stored is updated by deleting and reinserting it.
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

// readSums returns the parked entries that the deltas in list can be added to, keyed by sumHash.
func (w *Writer) readSums(ctx context.Context, tx *sql.Tx, changes []batch.Change) (map[uint64]runningSum, error) {
	var ids []int64
	for i := range changes {
		change := &changes[i]
		if !change.MayMerge() {
			continue
		}
		if !w.sums.isLoaded() {
			return nil, errNoSumIndex
		}
		if id, isKnown := w.sums[sumHash(change.Item.Key, change.Item.Name, change.Outcome() == batch.Waiting)]; isKnown {
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	entries, _, err := w.SQL.Tables.ReadParked(ctx, tx, w.Job, slices.Compact(ids), math.MaxInt)
	if err != nil {
		return nil, err
	}
	sums := make(map[uint64]runningSum, len(entries))
	for i, e := range entries {
		sums[sumHash(e.Key, e.Name, e.Waits)] = runningSum{entry: &entries[i], isStored: true}
	}
	return sums, nil
}

// addToSums adds each unwritten delta to its sum, or starts a new sum with it, and links the row to that sum. It returns
// the IDs of the stored entries that it has changed.
func addToSums(changes []batch.Change, sums map[uint64]runningSum) (outdatedIDs []int64) {
	for i := range changes {
		change := &changes[i]
		if !change.MayMerge() {
			continue
		}
		entry, _ := change.ParkedEntry()
		hash := sumHash(entry.Key, entry.Name, entry.Waits)
		sum, exists := sums[hash]
		isAdded := false
		if exists {
			isAdded = addEntry(change, sum.entry, &entry)
		}
		if !isAdded {
			sum = runningSum{entry: &entry}
		}
		if sum.isStored {
			outdatedIDs = append(outdatedIDs, sum.entry.ID)
			sum.isStored = false
		}
		sums[hash] = sum
		change.Taken.MergedRecord = sum.entry
	}
	return outdatedIDs
}

// addEntry adds the delta of entry, which was built from row, to sum. It reports whether it did so. The two must be
// identical except for their IDs and values, and sum must not be the newer one.
func addEntry(change *batch.Change, sum, entry *dialect.ParkedEntry) bool {
	alike := *entry
	alike.ID = sum.ID
	alike.Value = sum.Value
	if alike != *sum || sum.ID > entry.ID {
		return false
	}
	item, isAdded := batch.SumItems(change.Route, batch.ItemOf(sum), change.Item)
	if isAdded {
		sum.Value = item.Text()
	}
	return isAdded
}

// refreshRetries rereads the entries that are about to be unparked. This batch was read while the previous one was
// being written, and that write may have added to them.
func (w *Writer) refreshRetries(ctx context.Context, tx *sql.Tx, changes []batch.Change) error {
	retried := make(map[int64]*batch.Change)
	for i := range changes {
		change := &changes[i]
		isRetry := change.Taken != nil && change.Taken.Retry != nil
		if isRetry && batch.AddsUp(change.Route) {
			retried[change.Taken.ID] = change
		}
	}
	entries, _, err := w.SQL.Tables.ReadParked(ctx, tx, w.Job, slices.Sorted(maps.Keys(retried)), math.MaxInt)
	if err != nil {
		return err
	}
	for _, e := range entries {
		if change := retried[e.ID]; e.Value != change.Item.Text() {
			// Replace the item and cells instead of modifying them, because copies of the row share both. A copy may be
			// written after this transaction has failed, so its cells must still match its item.
			change.Item = batch.ItemOf(&e)
			change.Cells = make([]any, change.Route.Mapper.Width())
			bad := change.Route.Mapper.Row(change.Item, nil, change.Cells) // fills row.Cells
			if bad != nil && change.IsForTable() {
				change.Refuse(bad)
			}
		}
	}
	return nil
}
