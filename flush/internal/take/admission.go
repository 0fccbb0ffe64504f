package take

import (
	"context"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/retry"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
)

// An Inspector examines entries before a new or edited mapping writes them. If it doesn't admit them, the
// worker reviews the mapping before the next batch, and may pause it.
type Inspector interface {
	// HasQuestion reports whether the inspector wants to see the entries of a mapping.
	HasQuestion(r *route.Route) bool

	// AdmitsKeys examines the first entries of the Redis keys, and reports whether they may be consumed.
	AdmitsKeys(ctx context.Context, r *route.Route, keys []string) bool

	// AdmitsTaken reports whether entries that are already consumed may be written.
	AdmitsTaken(r *route.Route, taken []batch.Change) bool
}

// admitTask asks the inspector whether a task's entries may be consumed. An admitted task stays admitted.
func (c *Consumer) admitTask(ctx context.Context, task *Task) bool {
	if task.isAdmitted {
		return true
	}
	for _, r := range task.Route.Family {
		if c.inspector.HasQuestion(r) && !c.inspector.AdmitsKeys(ctx, r, task.keys) {
			return false
		}
	}
	task.isAdmitted = true
	return true
}

// parkIfMappingLosesValues shows consumed entries to the inspector, because admitTask only samples the Redis keys
// at one point in time. Entries that it rejects are parked until their mapping resumes.
func (c *Consumer) parkIfMappingLosesValues(changes []batch.Change) {
	for _, r := range c.job.Routes.Filter(c.inspector.HasQuestion) {
		pending := changesToWrite(r, changes)
		if len(pending) == 0 || c.inspector.AdmitsTaken(r, pending) {
			continue
		}

		for i := range changes {
			if changes[i].Route == r {
				retry.Apply(&changes[i], retry.MappingPaused, retry.Facts{})
			}
		}
	}
}

// changesToWrite returns the changes of a mapping that aren't already being parked or dropped.
func changesToWrite(r *route.Route, changes []batch.Change) []batch.Change {
	var pending []batch.Change
	for _, change := range changes {
		if change.Route == r && change.IsForTable() {
			pending = append(pending, change)
		}
	}
	return pending
}
