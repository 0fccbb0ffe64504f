package take

import (
	"context"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
)

// stagePicks moves a task's next entries into a staged batch, and adds their rows to b. On Redis Cluster, it creates
// one staged batch in each of several hash slots.
func (c *Consumer) stagePicks(ctx context.Context, b *batchBuilder, task *Task) error {
	r := task.Route
	budget := c.budgets[r]
	if budget == nil {
		budget = &source.Budget{}
		c.budgets[r] = budget
	}
	maxItems := min(source.MaxItems, b.Size-b.taken.Items)
	maxSlots := budget.Width()
	takes := task.nextTakes(c.job.Redis.SlotOf, maxItems, maxSlots)
	if len(takes) == 0 {
		return nil
	}
	for _, request := range takes {
		request.After = c.logs.newestOf(request.Slot)
		request.Written = c.logs.checkpoints[request.Slot].BatchID()
		request.Generation = b.Control.Generation()
		request.Now = b.Control.ReadAt()
		c.logs.open[request.Slot] = true
	}
	results, err := c.job.Ledger.StageBatches(ctx, takes, budget)
	if err != nil {
		return err
	}

	first := len(b.Changes)
	for i := range results {
		result := &results[i]
		if result.IsOutdated { // the staging log doesn't end with request.After, so nothing was consumed
			c.logs.markOutOfSync()
		}
		b.taken.bytes += result.Bytes
		c.addStaged(b, r, takes[i].Slot, result.ID, result.Items)
		if result.Lagging != nil {
			c.job.WarnOnce(r.Name, "a stream keeps many written entries for another consumer group; if that group is no longer used, remove it with XGROUP DESTROY",
				"key", result.Lagging.Stream, "group", result.Lagging.Group)
		}
	}
	c.startConversion(r, b.Changes[first:])
	task.advance(takes, results)
	countDown(c.tasks, results)
	return nil
}

// startConversion fills in the rows that were just added for r's Redis keys. runTasks waits for it to finish.
func (c *Consumer) startConversion(r *route.Route, added []batch.Change) {
	hasPath := slices.ContainsFunc(r.Family, func(member *route.Route) bool { return member.HasPath })
	if hasPath {
		// A path expands an entry's JSON into several table rows. That modifies the Row structs, which the next step may
		// copy when it grows the batch, so it can't run in the background.
		convertTaken(added)
	} else {
		// Convert in the background while the next request runs. That accounts for a fifth of a queue's throughput.
		c.conversions.Go(func() { convertTaken(added) })
	}
}
