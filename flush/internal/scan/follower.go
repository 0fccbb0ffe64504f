package scan

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
	"github.com/lockkeeper/lockkeeper/internal/backoff"
)

// Package flush exports and describes these constants.
const (
	FollowsByScan     = "scan"
	DefaultRepairScan = 10 * time.Minute
)

const (
	// markInterval is how long reported keys are collected, so that a key that changes often is marked once.
	markInterval = 100 * time.Millisecond

	// maxReportedBytes limits the buffer of reported key names.
	maxReportedBytes = 8 << 20

	// minDeletesScan is the minimum interval between scans that are triggered by held-back deletes. Each scan may delete
	// a fraction of the rows, so frequent scans could empty the table step by step while Redis loses its keys.
	minDeletesScan = time.Minute

	// reconnectGrace is how long scans are postponed after a subscription is lost. A scan that began before the new
	// subscription would have to be repeated.
	reconnectGrace = 5 * time.Second
)

// A follower implements change capture for one epoch: it marks the keys that Redis reports as changed. Notifications
// are only hints, so it records every gap in them and schedules a scan to catch up. A gap opens when the epoch starts,
// when source.Feed.Run returns, and when the buffer exceeds maxReportedBytes. A scan every DefaultRepairScan covers
// undetected gaps, such as notifications being turned off between two probes.
type follower struct {
	runner *Runner
	routes route.Routes

	mu            sync.Mutex
	reported      map[string]*route.Route // changed keys that haven't been marked as dirty yet
	reportedBytes int
	state         FollowState
	gaplessSince  time.Time // start of the period without missed notifications; zero if unsubscribed
	pollsFrom     time.Time // when to fall back to polling if there is still no subscription
	lastScans     map[*route.Route]followedScan
	changed       chan struct{} // closed and replaced when a scan may have become due
}

// A followedScan is the last successful scan of a mapping.
type followedScan struct {
	began, ended time.Time
	cost         time.Duration // see cooldown.usualCost
	deleted      int           // number of deletes that admitDeletes has allowed since this scan
	heldBackAt   time.Time     // when admitDeletes last refused deletes
}

// newFollower returns nil if no mapping has Follow.
func newFollower(t *Runner) *follower {
	followed := followedRoutes(t.Job)
	if followed == nil {
		return nil
	}
	f := &follower{
		runner:    t,
		routes:    followed,
		reported:  make(map[string]*route.Route),
		lastScans: make(map[*route.Route]followedScan),
		changed:   make(chan struct{}),
	}
	f.recordUnsubscribed(errors.New("the worker just became active"), reconnectGrace)
	return f
}

func followedRoutes(j *job.Job) route.Routes {
	return j.Routes.Filter(func(r *route.Route) bool { return r.Follow }).Readers()
}

func newFeed(j *job.Job, onKey func(key string)) *source.Feed {
	mappers := lists.Map(followedRoutes(j), func(r *route.Route) *rows.Mapper { return r.Mapper })
	return &source.Feed{Redis: j.Redis, Mappers: mappers, OnKey: onKey}
}

