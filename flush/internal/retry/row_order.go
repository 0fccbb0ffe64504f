package retry

import (
	"maps"
	"slices"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
)

// A rowOrder keeps the consumed entries for a shared row (batch.Change.SharedRows) in order. Suppose that the patch
// "paid" waits for the insert of order 7. The patch "shipped" must then wait behind it, even if it comes from another
// mapping, but the patches of other orders needn't. Likewise, an unfollow waits behind the follow of the same pair,
// whatever that is waiting for.
//
// An entry only waits for older ones, so these waits form no cycle.
type rowOrder struct {
	rows     map[string]*waitingRow
	entries  map[int64]orderedEntry // by ID
	isPaused func(mapping string) bool
}

// An orderedEntry is a waiting entry that newer ones must not overtake.
type orderedEntry struct {
	route     *route.Route
	rows      []string
	delaysAll bool      // otherwise, it only delays the entries of opposite mappings
	keptUntil time.Time // set for a parked entry with automatic retries
}

func newRowOrder(isPaused func(mapping string) bool) rowOrder {
	return rowOrder{rows: make(map[string]*waitingRow), entries: make(map[int64]orderedEntry), isPaused: isPaused}
}

// add records that a consumed entry waits under the given ID.
func (o *rowOrder) add(id int64, change *batch.Change) {
	entry := orderedEntry{route: change.Route, rows: change.OpposedRows(), delaysAll: change.WaitsForSharedRow()}
	if entry.delaysAll {
		entry.rows = change.SharedRows()
	}
	if len(entry.rows) == 0 || o.entries[id].delaysAll {
		return
	}
	o.remove(id)
	o.entries[id] = entry
	for _, name := range entry.rows {
		if o.rows[name] == nil {
			o.rows[name] = &waitingRow{}
		}
		o.rows[name].addEntry(id)
	}
}

// keepParked keeps a parked entry ahead until its next automatic retry, which would otherwise undo a newer entry.
func (o *rowOrder) keepParked(change *batch.Change, now time.Time) {
	id := change.Taken.ID
	o.add(id, change)
	entry := o.entries[id]
	entry.keptUntil = now.Add(2 * maxDelay)
	o.entries[id] = entry
}

// delaysOpposite reports whether an entry that undoes the given one is waiting behind it.
func (o *rowOrder) delaysOpposite(id int64) bool {
	entry := o.entries[id]
	isNewerOpposite := func(other int64) bool {
		return other > id && slices.Contains(entry.route.Opposites, o.entries[other].route)
	}
	return slices.ContainsFunc(entry.rows, func(name string) bool {
		return slices.ContainsFunc(o.rows[name].entries, isNewerOpposite)
	})
}

// yield lets other mappings overtake the given entries, except for their opposites.
func (o *rowOrder) yield(ids []int64) {
	for _, id := range ids {
		if entry := o.entries[id]; entry.delaysAll {
			entry.delaysAll = false
			o.entries[id] = entry
		}
	}
}

// addUnstored adds the entries that are about to be stored for a retry.
func (o *rowOrder) addUnstored(changes []batch.Change) {
	for i := range changes {
		if change := &changes[i]; change.IsConsumed() && staysAhead(change) {
			o.add(change.Taken.ID, change)
		}
	}
}

// staysAhead reports whether a consumed entry is stored, and the worker will try it again.
func staysAhead(change *batch.Change) bool {
	return change.Fate().Action == batch.Wait || staysAheadWhileParked(change)
}

// staysAheadWhileParked is true for a parked entry with opposites and automatic retries. It excludes counters, whose
// retries start over with each increment.
func staysAheadWhileParked(change *batch.Change) bool {
	return RetriesWhileParked(change) && len(change.Route.Opposites) > 0 && !batch.CanSumEntries(change.Route)
}

func (o *rowOrder) has(change *batch.Change) bool {
	return change.IsConsumed() && o.entries[change.Taken.ID].route != nil
}

func (o *rowOrder) remove(id int64) {
	for _, name := range o.entries[id].rows {
		row := o.rows[name]
		row.removeEntry(id)
		if len(row.entries) == 0 {
			delete(o.rows, name)
		}
	}
	delete(o.entries, id)
}

// forgetWaiting removes the entries that the consumer reloads from lockkeeper_parked, and any whose retry is overdue.
func (o *rowOrder) forgetWaiting(now time.Time) {
	for _, id := range slices.Sorted(maps.Keys(o.entries)) { // the oldest is the cheapest to remove
		if o.entries[id].keptUntil.Before(now) {
			o.remove(id)
		}
	}
}

// oldestAhead returns the ID of the oldest entry that a change must not overtake, or 0. It ignores the entries that are
// admitted to the same transaction, and those of other mappings that are paused.
func (o *rowOrder) oldestAhead(change *batch.Change, admitted map[int64]bool) int64 {
	if len(o.rows) == 0 {
		return 0
	}
	isAhead := func(id int64) bool {
		if admitted[id] {
			return false
		}
		other := o.entries[id]
		if !other.delaysAll && !slices.Contains(change.Route.Opposites, other.route) {
			return false
		}
		return other.route == change.Route || !o.isPaused(other.route.Name)
	}
	for _, name := range change.SharedRows() {
		row := o.rows[name]
		if row == nil {
			continue
		}
		older, _ := slices.BinarySearch(row.entries, change.Taken.ID)
		if i := slices.IndexFunc(row.entries[:older], isAhead); i >= 0 {
			return row.entries[i]
		}
	}
	return 0
}

// delaysTarget reports whether a waiting entry delays the newer ones with the same batch.Change.Target.
func delaysTarget(change *batch.Change) bool {
	return !change.WaitsForSharedRow() || change.Route.NamesOneRow() || change.WaitsWithList()
}
