package take

import (
	"context"
	"fmt"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
)

// Scans and dirty keys submit tasks to an inbox. Before each batch, AcceptTasks moves them to the queue. runTasks then
// gives each task one step in turn, so that a long list doesn't delay the other mappings.

// Submit adds a task to the inbox. It is safe for concurrent use.
func (c *Consumer) Submit(task *Task) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.inbox = append(c.inbox, task)
}

// AcceptTasks moves submitted tasks to the queue. Call it before reading the control hash, so that a task runs after
// all operator requests that preceded it.
func (c *Consumer) AcceptTasks() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.tasks = append(c.tasks, c.inbox...)
	c.inbox = nil
	c.tasks = slices.DeleteFunc(c.tasks, func(task *Task) bool { return task.isWithdrawn.Load() })
}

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

// isConsuming reports whether a mapping's tasks can currently make progress.
func (c *Consumer) isConsuming(r *route.Route) bool {
	return c.logs.isInSync && !c.isPaused(r) && !c.isHeldUp(r)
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

// nextTask returns the next runnable task in round-robin order, or nil. A task that a command is waiting for also gets
// the turns of its mapping's other tasks.
func (c *Consumer) nextTask() *Task {
	i := slices.IndexFunc(c.tasks, c.isRunnable)
	if i < 0 {
		return nil
	}
	task := c.tasks[i]
	c.tasks = slices.Delete(c.tasks, i, i+1)
	c.tasks = append(c.tasks, task)
	if task.IsAwaited {
		return task
	}
	for _, other := range c.tasks {
		if other.IsAwaited && !other.isInBatch && other.Route == task.Route {
			return other
		}
	}
	return task
}

func (c *Consumer) isRunnable(task *Task) bool {
	return !task.isInBatch && !c.isPaused(task.Route) && !c.isHeldUp(task.Route)
}

// finishTask records that the batch has a task's last entries, so that Ack completes the task. If the task has
// consumed Redis keys that were parked earlier, the batch also unparks them.
func (c *Consumer) finishTask(b *batchBuilder, task *Task) {
	task.isInBatch = true
	b.taken.finished = append(b.taken.finished, task)
	c.resolveReports(b, task)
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
