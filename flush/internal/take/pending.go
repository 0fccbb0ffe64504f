package take

import (
	"context"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/retry"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
)

// HasStaged reports whether Redis has staged batches, whose entries may not be written yet.
func HasStaged(ctx context.Context, j *job.Job) (bool, error) {
	logs, err := readAllStagingLogs(ctx, j, nil)
	if err != nil {
		return false, err
	}
	return slices.ContainsFunc(logs, ledger.SlotLog.HasBatches), nil
}

// HasEntries reports whether a job has consumed entries that are still staged or in lockkeeper_parked.
func HasEntries(ctx context.Context, j *job.Job, control ledger.Control) (bool, error) {
	if !control.HasTaken() {
		return false, nil
	}

	// The consumer publishes the entries of lockkeeper_parked in Redis, either as a count or as copies.
	count := control.EntryCount()
	hasUnlisted := count.Unlisted != 0 || len(count.Busy) > 0
	if hasUnlisted {
		return true, nil
	}
	listed, err := j.Ledger.FindParked(ctx, func(p ledger.Parked) bool { return p.Kind == ledger.TakenEntry })
	if err != nil {
		return false, err
	}
	if listed != nil {
		return true, nil
	}

	return HasStaged(ctx, j)
}

// PendingTasks returns the unfinished tasks of some mappings.
func (c *Consumer) PendingTasks(routes route.Routes) (tasks []*Task) {
	c.AcceptTasks()
	readers := routes.Readers()
	for _, task := range c.tasks {
		if slices.Contains(readers, task.Route.Reader()) {
			tasks = append(tasks, task)
		}
	}
	return tasks
}

// StoredUpTo returns the highest entry ID so far, provided that every consumed entry has reached the database, as a
// row or in lockkeeper_parked. Otherwise, it returns 0.
func (c *Consumer) StoredUpTo(ctx context.Context) (int64, error) {
	if !c.logs.isInSync || c.inFlight > 0 {
		return 0, nil
	}
	// A request that timed out may have staged entries since.
	logs, err := c.job.Ledger.ReadStagingLogs(ctx, []int{source.OwnSlot})
	if err != nil {
		return 0, err
	}
	c.logs.openChangedSlots(logs)
	if !c.logs.isInSync {
		return 0, nil
	}
	return c.lastID, nil
}

// Retries returns the queue of the entries that wait in lockkeeper_parked. The caller must not modify it.
func (c *Consumer) Retries() *retry.Queue { return c.retries }
