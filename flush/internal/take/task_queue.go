package take

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
)

// Submit adds a task.
func (c *Consumer) Submit(task *Task) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.inbox = append(c.inbox, task)
}

// AcceptTasks is called before the hash control is read, so that a task comes after all earlier requests of operators.
func (c *Consumer) AcceptTasks() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.tasks, c.inbox = append(c.tasks, c.inbox...), nil
	c.tasks = slices.DeleteFunc(c.tasks, func(task *Task) bool { return task.isWithdrawn.Load() })
}

// maxTasks limits the tasks for marked keys. Further keys keep their marks.
const maxTasks = 16

// submitMarked makes tasks of marked keys. The batch removes their marks, because a new term begins with a scan.
func (c *Consumer) submitMarked(b *batchBuilder) {
	for _, r := range c.job.Routes {
		keys := b.MarksToTake[r]
		if len(keys) == 0 {
			continue
		}
		tasks := len(slices.DeleteFunc(slices.Clone(c.tasks), func(task *Task) bool { return task.Route != r }))
		switch {
		case tasks < maxTasks:
			c.Submit(NewTask(r, batch.KeyNames(keys)))
		case c.isInSync && !c.isPaused(r) && !c.isHeldUp(r):
			b.Postpone(keys)
			delete(b.MarksToTake, r)
		default: // the marks wait apart, so that they do not hold up those of other mappings
			for _, key := range keys {
				b.DeferMark(c.job.Keys.Waiting, key.Mark)
			}
			delete(b.MarksToTake, r)
		}
		for _, key := range keys {
			delete(c.reported, key.Key)
		}
		b.HasWork = true
	}
}

// maxTakeSteps is how many rounds of requests fill one batch.
const maxTakeSteps = 32

// runTasks takes items until the batch is full.
func (c *Consumer) runTasks(ctx context.Context, b *batchBuilder) error {
	defer c.conversions.Wait()
	for steps := 0; steps < maxTakeSteps && c.isInSync && b.Items < b.Size && b.bytes < batch.MaxBytes/4; steps++ {
		task := c.nextTask()
		if task == nil {
			break
		}
		b.HasWork = true
		switch err := c.stepTask(ctx, b, task); {
		case source.IsRefusal(err): // other mappings go on
			c.markOutOfSync()
			c.pauseMapping(b, task.Route, fmt.Errorf("%w; take needs the commands %s", err, listCommands(task.Route.Mapper)))
		case err != nil:
			return err
		}
		if task.isDone() && c.isInSync && !c.isPaused(task.Route) {
			c.finishTask(b, task)
		}
	}
	return nil
}

// nextTask returns the task whose turn it is, or nil. One that a command waits for gets the turns of its mapping's other tasks.
func (c *Consumer) nextTask() *Task {
	i := slices.IndexFunc(c.tasks, func(task *Task) bool { return !task.isInBatch && !c.isPaused(task.Route) && !c.isHeldUp(task.Route) })
	if i < 0 {
		return nil
	}
	task := c.tasks[i]
	c.tasks = append(slices.Delete(c.tasks, i, i+1), task)
	awaited := slices.IndexFunc(c.tasks, func(other *Task) bool { return other.IsAwaited && !other.isInBatch && other.Route == task.Route })
	if awaited < 0 || task.IsAwaited {
		return task
	}
	return c.tasks[awaited]
}

// finishTask lets the batch end a task, and unpark the keys that could be taken this time.
func (c *Consumer) finishTask(b *batchBuilder, task *Task) {
	task.isInBatch = true
	b.finished = append(b.finished, task)
	for _, key := range slices.Sorted(maps.Keys(c.reported)) {
		if task.hasTaken(key) {
			b.Mended = append(b.Mended, key)
			delete(c.reported, key)
		}
	}
}

func (c *Consumer) stepTask(ctx context.Context, b *batchBuilder, task *Task) error {
	if isReady, err := c.isReady(ctx, b, task.Route); !isReady {
		return err
	}
	if task.ChecksStagingLogs {
		err := c.compareAllStagingLogs(ctx)
		task.ChecksStagingLogs = err != nil // after an error, the next step tries again
		c.markOutOfSync()                   // the next batch also looks at the database
		return err
	}
	if !c.admitTask(ctx, task) {
		return nil
	}
	task.groupBySlot(c.job.Redis.SlotOf)
	if len(task.picks) == 0 && len(task.unread.Keys) > 0 {
		task.unread.Pages.MaxItems = b.Size
		pages, err := task.unread.NextPages(ctx, c.job.Redis)
		if err != nil {
			return err
		}
		task.pickNames(pages)
	}
	err := c.takePicks(ctx, b, task)
	for _, p := range task.misfits {
		if !c.reported[p.Mark.Key] && len(c.reported) < maxReportedKeys {
			c.reported[p.Mark.Key], b.Reports = true, append(b.Reports, p)
		}
	}
	// Record that the mapping's patterns have matched something, so that empty keys are not taken for a wrong pattern later.
	if r := task.Route; err == nil && task.Found+task.Idle > 0 && !b.Control.HasFit(r.Name, r.Patterns) {
		_ = c.job.Ledger.RecordFit(ctx, r.Name, r.Patterns) // after an error, the next step tries again
	}
	return err
}

// maxReportedKeys is how many keys that can't be taken a term parks.
const maxReportedKeys = 1000
