package take

import (
	"context"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
)

// An Inspector looks at entries before a new or edited mapping writes them. If it does not admit them, a check comes before
// the next batch, and may pause the mapping.
type Inspector interface {
	// HasQuestion reports whether the inspector wants to see the entries of a mapping.
	HasQuestion(r *route.Route) bool

	// AdmitsKeys looks at the first entries of some keys.
	AdmitsKeys(ctx context.Context, r *route.Route, keys []string) bool

	// AdmitsTaken looks at entries that have left their keys.
	AdmitsTaken(r *route.Route, taken []batch.Row) bool
}

// admitTask reports whether the items of a task may be taken now.
func (c *Consumer) admitTask(ctx context.Context, task *Task) bool {
	task.isAdmitted = task.isAdmitted || !slices.ContainsFunc(task.Route.Family, func(r *route.Route) bool {
		return c.inspector.HasQuestion(r) && !c.inspector.AdmitsKeys(ctx, r, task.keys)
	})
	return task.isAdmitted
}

// admitTaken covers the items that admitTask has not seen: earlier ones, later ones, and those beyond its sample. If they have
// to wait, they are parked until their mapping goes on.
func (c *Consumer) admitTaken(list []batch.Row) {
	for _, r := range c.job.Routes.Filter(c.inspector.HasQuestion) {
		due := slices.DeleteFunc(slices.Clone(list), func(row batch.Row) bool { return row.Route != r || !row.IsForTable() })
		if len(due) > 0 && !c.inspector.AdmitsTaken(r, due) {
			for i := range due {
				due[i].AwaitMapping()
			}
		}
	}
}
