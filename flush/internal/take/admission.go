package take

import (
	"context"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
)

// An Inspector may look at entries before a new or edited mapping writes them: at those that some keys have, or at taken ones.
type Inspector func(ctx context.Context, r *route.Route, keys []string, taken []batch.Row) Verdict

// A Verdict is the answer of an Inspector.
type Verdict int

// The verdicts, the mildest first.
const (
	GoOn Verdict = iota
	Skip         // the keys have nothing to take
	Wait         // a check has to come first, which may pause the mapping
)

// admitTask reports whether the items of a task may be taken now.
func (c *Consumer) admitTask(ctx context.Context, task *Task) bool {
	if task.isAdmitted {
		return true
	}
	verdict := GoOn
	for _, r := range task.Route.Family {
		verdict = max(verdict, c.inspect(ctx, r, task.keys, nil))
	}
	if verdict == Skip {
		task.picks, task.unread.Keys = nil, nil
		task.Idle++
	}
	task.isAdmitted = verdict == GoOn
	return task.isAdmitted
}

// admitTaken is admitTask for items that were taken earlier. Those that have to wait are parked until their mapping goes on.
func (c *Consumer) admitTaken(ctx context.Context, list []batch.Row) {
	for _, r := range c.job.Routes {
		due := slices.DeleteFunc(slices.Clone(list), func(row batch.Row) bool { return row.Route != r || !row.IsForTable() })
		if len(due) > 0 && c.inspect(ctx, r, nil, due) == Wait {
			for i := range due {
				due[i].AwaitMapping()
			}
		}
	}
}
