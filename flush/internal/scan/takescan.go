package scan

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/take"
)

// A takeScan is the scan of a mapping with Take by the active process. It passes the keys that it finds to the consumer,
// and ends when their items are written or parked. It needs no marks, so it also empties a Redis that is full.
type takeScan struct {
	tableScan
	term    *Term
	tasks   []*take.Task // that have not ended
	began   time.Time
	shownAt time.Time
	found   int // items that were taken, and keys that could not be
	idle    int // counters at 0, and streams without a new entry

	isRequested bool  // an operator waits for the scan
	lastRequest int64 // Term.lastRequest at its beginning
}

// errSuperseded ends a slow take scan when an operator asks for a new one. If the new scan had to wait for the slow one,
// it would also cover all entries that have come meanwhile.
var errSuperseded = errors.New("an operator has asked for a new scan")

// These limits say how far take scans get ahead of the consumer: enough for the batch that is acknowledged, the one that is
// written, and the one that is filled.
const (
	maxTasksAhead = 3      // of one scan
	maxKeysAhead  = 15_000 // of all scans, although each may have one task
)

// scanToTake makes a take scan. One that an operator waits for also covers parked entries to retry, and all staged batches.
func (t *Term) scanToTake(ctx context.Context, r *route.Route, isRequested bool, finder *keyFinder) tableScan {
	j := t.Job
	w := &takeScan{tableScan: tableScan{Finder: t.Finder, route: r, result: Result{Table: r.Name}}, term: t, began: time.Now(), shownAt: time.Now()}
	w.isRequested, w.lastRequest = isRequested, t.lastRequest.Load()
	err := finder.visitKeys(ctx, func(_ int, keys []string, _ float64) error {
		w.result.Keys += len(keys)
		return w.submit(ctx, take.NewTask(r, keys))
	})
	err = cmp.Or(w.acceptIncomplete(err), w.awaitTasks(ctx, 0))
	if err == nil && isRequested && !w.isIncomplete {
		task := take.NewTask(r, nil)
		task.ChecksStagingLogs = true
		err = cmp.Or(w.submit(ctx, task), w.awaitTasks(ctx, 0))
	}
	// Keys without a fitting item suggest a wrong pattern, unless the pattern has matched before and all is taken.
	hasKeysWithoutItems := w.result.Keys > 0 && w.found+w.idle == 0
	if err == nil && hasKeysWithoutItems {
		var c ledger.Control
		c, err = j.Ledger.ReadControl(ctx)
		w.result.NothingFits = err == nil && !c.HasFit(r.Name, r.Patterns)
	}
	if !errors.Is(err, errSuperseded) {
		t.Report.RecordBacklog(w.lastBacklog(ctx))
	}
	// The wait for the consumer does not count as a load on Redis, except for the share that went into idle items.
	if w.idle > 0 {
		w.waited = time.Duration(float64(w.waited) * float64(w.found) / float64(w.found+w.idle))
	}
	w.err = err
	w.finish(w.began)
	return w.tableScan
}

// submit passes a task to the consumer, and waits while the scan is too far ahead. The mappings that take keys by a
// pattern share maxKeysAhead equally.
func (w *takeScan) submit(ctx context.Context, task *take.Task) error {
	task.IsAwaited = w.isRequested
	w.tasks = append(w.tasks, task)
	w.term.Consumer.Submit(task)
	w.term.Wake()
	patterns := w.Job.Routes.Filter(func(r *route.Route) bool { return r.Take && !r.Mapper.Keys.IsFixed() })
	tasksInShare := maxKeysAhead / max(1, len(patterns)*task.Keys)
	return w.awaitTasks(ctx, min(max(1, tasksInShare), maxTasksAhead))
}

// awaitTasks waits until at most n tasks are left.
func (w *takeScan) awaitTasks(ctx context.Context, n int) error {
	defer func(began time.Time) { w.waited += time.Since(began) }(time.Now())
	for len(w.tasks) > n {
		w.showBacklog(ctx)
		task := w.tasks[0]
		select {
		case <-task.Done:
			w.tasks, w.found = w.tasks[1:], w.found+task.Found
			w.idle += task.Idle
			w.result.Ignored, w.result.WhyIgnored = w.result.Ignored+task.Ignored, cmp.Or(w.result.WhyIgnored, task.WhyIgnored)
		case <-time.After(job.ControlInterval):
			if !w.isRequested && w.term.lastRequest.Load() != w.lastRequest {
				w.Job.Log.Info("scan begins again, because a command waits for the present entries", "table", w.route.Name)
				w.withdrawTasks()
				return errSuperseded
			}
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return nil
}

func (w *takeScan) withdrawTasks() {
	for _, task := range w.tasks {
		task.Withdraw()
	}
	w.tasks = nil
}

// showBacklog reports what a long take scan has left to do.
func (w *takeScan) showBacklog(ctx context.Context) {
	if time.Since(w.shownAt) < job.ControlInterval {
		return
	}
	w.shownAt = time.Now()
	report, name := w.term.Report, w.route.Name
	keys := 0
	for _, task := range w.tasks {
		keys += task.Keys
	}
	backlog := Backlog{Table: name, Entries: max(keys, w.countEntries(ctx)), Oldest: max(time.Since(w.began), report.BacklogOf(name).Oldest)}
	report.RecordBacklog(backlog)
}

// lastBacklog returns what a take scan leaves to the next one. A key that has filled up again during a long take scan is
// still behind: otherwise a queue that grows would look well whenever a take scan begins.
func (w *takeScan) lastBacklog(ctx context.Context) Backlog {
	if time.Since(w.began) >= job.ControlInterval {
		left := w.countEntries(ctx) - w.result.Ignored
		hasFilledUp := 2*left > max(w.found, w.Job.Batch) // more than half of what the scan took, and of a batch
		if hasFilledUp {
			return Backlog{Table: w.route.Name, Entries: left, Oldest: time.Since(w.began)}
		}
	}
	return Backlog{Table: w.route.Name}
}

// countEntries returns the number of entries in a fixed key that loses them when they are taken, and 0 for other mappings.
func (w *takeScan) countEntries(ctx context.Context) int {
	r := w.route
	if !r.Mapper.Keys.IsFixed() || !r.IsPaged || r.StaysWhenTaken() {
		return 0
	}
	page, _ := w.Job.Redis.ReadSize(ctx, r.Mapper.Type, r.Mapper.Keys.Key(nil)) // the passes report trouble with Redis
	return page.Size
}
