package take

import (
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/retry"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
)

// A consumed entry becomes a batch.Change in two steps. addChange appends an empty change to the batch, and
// convertTaken fills it in. The steps are separate so that the second can run in the background.

// addStaged adds an empty change to b for each item, and returns those changes. The items must be all the entries of
// the staged batch that are not written yet. routeOf returns the mapping of an item's Redis key.
func (c *Consumer) addStaged(
	b *batchBuilder, staged ledger.StagedRef, items []rows.Item, routeOf func(key string) *route.Route,
) []batch.Change {
	if len(items) == 0 {
		return nil
	}
	if cap(b.Changes)-len(b.Changes) < len(items) {
		// A large reply means a backlog, which is going to fill the batch.
		room := len(items)
		if room >= source.MaxItems/2 {
			room = max(room, b.Size-b.taken.Items)
		}
		c.conversions.Wait() // they write to the changes that Grow copies
		b.Changes = slices.Grow(b.Changes, room)
	}
	taken := make([]batch.Taken, len(items))

	// Each entry records how writing it moves the slot's checkpoint. For three entries of staged batch B:
	//
	//	previous checkpoint -> {B, Left: 2} -> {B, Left: 1} -> {B, Left: 0}
	checkpoint := c.logs.checkpoints[staged.Slot]
	for i := range items {
		item := &items[i]
		entriesAfter := len(items) - 1 - i
		next := batch.StagingOffset{StagedID: staged.ID, Left: entriesAfter}

		c.lastID++
		taken[i] = batch.Taken{ID: c.lastID, Slot: staged.Slot, From: checkpoint, To: next}
		b.addChange(routeOf(item.Key), item, &taken[i])
		checkpoint = next
	}

	c.logs.checkpoints[staged.Slot] = checkpoint
	c.logs.newest[staged.Slot] = staged.ID
	b.taken.stagedBatches[staged.Slot] = staged.ID
	return b.lastChanges(len(items))
}

// routeOf returns the mapping that matches a Redis key, or nil if there is none.
func (c *Consumer) routeOf(key string) *route.Route {
	r, _ := c.job.Routes.Match(key)
	return r
}

// addChange adds an empty change for a consumed entry. r is the mapping of the entry's Redis key. If the config
// was edited after the entry was consumed, r may be nil or lack take, and the change is then unmapped.
func (b *batchBuilder) addChange(r *route.Route, item *rows.Item, taken *batch.Taken) {
	mark := ledger.Mark{Key: item.Key}
	change := batch.Change{Route: route.Unmapped, Mark: mark, Item: item}
	if r != nil && r.Take {
		change = batch.EmptyChange(familyMemberFor(r, item), mark, item)
	}
	change.Taken = taken

	b.Changes = append(b.Changes, change)
	b.taken.Items++
}

// familyMemberFor chooses among the mappings that share r's Redis keys, by the name of the item's field or
// member. It returns r if none accepts the name.
func familyMemberFor(r *route.Route, item *rows.Item) *route.Route {
	if len(r.Family) <= 1 {
		return r
	}
	member, _ := r.TakerOf(item.Name)
	return member
}

// convertTaken fills in the changes of consumed entries, or parks them.
func convertTaken(changes []batch.Change) {
	for i := range changes {
		change := &changes[i]
		var bad *rows.BadValue
		if change.Route == route.Unmapped {
			bad = errUnmapped
		} else {
			bad = change.Convert(change.Item, nil) // nil: the key's name hasn't been parsed yet
		}
		if bad != nil {
			retry.Apply(change, retry.ValueInvalid, retry.Facts{Bad: bad})
		}
	}
}

var errUnmapped = &rows.BadValue{Reason: "no take mapping matches this key"}
