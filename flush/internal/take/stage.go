package take

import (
	"cmp"
	"context"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
)

// takePicks takes one staged batch, or on a cluster one in each of several slots.
func (c *Consumer) takePicks(ctx context.Context, b *batchBuilder, task *Task) error {
	j := c.job
	budget := cmp.Or(c.budgets[task.Route], &source.Budget{})
	c.budgets[task.Route] = budget
	takes := task.nextTakes(j.Redis.SlotOf, min(source.MaxItems, b.Size-b.Items), budget.Width())
	if len(takes) == 0 {
		return nil
	}
	for _, take := range takes {
		take.After, take.Generation, take.Now = c.newestOf(take.Slot), b.Control.Generation(), b.Control.ReadAt()
		take.Written, c.open[take.Slot] = cmp.Or(c.positions[take.Slot].StagedID, ledger.NoStagedBatch), true
	}
	results, err := j.Ledger.StageBatches(ctx, takes, budget)
	if err != nil {
		return err
	}
	first := len(b.Rows)
	for i := range results {
		taken := &results[i]
		if taken.IsOutdated {
			c.markOutOfSync()
		}
		b.bytes += taken.Bytes
		c.addStaged(b, task.Route, takes[i].Slot, taken.ID, taken.Items)
		if taken.Lagging != nil {
			j.WarnOnce(task.Route.Name, "a stream keeps many written entries for another consumer group; if that group is no longer used, remove it with XGROUP DESTROY",
				"key", taken.Lagging.Stream, "group", taken.Lagging.Group)
		}
	}
	added := b.Rows[first:]
	if slices.ContainsFunc(task.Route.Family, func(r *route.Route) bool { return r.HasPath }) {
		convertTaken(added)
	} else {
		c.conversions.Go(func() { convertTaken(added) }) // beside the next take, which is worth a fifth of a queue's rate
	}
	task.advance(takes, results)
	countDown(c.tasks, results)
	return nil
}

// addStaged adds empty rows for the last items of a staged batch, and returns them. r is nil if their mapping is not known.
func (c *Consumer) addStaged(b *batchBuilder, r *route.Route, slot int, id ledger.StagedID, items []rows.Item) []batch.Row {
	if len(items) == 0 {
		return nil
	}
	taken, from := make([]batch.Taken, len(items)), c.positions[slot]
	b.Rows = slices.Grow(b.Rows, len(items))
	for i := range items {
		c.lastID++
		taken[i] = batch.Taken{ID: c.lastID, Slot: slot, From: from, To: batch.StagingOffset{StagedID: id, Left: len(items) - 1 - i}}
		from = taken[i].To
		c.addTaken(b, r, &items[i], &taken[i])
	}
	c.positions[slot], c.newest[slot], b.stagedBatches[slot] = from, id, id
	return b.Rows[len(b.Rows)-len(items):]
}

// addTaken adds an empty row for a taken item.
func (c *Consumer) addTaken(b *batchBuilder, r *route.Route, it *rows.Item, taken *batch.Taken) {
	if r == nil {
		r, _ = c.job.Routes.Match(it.Key)
	}
	row := batch.Row{Route: route.Unmapped, Mark: ledger.Mark{Key: it.Key}, Item: it}
	if r != nil && r.Take {
		if len(r.Family) > 1 {
			r, _ = r.TakerOf(it.Name)
		}
		row = b.EmptyRow(r, row.Mark, it)
	}
	row.Taken = taken
	b.Rows = append(b.Rows, row)
	b.Items++
}

// convertTaken gives the rows of taken items their values, or a reason to park them. Without Route.HasPath, it changes
// only what the rows point to, so they can be copied meanwhile.
func convertTaken(list []batch.Row) {
	for i := range list {
		row, bad := &list[i], errUnmapped
		if row.Route != route.Unmapped {
			bad = row.Convert(row.Item, nil)
		}
		if bad != nil && row.IsForTable() {
			row.Refuse(bad)
		}
	}
}

var errUnmapped = &rows.BadValue{Reason: "no mapping with take fits this key"}
