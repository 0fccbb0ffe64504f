package batch

import (
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
)

// A dirty key's value stays in Redis, so making its change wait only takes keeping the key dirty. Its mark then moves
// from the dirty set to a wait set, so that it doesn't block other keys.

// LeaveUnread leaves the keys for which the batch had no room to the next one.
func (b *Batch) LeaveUnread(unread []DirtyKey) {
	if len(unread) > 0 {
		b.Truncated = true
		b.DropMarks(KeyNames(unread)) // only from this batch; the keys stay dirty in Redis
	}
}

// MoveMark has the acknowledgment move a mark to the given wait set.
func (b *Batch) MoveMark(set string, mark ledger.Mark) {
	b.MovedMarks[set] = append(b.MovedMarks[set], mark)
}

// MovedKeys returns the Redis keys whose marks move to a wait set.
func (b *Batch) MovedKeys() map[string]bool {
	keys := make(map[string]bool)
	for _, marks := range b.MovedMarks {
		for _, m := range marks {
			keys[m.Key] = true
		}
	}
	return keys
}

// RecordCommitted adds the changes of a transaction to Committed, and keeps the keys of unfinished ones dirty.
func (b *Batch) RecordCommitted(changes []Change) {
	for i := range changes {
		b.waitIfUnfinished(&changes[i])
	}

	// Most batches have one transaction, so the first one's changes aren't copied.
	if b.Committed == nil {
		b.Committed = changes
	} else {
		b.Committed = append(b.Committed, changes...)
	}
}

// waitIfUnfinished makes a change wait if it still needs a write, although its transaction has committed.
func (b *Batch) waitIfUnfinished(change *Change) {
	// A consumed entry has left its Redis key, so it waits in lockkeeper_parked instead.
	if change.IsConsumed() {
		return
	}
	switch {
	case change.Is(Wait, LockedRow):
		b.WaitForLock(change)
	case change.Is(Wait, MissingRow):
		b.Wait(change)
	case b.orderOf(change) == writeAgain:
		// An earlier stream entry for this row is waiting. Its retry may undo this write, so repeat it afterward.
		b.Wait(change)
	}
}

// Wait leaves a change for a later batch, so its Redis key stays dirty. Later stream entries don't wait for it.
func (b *Batch) Wait(change *Change) {
	if retryCanOverwrite(change.Route) {
		b.addWaitingStreamEntry(change, writeAgain)
	} else {
		b.addWaitingStreamEntry(change, anyOrder)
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

// WaitForLock is like Wait, but later stream entries for the same table row wait behind this one.
func (b *Batch) WaitForLock(change *Change) {
	b.HasLockedRows = true
	b.addWaitingStreamEntry(change, waitBehind)
	b.keepDirty(change)
}

// keepDirty records that a change waits, so that the acknowledgment doesn't clear the mark of its Redis key.
func (b *Batch) keepDirty(change *Change) {
	key := change.Mark.Key
	b.waitingEntries[key] = append(b.waitingEntries[key], change.Entry)

	// A retry skips the items that the pager remembers as written, so the pager must forget an earlier write.
	if change.IsRepeated {
		b.ItemsToForget = append(b.ItemsToForget, change.Item)
	}

	// Record the earliest waiting entry, because a stream's cursor must stay before it.
	if b.isEarliestWaiting(change) {
		b.Waiting[key] = change.Entry
	}
}

// isEarliestWaiting reports whether a change comes before all those of its Redis key that wait so far.
func (b *Batch) isEarliestWaiting(change *Change) bool {
	earliest, ok := b.Waiting[change.Mark.Key]
	if !ok {
		return true
	}
	isSingleEntry := change.Entry != wholeKey
	return isSingleEntry && rows.CompareIDs(change.Entry, earliest) < 0
}
