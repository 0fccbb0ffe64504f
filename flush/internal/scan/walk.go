package scan

import (
	"context"
	"errors"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
)

// A walkSpec says what a walk of the active worker looks for.
type walkSpec struct {
	routes    route.Routes
	requested bool // a command is waiting, so the unmatched keys are counted even if no count is due
}

// A walkResult says how a walk has ended.
type walkResult struct {
	err       error
	took      time.Duration        // excluding the time spent in visit
	unmatched *route.UnmatchedKeys // nil if no count of unmatched keys was due
}

// errIncomplete ends a walk that may have missed keys, because hash slots moved or the server changed. A resharding can
// take hours, so the scan uses the keys that were found, and leaves the others to the next scan.
var errIncomplete = errors.New("the scan may have missed keys")

// walk goes through the keyspace once. Where it would have to start over, it ends with errIncomplete instead.
func (rn *Runner) walk(ctx context.Context, spec walkSpec, visit job.Visit) walkResult {
	var unmatched *route.UnmatchedKeys
	if spec.requested || rn.isCountDue(spec.routes) {
		unmatched = rn.newUnmatchedCounter(ctx, spec.routes)
	}
	options := job.WalkOptions{
		Restart:   func() error { return errIncomplete },
		Unmatched: unmatched,
	}

	var timeInVisit time.Duration
	timedVisit := func(routeIndex int, keys []string, progress float64) error {
		visitBegan := time.Now()
		err := visit(routeIndex, keys, progress)
		timeInVisit += time.Since(visitBegan)
		return err
	}

	began := time.Now()
	err := rn.Job.WalkKeysWith(ctx, spec.routes, options, timedVisit)
	return walkResult{
		err:       err,
		took:      time.Since(began) - timeInVisit,
		unmatched: unmatched,
	}
}
