package flush

import (
	"cmp"
	"context"
	"time"
)

// A sweep is the scan of a mapping with Take by the active process. It passes the keys that it finds to the taker,
// and ends when their items are written or parked. It needs no marks, so it also empties a Redis that is full.
type sweep struct {
	tableScan
	session *Session
	tasks   []*takeTask // that have not ended
	began   time.Time
	shownAt time.Time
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
	e.self.recordBacklog(Backlog{Table: r.name})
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
			w.tasks = w.tasks[1:]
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
	r := w.route
	backlog := Backlog{Table: r.name, Oldest: time.Since(w.began)}
	for _, task := range w.tasks {
		backlog.Entries += task.keys
	}
	if p := r.mapper.Pattern; p.IsFixed() && r.items.IsEach {
		page, _ := w.engine.redis.ReadSize(ctx, r.mapper.Type, p.Key(nil)) // the passes report trouble with Redis
		backlog.Entries = max(backlog.Entries, page.Size)
	}
	w.engine.self.recordBacklog(backlog)
}
