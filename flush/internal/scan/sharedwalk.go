package scan

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
)

// These limit the keys that walks have found ahead of their scans.
const (
	// maxQueuedBytes is for all riders of a term. Beyond it, each has only its share.
	maxQueuedBytes = 4 << 20

	// The share of a rider is sharedBytes divided by the number of scanned patterns, but at least minShareBytes.
	sharedBytes   = 2 << 20
	minShareBytes = 128 << 10
)

// A sharedWalk goes through all keys once, and queues them for several scans, its riders. It waits for a rider only if
// that is its last one. Otherwise it leaves a rider behind whose queue is full, and that one begins again on a walk of
// its own. So a mapping that is paused, slow or far behind holds up no other.
type sharedWalk struct {
	term        *Term
	shareBytes  int
	routes      route.Routes // of all riders
	riderOf     []*rider     // for each of the routes
	isRequested bool         // an operator waits for one of the scans

	mu        sync.Mutex // also guards the queues and ends of the riders
	changed   sync.Cond
	aboard    []*rider
	isAwaited bool               // a rider has asked for keys
	stop      context.CancelFunc // nil until the walk runs
	waited    time.Duration      // for the last rider
}

// A delivery is some keys of a mapping, or without a mapping the news that all keys come again.
type delivery struct {
	route *route.Route
	keys  []string
	bytes int
}

// An outcome says how a walk has ended for a rider.
type outcome struct {
	err       error
	took      time.Duration        // without the waits for the rider
	bytes     int                  // of the rider's keys
	unmatched *route.UnmatchedKeys // nil if the walk has not counted
}

var errLeftBehind = errors.New("the walk has gone on without this scan")

func newSharedWalk(t *Term) *sharedWalk {
	patterns := t.Job.Routes.Scanned().Filter(func(r *route.Route) bool { return !r.Mapper.Keys.IsFixed() })
	w := &sharedWalk{term: t, shareBytes: max(minShareBytes, sharedBytes/max(1, len(patterns)))}
	w.changed.L = &w.mu
	return w
}

// addRider is called before run. The walk does not end until the rider has got all keys into its queue, or has left.
func (w *sharedWalk) addRider(routes route.Routes, isRequested bool) *rider {
	r := &rider{walk: w, routes: routes, isRequested: isRequested}
	w.aboard = append(w.aboard, r)
	w.routes = append(w.routes, routes...)
	w.riderOf = append(w.riderOf, slices.Repeat([]*rider{r}, len(routes))...)
	w.isRequested = w.isRequested || isRequested
	return r
}

// run makes the walk, as soon as a rider asks for keys.
func (w *sharedWalk) run(ctx context.Context) {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	if !w.awaitDemand(stop) {
		return
	}
	unmatched := w.term.prepareCount(ctx, w.routes, w.isRequested)
	began := time.Now()
	err := w.term.Job.WalkKeysWith(ctx, w.routes, job.WalkOptions{Restart: w.announceRestart, Unmatched: unmatched}, func(i int, keys []string, _ float64) error {
		w.deliver(w.riderOf[i], delivery{route: w.routes[i], keys: keys, bytes: rows.TextSize(keys...)})
		return context.Cause(ctx)
	})
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, r := range w.aboard {
		r.end = &outcome{err: err, took: time.Since(began) - w.waited, unmatched: unmatched}
	}
	w.aboard = nil
	w.changed.Broadcast()
}

// awaitDemand returns false if all riders have left without asking for keys.
func (w *sharedWalk) awaitDemand(stop context.CancelFunc) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.stop = stop
	for !w.isAwaited && len(w.aboard) > 0 {
		w.changed.Wait()
	}
	return len(w.aboard) > 0
}

// deliver adds keys to the queue of a rider.
func (w *sharedWalk) deliver(r *rider, d delivery) {
	w.mu.Lock()
	defer w.mu.Unlock()
	began := time.Now()
	for r.end == nil && len(w.aboard) == 1 && r.queuedBytes > w.shareBytes {
		w.changed.Wait()
	}
	w.waited += time.Since(began)
	switch {
	case r.end != nil:
	case r.queuedBytes > w.shareBytes && w.term.queuedBytes.Load() > maxQueuedBytes:
		w.dropLocked(r, errLeftBehind)
	default:
		r.queue = append(r.queue, d)
		w.countQueuedLocked(r, d.bytes)
	}
}

// announceRestart tells the riders that all keys come again.
func (w *sharedWalk) announceRestart() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, r := range w.aboard {
		if len(r.queue) == 0 || r.queue[len(r.queue)-1].route != nil {
			r.queue = append(r.queue, delivery{})
		}
	}
	w.changed.Broadcast()
	return nil
}

// fetch waits for the next delivery to a rider. After the last one, it returns how the walk has ended.
func (w *sharedWalk) fetch(r *rider) (delivery, *outcome) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.isAwaited {
		w.isAwaited = true
		w.changed.Broadcast()
	}
	for len(r.queue) == 0 && r.end == nil {
		w.changed.Wait()
	}
	if len(r.queue) == 0 {
		return delivery{}, r.end
	}
	d := r.queue[0]
	r.queue = slices.Delete(r.queue, 0, 1)
	w.countQueuedLocked(r, -d.bytes)
	return d, nil
}

// drop ends the walk for a rider, and frees its queue. The walk stops with its last rider.
func (w *sharedWalk) drop(r *rider, cause error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.dropLocked(r, cause)
}

func (w *sharedWalk) dropLocked(r *rider, cause error) {
	r.end = &outcome{err: cause}
	r.queue = nil
	w.countQueuedLocked(r, -r.queuedBytes)
	w.aboard = slices.DeleteFunc(w.aboard, func(other *rider) bool { return other == r })
	if len(w.aboard) == 0 && w.stop != nil {
		w.stop()
	}
}

func (w *sharedWalk) countQueuedLocked(r *rider, bytes int) {
	r.queuedBytes += bytes
	w.term.queuedBytes.Add(int64(bytes))
	w.changed.Broadcast()
}
