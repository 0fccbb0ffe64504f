package take

import (
	"context"
	"fmt"

	"github.com/lockkeeper/lockkeeper/flush/internal/source"
)

// maxTakeSteps limits the rounds of requests that fill one batch.
const maxTakeSteps = 32

// runTasks consumes entries until the batch is full.
func (c *Consumer) runTasks(ctx context.Context, b *batchBuilder) error {
	defer c.conversions.Wait()
	for range maxTakeSteps {
		if !c.logs.isInSync || b.isFull() {
			break
		}
		task := c.nextTask()
		if task == nil {
			break
		}
		b.taken.HasWork = true
		err := c.stepTask(ctx, b, task)
		if source.IsRefusal(err) { // retrying won't fix a reply such as NOPERM, but other mappings may still work
			c.logs.markOutOfSync()
			c.pauseMapping(b, task.Route, fmt.Errorf("%w; take needs the commands %s", err, listCommands(task.Route.Mapper)))
			return nil
		}
		if err != nil {
			return err
		}
		if task.isDone() && c.logs.isInSync && !c.isPaused(task.Route) {
			c.finishTask(b, task)
		}
	}
	return nil
}

// stepTask advances a task by one round of requests.
func (c *Consumer) stepTask(ctx context.Context, b *batchBuilder, task *Task) error {
	r := task.Route
	ready, err := c.ensureReady(ctx, b, r)
	if err != nil {
		return err
	}
	if !ready {
		return nil
	}
	if task.ChecksStagingLogs {
		c.logs.markOutOfSync() // so that the next batch reloads the checkpoints too
		if err := c.openAllChangedSlots(ctx); err != nil {
			return err
		}
		task.ChecksStagingLogs = false
		return nil
	}
	if !c.admitTask(ctx, task) { // the mapping is new or edited, and the worker must review it first
		return nil
	}

	if err := c.preparePicks(ctx, task, b.Size); err != nil {
		return err
	}
	defer c.reportBadKeys(b, task)
	if err := c.stagePicks(ctx, b, task); err != nil {
		return err
	}

	// Record that the patterns have matched, so that finding no keys later isn't mistaken for a wrong pattern.
	hasMatched := task.Found > 0 || task.Idle > 0 // an idle key matches but has nothing to consume, like a counter at 0
	if hasMatched && !b.Control.HasMatched(r.Name, r.Patterns) {
		_ = c.job.Ledger.RecordMatch(ctx, r.Name, r.Patterns) // on failure, the next step tries again
	}
	return nil
}

// preparePicks sorts a task's keys by hash slot. Picks are the keys and names that are ready to be consumed. If none
// are left, it lists more fields or members.
func (c *Consumer) preparePicks(ctx context.Context, task *Task, maxItems int) error {
	task.groupBySlot(c.job.Redis.SlotOf)
	if len(task.picks) == 0 && len(task.unread.Keys) > 0 {
		task.unread.Pages.MaxItems = maxItems
		pages, err := task.unread.NextPages(ctx, c.job.Redis)
		if err != nil {
			return err
		}
		task.pickNames(pages)
	}
	return nil
}

// finishTask records that the batch has a task's last entries, so that Ack completes the task. If the task has
// consumed Redis keys that were parked earlier, the batch also unparks them.
func (c *Consumer) finishTask(b *batchBuilder, task *Task) {
	task.isInBatch = true
	b.taken.finished = append(b.taken.finished, task)
	c.resolveReports(b, task)
}
