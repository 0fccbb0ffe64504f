// scan scans the mappings that are due. These are either a single mapping with Take or Changed, or any number of other
// mappings (see newScanners). requested is true if a command is waiting for the result. keys is nil if only a Changed
// set has to be read.
package scan

import (
	"context"
	"runtime/pprof"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/take"
)

// A Runner runs the active worker's scans for one epoch, alongside its passes.
type Runner struct {
	*Finder
	Consumer *take.Consumer // nil if the job takes nothing
	Report   Reporter
	Wake     func() // ends the pause between two passes

	mu       sync.Mutex // serializes reportAnswered
	scanners []*scanner
	counts   sync.Map // maps each *route.Route to its latest unmatchedCount

	lastRequest atomic.Int64 // the latest scan request that the dispatcher has seen
}

// A Reporter publishes the state of the scans to the job's other processes.
type Reporter interface {
	RecordScan(result Result, err error, next time.Time)
	ForgetScan(table string)
	MoveScanDue(table string, next time.Time)
	RecordScanRequest(answered int64)
	RecordBacklog(Backlog)
	BacklogOf(table string) Backlog
	RecordFollow(FollowState)
}

// Backlog is documented at flush.Backlog.
type Backlog struct {
	Table   string
	Entries int
	Oldest  time.Duration
}

// FollowState is documented at flush.FollowState.
type FollowState struct {
	Method, Gap string
	GapSince    time.Time
	Unheard     string
}

// Start starts the scans of the mappings, and the follower. The first scan of each begins at once, because
// the process that was active before may have missed one. stop waits until they have ended.
//
// The scans that begin together share one walk. Each has a goroutine of its own, so that none waits for another one.
func (t *Runner) Start(ctx context.Context) (stop func()) {
	follower := newFollower(t)
	t.scanners = newScanners(t, follower)
	ctx, cancel := context.WithCancel(ctx)
	var scans sync.WaitGroup
	if follower != nil {
		scans.Go(func() { follower.listen(ctx) })
		scans.Go(func() { follower.markReported(ctx) })
	}
	d := &dispatcher{runner: t, follower: follower, scanEnded: make(chan struct{}, 1)}
	scans.Go(func() { pprof.Do(ctx, pprof.Labels(ProfileLabel, "dispatcher"), d.run) })
	return func() {
		cancel()
		scans.Wait()
	}
}

// bufferShare returns each scan's share of maxSharedBytes.
func (t *Runner) bufferShare() int {
	patterns := t.Job.Routes.Scanned().Filter(func(r *route.Route) bool { return !r.Mapper.Keys.IsFixed() })
	return maxSharedBytes / max(1, len(patterns))
}

// needsKeys reports whether a scan walks all keys of a mapping. With Changed, the walk is only a repair: a worker may
// have stopped after clearing the marks of keys that it hadn't consumed yet.
func (t *Runner) needsKeys(r *route.Route, requested bool) bool {
	if !r.IsSearched {
		return false
	}
	if r.Changed == "" || requested {
		return true
	}
	return time.Since(t.lastCount(r).at) >= DefaultRepairScan
}

// scan scans one mapping with Take or Changed, or several others. requested says that an operator waits for it. keys is
// nil unless the scan needs keys.
func (t *Runner) scan(ctx context.Context, due route.Routes, requested bool, keys *keyFinder) Scans {
	if due[0].Changed != "" {
		listed := t.scanListed(ctx, due[0])
		if listed.err != nil {
			return Scans{listed}
		}
		if keys == nil { // no repair walk is due
			return Scans{listed}
		}
		t.Wake()
	}
	var scans Scans
	if due[0].Take {
		scans = Scans{t.scanToTake(ctx, due[0], requested, keys)}
	} else {
		const marksDeletes = true
		scans = t.scanRoutes(ctx, due, marksDeletes, func(ctx context.Context, _ func() error, visit job.Visit) error {
			return keys.visitKeys(ctx, visit)
		})
	}
	if keys.shared != nil {
		// The scan failed before the shared walk delivered its keys. That walk may still be running, so don't read its result.
		keys = &keyFinder{}
	}
	for i := range scans {
		s := &scans[i]
		s.walked = min(keys.walk.took, s.result.Took)
		s.waited = min(s.waited, s.result.Took-s.walked)
		t.addUnmatched(ctx, s, keys.walk.unmatched, requested)
	}
	return scans
}

// reportAnswered reports the last request for a scan that all scanners have answered.
func (t *Runner) reportAnswered() {
	t.mu.Lock()
	defer t.mu.Unlock()
	answered := lists.Map(t.scanners, func(s *scanner) int64 { return s.answered.Load() })
	t.Report.RecordScanRequest(slices.Min(answered))
}
