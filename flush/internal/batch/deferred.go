package batch

import (
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
)

// Work can be left for a later batch in three ways:
//
//   - Postpone: the batch had no room to read the Redis key, so its mark stays in the dirty set.
//   - DeferMark: the mark moves to another sorted set, for example while its mapping is paused.
//   - DeferRow and DeferLockedRow: one row can't be written yet, but the other rows of its Redis key may be.
//
// Stream entries for the same table row must take effect in order, so a deferred entry places a hold on that row.
// Later entries are then either deferred too (waitBehind), or written now and once more after it (writeAgain).

// Postpone leaves unread keys for the next batch.
func (b *Batch) Postpone(unread []DirtyKey) {
	if len(unread) > 0 {
		b.Truncated = true
		b.DropMarks(KeyNames(unread))
	}
}

// DeferMark sets a mark aside in the given sorted set.
func (b *Batch) DeferMark(set string, m ledger.Mark) { b.Deferred[set] = append(b.Deferred[set], m) }

// DeferredKeys returns the Redis keys whose marks are set aside.
func (b *Batch) DeferredKeys() map[string]bool {
	keys := make(map[string]bool)
	for _, marks := range b.Deferred {
		for _, m := range marks {
			keys[m.Key] = true
		}
	}
	return keys
}

// NoteCommitted adds the rows of a transaction to Committed, and defers those that must be written later or again.
func (b *Batch) NoteCommitted(changes []Change) {
	for i := range changes {
		change := &changes[i]
		if change.IsConsumed() { // a consumed entry waits in lockkeeper_parked, not in its Redis key
			continue
		}
		if change.TableResult == Waiting {
			b.DeferLockedChange(change)
		} else if b.holdOn(change) == writeAgain {
			b.DeferChange(change)
		}
	}
	if b.Committed == nil {
		b.Committed = slices.Clip(changes) // most batches have one transaction, so avoid the copy
	} else {
		b.Committed = append(b.Committed, changes...)
	}
}

// DeferChange leaves a row for a later batch, so its Redis key stays dirty. Later stream entries don't wait for it.
func (b *Batch) DeferChange(change *Change) {
	r := change.Route
	// User code receives all entries after a deferred one again anyway. Without a primary key, every entry inserts its
	// own row, so none can overwrite another.
	orderMatters := !r.IsCustom() && !r.IgnoresOrder && len(r.Table.Key) > 0
	if orderMatters {
		b.holdEntry(change, writeAgain)
	} else {
		b.holdEntry(change, noHold)
	}
	b.keepDirty(change)
}

// DeferLockedChange is like DeferRow, but later stream entries for the same table row wait behind this one.
func (b *Batch) DeferLockedChange(change *Change) {
	b.HasLockedRows = true
	b.holdEntry(change, waitBehind)
	b.keepDirty(change)
}

// keepDirty records that a row is deferred, so that the acknowledgment doesn't clear the mark of its Redis key.
func (b *Batch) keepDirty(change *Change) {
	key := change.Mark.Key
	b.waitingEntries[key] = append(b.waitingEntries[key], change.Entry)
	// The pager has cached a repeated item as written, and would skip it in the retry unless it is evicted.
	if change.IsRepeated {
		b.Forgotten = append(b.Forgotten, change.Item)
	}
	first, alreadyWaiting := b.Waiting[key]
	isEarlierEntry := alreadyWaiting && change.Entry != wholeKey && rows.CompareIDs(change.Entry, first) < 0
	if !alreadyWaiting || isEarlierEntry { // a stream's cursor must stay before its earliest deferred entry
		b.Waiting[key] = change.Entry
	}
}
