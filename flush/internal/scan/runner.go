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

// A Backlog estimates what a take mapping still has to consume.
type Backlog struct {
	Table   string        // the mapping's name
	Entries int           // the size of a fixed key; for a pattern, a lower bound on the number of keys
	Oldest  time.Duration // time since the worker first saw them
}

// A FollowState is the status of change capture.
type FollowState struct {
	Method   string    // how Redis reports changes, or FollowsByScan
	Gap      string    // the cause of the open gap, if any
	GapSince time.Time // when that gap opened
	Unheard  string    // a warning about changes that this method doesn't report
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

// bufferShare returns each scan's share of maxSharedBytes, the memory for buffered key names. A mapping with a fixed
// key needs no walk, so it gets no share.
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
	if !r.HasChangedSet() || requested {
		return true
	}
	// Complete walks refresh the count of unmatched keys, so its age serves as the time since the last walk.
	return time.Since(t.lastCount(r).at) >= DefaultRepairScan
}

// scan scans the mappings that are due. These are either a single mapping with Take or a Changed set, or any number of
// other mappings (see newScanners). requested is true if a command is waiting for the result. keys is nil if only a
// Changed set has to be read.
func (t *Runner) scan(ctx context.Context, due route.Routes, requested bool, keys *keyFinder) Scans {
	if due[0].HasChangedSet() {
		listed := t.scanListed(ctx, due[0])
		if listed.err != nil {
			return Scans{listed}
		}
		if keys == nil { // no repair walk is due
			return Scans{listed}
		}
		t.Wake() // flush the listed keys without waiting for the walk
	}
	return t.scanKeyspace(ctx, due, requested, keys)
}

// scanKeyspace scans the keys that a walk finds, and adds the walk's statistics to each result.
func (t *Runner) scanKeyspace(ctx context.Context, due route.Routes, requested bool, keys *keyFinder) Scans {
	var scans Scans
	if due[0].Take {
		scans = Scans{t.scanToTake(ctx, due[0], requested, keys)}
	} else {
		const marksDeletes = true
		scans = t.scanRoutes(ctx, due, marksDeletes, func(ctx context.Context, _ func() error, visit job.Visit) error {
			return keys.visitKeys(ctx, visit)
		})
	}
	// If the scan failed before a shared walk delivered its keys, that walk may still be writing its result.
	var walk walkResult
	if !keys.awaitsSharedWalk() {
		walk = keys.walk
	}
	for i := range scans {
		s := &scans[i]
		// walked and waited are parts of Took, and must not exceed it. A shared walk can begin before this scan does.
		s.walked = min(walk.took, s.result.Took)
		s.waited = min(s.waited, s.result.Took-s.walked)
		t.addUnmatched(ctx, s, walk.unmatched, requested)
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
