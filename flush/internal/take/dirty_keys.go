package take

import (
	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
)

// maxTasks limits the tasks that a mapping's dirty keys can create. Further keys stay dirty.
const maxTasks = 16

// submitMarked turns the batch's dirty keys into tasks. The batch may clear their marks before the tasks have run: if
// the worker crashes, the next one finds the keys with its initial scan.
func (c *Consumer) submitMarked(b *batchBuilder) {
	for _, r := range c.job.Routes {
		keys := b.MarksToTake[r]
		if len(keys) == 0 {
			continue
		}
		switch {
		case c.countTasks(r) < maxTasks:
			c.Submit(NewTask(r, batch.KeyNames(keys)))
		case c.isConsuming(r): // the queue is full but moving, so try again in the next batch
			b.Postpone(keys)
			delete(b.MarksToTake, r)
		default: // the tasks are stalled, so set the marks aside where they don't block other mappings
			for _, key := range keys {
				b.DeferMark(c.job.Keys.Waiting, key.Mark)
			}
			delete(b.MarksToTake, r)
		}
		for _, key := range keys {
			// Forget any earlier report, so that the key is reported again if it still can't be consumed.
			delete(c.reported, key.Key)
		}
		b.taken.HasWork = true
	}
}

func (c *Consumer) countTasks(r *route.Route) int {
	count := 0
	for _, task := range c.tasks {
		if task.Route == r {
			count++
		}
	}
	return count
}

// isConsuming reports whether a mapping's tasks can currently make progress.
func (c *Consumer) isConsuming(r *route.Route) bool {
	return c.logs.isInSync && !c.isPaused(r) && !c.isHeldUp(r)
}
