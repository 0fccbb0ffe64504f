package batch

import (
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
)

// Work can be left for a later batch in three ways:
//
//   - Postpone: the batch had no room to read the Redis key, so its mark stays in the dirty set.
//   - DeferMark: the mark moves to another sorted set, for example while its mapping is paused.
//   - DeferChange and DeferLockedChange: one change can't be written yet, but the others of its Redis key may be.

// Postpone leaves unread keys for the next batch.
func (b *Batch) Postpone(unread []DirtyKey) {
	if len(unread) > 0 {
		b.Truncated = true
		b.DropMarks(KeyNames(unread)) // only from this batch; the keys stay dirty in Redis
	}
}

// DeferMark sets a mark aside in the given sorted set.
func (b *Batch) DeferMark(set string, mark ledger.Mark) {
	b.DeferredMarks[set] = append(b.DeferredMarks[set], mark)
}

// DeferredKeys returns the Redis keys whose marks are set aside.
func (b *Batch) DeferredKeys() map[string]bool {
	keys := make(map[string]bool)
	for _, marks := range b.DeferredMarks {
		for _, m := range marks {
			keys[m.Key] = true
		}
	}
	return keys
}

// RecordCommitted adds the changes of a transaction to Committed, and defers those that must be written later or again.
func (b *Batch) RecordCommitted(changes []Change) {
	for i := range changes {
		b.deferIfUnfinished(&changes[i])
	}

	// Most batches have one transaction, so the first one's changes aren't copied.
	if b.Committed == nil {
		b.Committed = slices.Clip(changes)
	} else {
		b.Committed = append(b.Committed, changes...)
	}
}

// deferIfUnfinished defers a change that still needs a write, although its transaction has committed.
func (b *Batch) deferIfUnfinished(change *Change) {
	// A consumed entry has left its Redis key, so it waits in lockkeeper_parked instead.
	if change.IsConsumed() {
		return
	}
	switch {
	case change.Is(Wait, SkippedRow):
		b.DeferLockedChange(change)
	case change.Is(Wait, MissingRow):
		b.DeferChange(change)
	case b.holdOn(change) == writeAgain:
		// An earlier stream entry for this row is deferred. Its retry may undo this write, so repeat it afterward.
		b.DeferChange(change)
	}
}

// DeferChange leaves a change for a later batch, so its Redis key stays dirty. Later stream entries don't wait for it.
func (b *Batch) DeferChange(change *Change) {
	if retryCanOverwrite(change.Route) {
		b.deferStreamEntry(change, writeAgain)
	} else {
		b.deferStreamEntry(change, noHold)
	}
	b.keepDirty(change)
}

// retryCanOverwrite reports whether the retry of a stream entry could undo a later entry, for example by setting an
// order's status back from "shipped" to "paid".
func retryCanOverwrite(r *route.Route) bool {
	switch {
	case r.IsCustom(): // user code receives the later entries again, together with the retried one
		return false
	case r.IgnoresOrder:
		return false
	case len(r.Table.Key) == 0: // every entry inserts its own row
		return false
	default:
		return true
	}
}

// DeferLockedChange is like DeferChange, but later stream entries for the same table row wait behind this one.
func (b *Batch) DeferLockedChange(change *Change) {
	b.HasLockedRows = true
	b.deferStreamEntry(change, waitBehind)
	b.keepDirty(change)
}

// keepDirty records that a change is deferred, so that the acknowledgment doesn't clear the mark of its Redis key.
func (b *Batch) keepDirty(change *Change) {
	key := change.Mark.Key
	b.deferredEntries[key] = append(b.deferredEntries[key], change.Entry)

	// A retry skips the items that the pager remembers as written, so the pager must forget an earlier write.
	if change.IsRepeated {
		b.ItemsToForget = append(b.ItemsToForget, change.Item)
	}

	// Record the earliest deferred entry, because a stream's cursor must stay before it.
	if b.isEarliestDeferred(change) {
		b.Waiting[key] = change.Entry
	}
}

// isEarliestDeferred reports whether a change comes before all those of its Redis key that were deferred so far.
func (b *Batch) isEarliestDeferred(change *Change) bool {
	earliest, ok := b.Waiting[change.Mark.Key]
	if !ok {
		return true
	}
	isSingleEntry := change.Entry != wholeKey
	return isSingleEntry && rows.CompareIDs(change.Entry, earliest) < 0
}
