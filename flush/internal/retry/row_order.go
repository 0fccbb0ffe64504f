package retry

import (
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
)

// A rowOrder keeps the consumed entries for a shared row (batch.Change.SharedRows) in order, without holding up their
// lists. Suppose that the patch "paid" waits for the insert of order 7. The patch "shipped" must then wait behind it,
// even if it comes from another mapping, but the patches of other orders needn't.
//
// An entry only waits for older ones, so these waits form no cycle.
type rowOrder struct {
	rows     map[string]*waitingRow
	entries  map[int64]orderedEntry // by ID
	isPaused func(mapping string) bool
}

// An orderedEntry is a waiting entry that newer ones must not overtake.
type orderedEntry struct {
	route *route.Route
	rows  []string
}

func newRowOrder(isPaused func(mapping string) bool) rowOrder {
	return rowOrder{rows: make(map[string]*waitingRow), entries: make(map[int64]orderedEntry), isPaused: isPaused}
}

// add records that a consumed entry waits under the given ID.
func (o *rowOrder) add(id int64, change *batch.Change) {
	if _, isKnown := o.entries[id]; isKnown || !change.Taken.WaitsAlone {
		return
	}
	entry := orderedEntry{route: change.Route, rows: change.SharedRows()}
	o.entries[id] = entry
	for _, name := range entry.rows {
		if o.rows[name] == nil {
			o.rows[name] = &waitingRow{}
		}
		o.rows[name].addEntry(id)
	}
}

// addPostponed adds the entries that are about to be stored as waiting.
func (o *rowOrder) addPostponed(changes []batch.Change) {
	for i := range changes {
		if change := &changes[i]; change.IsConsumed() && isPostponed(change) {
			o.add(change.Taken.ID, change)
		}
	}
}

func isPostponed(change *batch.Change) bool {
	return !change.IsForTable() && change.Outcome() == batch.Waiting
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

// forget removes all entries.
func (o *rowOrder) forget() {
	clear(o.rows)
	clear(o.entries)
}

// oldestAhead returns the ID of the oldest entry that a change must not overtake, or 0. It ignores the entries that are
// admitted to the same transaction, and those of other mappings that are paused.
func (o *rowOrder) oldestAhead(change *batch.Change, admitted map[int64]bool) int64 {
	if len(o.rows) == 0 {
		return 0
	}
	isAhead := func(id int64) bool {
		other := o.entries[id].route
		return !admitted[id] && (other == change.Route || !o.isPaused(other.Name))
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

// holdsUpTarget reports whether a waiting entry holds up the newer ones with the same batch.Change.Target.
func holdsUpTarget(change *batch.Change) bool {
	return !change.Taken.WaitsAlone || change.Route.NamesOneRow()
}
