package take

import (
	"context"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
)

// stagePicks moves a task's next entries into a staged batch, and adds their changes to b. On Redis Cluster,
// it creates one staged batch in each of several hash slots.
func (c *Consumer) stagePicks(ctx context.Context, b *batchBuilder, task *Task) error {
	budget := c.budgetOf(task.Route)
	maxItems := min(source.MaxItems, b.Size-b.taken.Items)
	maxSlots := budget.Width()
	requests := task.nextRequests(c.job.Redis.SlotOf, maxItems, maxSlots)
	if len(requests) == 0 {
		return nil
	}

	for _, request := range requests {
		c.linkToStagingLog(request, b.Control)
		c.logs.open[request.Slot] = true
	}
	results, err := c.job.Ledger.StageBatches(ctx, requests, budget)
	if err != nil {
		return err
	}

	firstAdded := len(b.Changes)
	for i := range results {
		c.addResult(b, task.Route, requests[i].Slot, &results[i])
	}
	added := b.Changes[firstAdded:]
	for _, other := range c.tasks {
		// Counts are wrong if the application trims a list, so only mappings that never drop entries rely on them.
		if other.Route == task.Route && other.Route.IsCustom() && other.isCountingDown() {
			other.dateBacklog(added)
		}
	}

	// Convert in the background while the next request runs. That accounts for a fifth of a queue's throughput.
	c.conversions.Go(func() { convertTaken(added) })

	if !task.isCountingDown() {
		task.beganAt = b.Control.ReadAt()
	}
	task.advance(requests, results)
	countDown(c.tasks, results)
	return nil
}

// budgetOf returns the budget that limits the bytes in a mapping's replies, and creates it on first use.
func (c *Consumer) budgetOf(r *route.Route) *source.Budget {
	budget := c.budgets[r]
	if budget == nil {
		budget = &source.Budget{}
		c.budgets[r] = budget
	}
	return budget
}

// linkToStagingLog tells a request which staged batch the new one must follow, and what to build its ID from.
func (c *Consumer) linkToStagingLog(request *ledger.Take, control ledger.Control) {
	request.After = c.logs.newestOf(request.Slot)
	request.Written = c.logs.checkpoints[request.Slot].BatchID()
	request.Generation = control.Generation()
	request.Now = control.ReadAt()
}

// addResult adds the entries that one request has staged to b.
func (c *Consumer) addResult(b *batchBuilder, r *route.Route, slot int, result *ledger.TakeResult) {
	if result.IsOutdated {
		// The staging log doesn't end with the batch that the consumer expected, so nothing was consumed.
		c.logs.markOutOfSync()
	}

	b.taken.bytes += result.Bytes
	staged := ledger.StagedRef{Slot: slot, ID: result.ID}
	sameRoute := func(string) *route.Route { return r }
	c.addStaged(b, staged, result.Items, sameRoute)

	if result.Lagging != nil {
		c.job.WarnOnce(r.Name, "a stream keeps many written entries for another consumer group; "+
			"if that group is no longer used, remove it with XGROUP DESTROY",
			"key", result.Lagging.Stream, "group", result.Lagging.Group)
	}
}
