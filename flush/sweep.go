package flush

import (
	"cmp"
	"context"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
)

// A sweep is the scan of a mapping with Take by the active process. It passes the keys that it finds to the taker,
// and ends when their items are written or parked. It needs no marks, so it also empties a Redis that is full.
type sweep struct {
	tableScan
	session *Session
	tasks   []*takeTask // that have not ended
	began   time.Time
	shownAt time.Time
	found   int // see takeTask
}

// maxSweepTasks is how far a sweep gets ahead of the taker.
const maxSweepTasks = 16

// sweepRoute makes a sweep. One that an operator waits for also covers parked entries to retry, and all parcels.
func (s *Session) sweepRoute(ctx context.Context, r *route, isRequested bool) tableScan {
	e := s.engine
	w := &sweep{tableScan: tableScan{engine: e, route: r, result: ScanResult{Table: r.name}}, session: s, began: time.Now(), shownAt: time.Now()}
	err := e.walkKeys(ctx, routes{r}, func(_ int, keys []string, _ float64) error {
		w.result.Keys += len(keys)
		return w.submit(ctx, newTakeTask(r, keys))
	})
	if err = cmp.Or(err, w.awaitTasks(ctx, 0)); err == nil && isRequested {
		task := newTakeTask(r, nil)
		task.checksChains = true
		err = cmp.Or(w.submit(ctx, task), w.awaitTasks(ctx, 0))
	}
	if err == nil && w.result.Keys > 0 && w.found == 0 {
		var c ledger.Control
		c, err = e.ledger.ReadControl(ctx)
		w.result.NothingFits = err == nil && !c.HasFit(r.name, r.patterns())
	}
	e.self.recordBacklog(w.lastBacklog(ctx))
	w.err = err
	w.finish(w.began)
	return w.tableScan
}

func (w *sweep) submit(ctx context.Context, task *takeTask) error {
	w.tasks = append(w.tasks, task)
	w.session.taker.submit(task)
	w.session.wakeUp()
	return w.awaitTasks(ctx, maxSweepTasks)
}

// awaitTasks waits until at most n tasks are left.
func (w *sweep) awaitTasks(ctx context.Context, n int) error {
	defer func(began time.Time) { w.waited += time.Since(began) }(time.Now())
	for len(w.tasks) > n {
		w.showBacklog(ctx)
		task := w.tasks[0]
		select {
		case <-task.done:
			w.tasks, w.found = w.tasks[1:], w.found+task.found
			w.result.Ignored, w.result.WhyIgnored = w.result.Ignored+task.ignored, cmp.Or(w.result.WhyIgnored, task.whyIgnored)
		case <-time.After(controlInterval):
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return nil
}

// showBacklog reports what a long sweep has left to do.
func (w *sweep) showBacklog(ctx context.Context) {
	if time.Since(w.shownAt) < controlInterval {
		return
	}
	w.shownAt = time.Now()
	self, name := w.engine.self, w.route.name
	keys := 0
	for _, task := range w.tasks {
		keys += task.keys
	}
	backlog := Backlog{Table: name, Entries: max(keys, w.countEntries(ctx)), Oldest: max(time.Since(w.began), self.backlogOf(name).Oldest)}
	self.recordBacklog(backlog)
}

// lastBacklog returns what a sweep leaves to the next one. A key that has filled up again during a long sweep is
// still behind: otherwise a queue that grows would look well whenever a sweep begins.
func (w *sweep) lastBacklog(ctx context.Context) Backlog {
	if time.Since(w.began) >= controlInterval {
		if left := w.countEntries(ctx) - w.result.Ignored; 2*left > max(w.found, w.engine.cfg.Batch) {
			return Backlog{Table: w.route.name, Entries: left, Oldest: time.Since(w.began)}
		}
	}
	return Backlog{Table: w.route.name}
}

// countEntries returns the number of entries in a fixed key, and 0 for other mappings.
func (w *sweep) countEntries(ctx context.Context) int {
	r := w.route
	if !r.mapper.Pattern.IsFixed() || !r.items.IsEach {
		return 0
	}
	page, _ := w.engine.redis.ReadSize(ctx, r.mapper.Type, r.mapper.Pattern.Key(nil)) // the passes report trouble with Redis
	return page.Size
}
