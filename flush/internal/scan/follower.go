package scan

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
	"github.com/lockkeeper/lockkeeper/internal/backoff"
)

// FollowsByScan is the FollowState.Method of a worker that has no subscription, and falls back to scans.
const FollowsByScan = "scan"

// DefaultRepairScan is the time between the scans that back up change capture or a Changed set.
const DefaultRepairScan = 10 * time.Minute

const (
	// markInterval is how long reported keys are collected, so that a key that changes often is marked once.
	markInterval = 100 * time.Millisecond

	// maxReportedBytes limits the buffer of reported key names.
	maxReportedBytes = 8 << 20

	// minDeletesScan is the minimum interval between scans that are triggered because more keys have disappeared than
	// the follower may delete rows for. Each scan may delete a fraction of the rows, so frequent scans could empty the
	// table step by step while Redis loses its keys.
	minDeletesScan = time.Minute

	// reconnectGrace is how long scans are postponed after a subscription is lost. A scan that began before the new
	// subscription would have to be repeated.
	reconnectGrace = 5 * time.Second
)

// A follower implements change capture for one epoch: it marks the keys that Redis reports as changed. Notifications
// are only hints, so it records every gap in them and schedules a scan to catch up. A gap opens when the epoch starts,
// when source.Feed.Run returns, and when the buffer exceeds maxReportedBytes. A scan every DefaultRepairScan covers
// undetected gaps, such as notifications being turned off and on again before the feed notices.
//
// It has three parts: listen maintains the subscription, markReported marks the keys (follower_marks.go), and nextScan
// schedules the scans (follower_gaps.go).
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

// followedRoutes returns the mappings with Follow. Those that share their Redis keys are represented by one route.
func followedRoutes(j *job.Job) route.Routes {
	return j.Routes.Filter(func(r *route.Route) bool { return r.Follow }).Readers()
}

func newFeed(j *job.Job, onKey func(key string)) *source.Feed {
	mappers := lists.Map(followedRoutes(j), func(r *route.Route) *rows.Mapper { return r.Mapper })
	return &source.Feed{Redis: j.Redis, Mappers: mappers, OnKey: onKey}
}

// TryFollow subscribes once, as a worker would, and returns the method of change capture that Redis allows.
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
	lastWarning := ""
	for failures := 0; ; failures++ {
		var grace time.Duration // stays 0 if this attempt never subscribes, so that scans aren't postponed
		feed.OnLive = func(c source.Coverage) {
			failures = 0
			grace = reconnectGrace
			lastWarning = ""
			f.recordSubscribed(c)
		}
		err := feed.Run(ctx)
		if ctx.Err() != nil {
			return
		}
		f.recordUnsubscribed(err, grace)
		if err.Error() != lastWarning {
			lastWarning = err.Error()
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

// publishLocked wakes the dispatcher, and reports the state to the job's other processes.
func (f *follower) publishLocked() {
	close(f.changed)
	f.changed = make(chan struct{})
	f.runner.Report.RecordFollow(f.state)
}

func (f *follower) isSubscribedLocked() bool { return !f.gaplessSince.IsZero() }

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

// gapFullBuffer is the cause of the gap that opens when the buffer reaches maxReportedBytes.
const gapFullBuffer = "Redis reported changes faster than the worker could mark the keys as dirty"
