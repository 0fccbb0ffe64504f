package take

import (
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
)

// addStaged adds a row to b for each item, and returns those rows for convertTaken to fill in. items must be the
// unwritten entries of the staged batch id, up to its end. If r is nil, each item's mapping is looked up by its Redis
// key.
func (c *Consumer) addStaged(b *batchBuilder, r *route.Route, slot int, id ledger.StagedID, items []rows.Item) []batch.Change {
	if len(items) == 0 {
		return nil
	}
	taken := make([]batch.Taken, len(items))
	offset := c.logs.checkpoints[slot]
	b.Changes = slices.Grow(b.Changes, len(items))
	for i := range items {
		c.lastID++
		// Writing an entry moves the slot's checkpoint from offset to next. Left counts the entries after this one.
		next := batch.StagingOffset{StagedID: id, Left: len(items) - 1 - i}
		taken[i] = batch.Taken{ID: c.lastID, Slot: slot, From: offset, To: next}
		offset = next
		c.addTaken(b, r, &items[i], &taken[i])
	}
	c.logs.checkpoints[slot] = offset
	c.logs.newest[slot] = id
	b.taken.stagedBatches[slot] = id
	return b.lastChanges(len(items))
}

// addTaken adds an empty row for a consumed entry. If r is nil, it looks up the mapping by the entry's Redis key.
func (c *Consumer) addTaken(b *batchBuilder, r *route.Route, it *rows.Item, taken *batch.Taken) {
	if r == nil {
		r, _ = c.job.Routes.Match(it.Key)
	}
	change := batch.Change{Route: route.Unmapped, Mark: ledger.Mark{Key: it.Key}, Item: it}
	if r != nil && r.Take {
		if len(r.Family) > 1 {
			r, _ = r.TakerOf(it.Name) // the field or member name selects the mapping; r stays if none matches
		}
		change = b.EmptyChange(r, change.Mark, it)
	}
	change.Taken = taken
	b.Changes = append(b.Changes, change)
	b.taken.Items++
}

// convertTaken fills in the rows of consumed entries, or gives them a reason to be parked.
//
// Unless a mapping has Route.HasPath, it only writes to the memory that Row.Cells and Row.Taken point to. Another
// goroutine may therefore copy the Row structs in the meantime, as happens when the batch grows.
func convertTaken(changes []batch.Change) {
	for i := range changes {
		change := &changes[i]
		bad := errUnmapped
		if change.Route != route.Unmapped {
			bad = change.Convert(change.Item, nil)
		}
		if bad != nil && change.IsForTable() { // a row that is already being parked or dropped keeps that outcome
			change.Refuse(bad)
		}
	}
}

var errUnmapped = &rows.BadValue{Reason: "no take mapping matches this key"}