// TryFollow is documented at flush.TryFollow.
func TryFollow(ctx context.Context, j *job.Job) (FollowState, error) {
	state := FollowState{Method: FollowsByScan}
	if followedRoutes(j) == nil {
		return state, errors.New("flush: no mapping has Follow")
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	feed := newFeed(j, func(string) {})
	feed.OnLive = func(c source.Coverage) {
		state.Method = c.Method
		if c.MissesExpiredFields {
			state.Unheard = expiredFieldsWarning
		}
		cancel()
	}
	err := feed.Run(ctx)
	if state.Method == FollowsByScan { // otherwise, OnLive has canceled the feed
		return state, err
	}
	return state, nil
}

// listen maintains the subscriptions until ctx is canceled.
func (f *follower) listen(ctx context.Context) {
	j := f.runner.Job
	feed := newFeed(j, f.collectKey)
	logged := ""
	for failures := 0; ; failures++ {
		var grace time.Duration
		feed.OnLive = func(c source.Coverage) {
			failures = 0
			grace = reconnectGrace
			logged = ""
			f.recordSubscribed(c)
		}
		err := feed.Run(ctx)
		if ctx.Err() != nil {
			return
		}
		f.recordUnsubscribed(err, grace)
		if err.Error() != logged {
			logged = err.Error()
			j.Log.Warn("Redis reports no changes; scans find them until it does", "error", err)
		}
		if backoff.Sleep(ctx, backoff.Delay(failures), nil) != nil {
			return
		}
	}
}

// update changes the state under the mutex, and tells the scanners and the other processes.
func (f *follower) update(change func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	change()
	f.publishLocked()
}

func (f *follower) publishLocked() {
	close(f.changed)
	f.changed = make(chan struct{})
	f.runner.Report.RecordFollow(f.state)
}

const expiredFieldsWarning = "expired fields of hashes wait for the next scan: add x to notify-keyspace-events"

// recordSubscribed records that every primary reports changes.
func (f *follower) recordSubscribed(c source.Coverage) {
	log := f.runner.Job.Log
	unheard := ""
	log.Info("following the changes in Redis", "method", c.Method)
	if c.MissesExpiredFields {
		unheard = expiredFieldsWarning
		log.Warn(unheard)
	}
	f.update(func() {
		f.state.Method = c.Method
		f.state.Unheard = unheard
		f.gaplessSince = time.Now()
	})
}

// recordUnsubscribed records that there is no subscription. Scans begin after grace.
func (f *follower) recordUnsubscribed(cause error, grace time.Duration) {
	f.update(func() {
		now := time.Now()
		alreadyPolling := f.state.Method == FollowsByScan && !now.Before(f.pollsFrom)
		if !alreadyPolling {
			f.pollsFrom = now.Add(grace)
		}
		f.state.Method = FollowsByScan
		f.state.Unheard = ""
		f.gaplessSince = time.Time{}
		f.recordGapLocked(cause.Error())
	})
}

// recordGapLocked records that reports were missed until now.
func (f *follower) recordGapLocked(cause string) {
	if !f.gaplessSince.IsZero() {
		f.gaplessSince = time.Now()
	}
	f.showGapLocked(cause)
}

// showGapLocked sets the gap that the status shows, without changing gaplessSince.
func (f *follower) showGapLocked(cause string) {
	if f.state.Gap == "" {
		f.state.GapSince = time.Now().UTC().Truncate(time.Millisecond)
	}
	f.state.Gap = cause
}

const gapFullBuffer = "Redis reported changes faster than the worker could mark the keys as dirty"

// collectKey buffers a changed key for markReported. If the buffer is full, it drops the key and records a gap.
func (f *follower) collectKey(key string) {
	r, _ := f.runner.Job.Routes.Match(key)
	if r == nil || !r.Follow {
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.reported[key] != nil {
		return
	}
	if f.reportedBytes < maxReportedBytes {
		f.reported[key] = r
		f.reportedBytes += rows.TextSize(key)
		return
	}
	published := f.state.Gap == gapFullBuffer
	f.recordGapLocked(gapFullBuffer)
	if !published {
		f.publishLocked()
	}
}

// markReported marks the collected keys as dirty every markInterval, until ctx is canceled.
func (f *follower) markReported(ctx context.Context) {
	for {
		if err := backoff.Sleep(ctx, markInterval, nil); err != nil {
			return
		}
		for r, keys := range f.drainReported() {
			if err := f.markKeys(ctx, r, keys); err != nil {
				f.recordMarkFailure(ctx, err)
			}
		}
	}
}

// drainReported empties the buffer, and returns its keys by mapping.
func (f *follower) drainReported() map[*route.Route][]string {
	f.mu.Lock()
	reported := f.reported
	f.reported = make(map[string]*route.Route)
	f.reportedBytes = 0
	f.mu.Unlock()

	byRoute := make(map[*route.Route][]string)
	for key, r := range reported {
		byRoute[r] = append(byRoute[r], key)
	}
	return byRoute
}

// recordMarkFailure opens a gap, unless the worker is stopping.
func (f *follower) recordMarkFailure(ctx context.Context, err error) {
	if ctx.Err() != nil {
		return
	}
	f.update(func() { f.recordGapLocked("the worker could not mark changed keys as dirty: " + err.Error()) })
}

func (f *follower) markKeys(ctx context.Context, r *route.Route, keys []string) error {
	result, err := f.runner.Job.Ledger.MarkReported(ctx, r.Name, keys, gonePolicy(r))
	if result.Marked > 0 {
		f.runner.Wake()
	}
	if err != nil {
		return err
	}
	if len(result.Gone) == 0 || !f.admitDeletes(r, len(result.Gone), result.Known) {
		return nil
	}
	defer f.runner.Wake()
	return f.markGone(ctx, r, result.Gone)
}

// gonePolicy returns what becomes of a reported key that no longer exists.
func gonePolicy(r *route.Route) ledger.GonePolicy {
	switch {
	case r.Take:
		return ledger.IgnoreGone
	case r.DeletesMissing:
		return ledger.MarkGone
	case r.ScanDeletes > 0:
		return ledger.ReturnGone
	case r.ParksMissing:
		return ledger.MarkGone
	}
	return ledger.IgnoreGone
}

// admitDeletes reports whether the rows of n more keys may be deleted, out of known keys in total. Between two scans,
// the follower deletes no larger a share than one scan may, and leaves the remainder to the next scan.
func (f *follower) admitDeletes(r *route.Route, n, known int) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	scan := f.lastScans[r]
	keysAtLastScan := max(known, n) + scan.deleted
	if float64(scan.deleted+n) <= r.ScanDeletes*float64(keysAtLastScan) {
		scan.deleted += n
		f.lastScans[r] = scan
		return true
	}
	scan.heldBackAt = time.Now()
	f.lastScans[r] = scan
	f.showGapLocked("too many Redis keys of table " + r.Name + " have disappeared to delete their rows before the next scan")
	f.publishLocked()
	return false
}

// markGone marks keys as deleted, as a scan does, unless Redis has lost them.
func (f *follower) markGone(ctx context.Context, r *route.Route, keys []string) error {
	if _, err := f.runner.Guard.CheckIntact(ctx, keys); err != nil {
		return err
	}
	scan := mappingScan{Finder: f.runner.Finder, route: r}
	return scan.recordGone(ctx, goneKeys{fresh: keys})
}

// recordScan records a complete, successful scan, which may close the gap.
func (f *follower) recordScan(r *route.Route, began time.Time, cost time.Duration) {
	f.update(func() {
		f.lastScans[r] = followedScan{began: began, ended: time.Now(), cost: cost, heldBackAt: f.lastScans[r].heldBackAt}
		if f.isCaughtUpLocked() {
			f.state.Gap = ""
			f.state.GapSince = time.Time{}
		}
	})
}

// isCaughtUpLocked reports whether there is a subscription, and every mapping's last scan began after the last gap
// and after any deletes were held back.
func (f *follower) isCaughtUpLocked() bool {
	if f.gaplessSince.IsZero() {
		return false
	}
	return lists.Every(f.routes, func(r *route.Route) bool {
		scan := f.lastScans[r]
		return scan.began.After(later(f.gaplessSince, scan.heldBackAt))
	})
}

// nextScan returns when a mapping's next scan is due. nextPoll is the time at which it would be due without change
// capture.
func (f *follower) nextScan(r *route.Route, nextPoll time.Time) time.Time {
	f.mu.Lock()
	defer f.mu.Unlock()
	last := f.lastScans[r]
	switch {
	case f.gaplessSince.IsZero(): // there is no subscription
		return later(nextPoll, f.pollsFrom)
	case !last.began.After(f.gaplessSince):
		// A gap is open. Sleep as long as a scan takes, so that repeated gaps keep scans running at most half of the time.
		return later(f.gaplessSince, last.ended.Add(last.cost))
	}
	loadLimit := job.PollSleepFactor * last.cost
	period := r.Scan
	if period == 0 {
		period = max(DefaultRepairScan, loadLimit)
	}
	if last.began.After(last.heldBackAt) {
		return last.ended.Add(period)
	}
	// Deletes were held back, so scan sooner.
	period = min(period, max(minDeletesScan, loadLimit))
	return later(last.heldBackAt, last.ended.Add(period))
}

// whenChanged returns a channel that is closed when nextScan may have another answer.
func (f *follower) whenChanged() <-chan struct{} {
	if f == nil {
		return nil
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.changed
}

func later(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}
