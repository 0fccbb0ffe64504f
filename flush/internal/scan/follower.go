package scan

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/route"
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

	mu sync.Mutex // guards the fields below

	// These fields buffer the changed keys that haven't been marked as dirty yet.
	reported      map[string]*route.Route
	marking       map[string]*route.Route // the previous buffer, which markReported may still be working on
	reportedBytes int
	reportedUpTo  time.Time // apart from gaps, all earlier changes have reached the buffer
	markedUpTo    time.Time // the same for the dirty set

	// These fields determine when scans are due.
	subscribed   bool
	gaplessSince time.Time // while subscribed: no notification has been missed since this time
	pollsFrom    time.Time // while not subscribed: when to fall back to polling with scans
	lastScans    map[*route.Route]followedScan
	changed      chan struct{} // closed and replaced when a scan may have become due

	state FollowState // what the job's status shows
}

// newFollower returns nil if no mapping has Follow.
func newFollower(runner *Runner) *follower {
	followed := followedRoutes(runner.Job)
	if len(followed) == 0 {
		return nil
	}
	f := &follower{
		runner:    runner,
		routes:    followed,
		reported:  make(map[string]*route.Route),
		lastScans: make(map[*route.Route]followedScan),
		changed:   make(chan struct{}),
	}
	f.recordUnsubscribed(errors.New("the worker just became active"), reconnectGrace)
	return f
}

// listen maintains the subscriptions until ctx is canceled.
func (f *follower) listen(ctx context.Context) {
	feed := newFeed(f.runner.Job, f.collectKey)
	feed.OnProgress = f.recordProgress
	failures := 0
	lastWarning := ""
	for {
		wasSubscribed := false
		feed.OnLive = func(coverage source.Coverage) {
			wasSubscribed = true
			f.recordSubscribed(coverage)
		}
		err := feed.Run(ctx)
		if ctx.Err() != nil {
			return
		}

		// Losing a subscription starts a new outage. The failed attempts that follow don't postpone scans again.
		var grace time.Duration
		if wasSubscribed {
			failures = 0
			lastWarning = ""
			grace = reconnectGrace
		}
		f.recordUnsubscribed(err, grace)

		if err.Error() != lastWarning {
			lastWarning = err.Error()
			f.runner.Job.Log.Warn("change capture is unavailable; falling back to scans", "error", err)
		}

		if err := backoff.Sleep(ctx, backoff.Delay(failures), nil); err != nil {
			return
		}
		failures++
	}
}

// recordSubscribed records that every primary reports changes.
func (f *follower) recordSubscribed(coverage source.Coverage) {
	log := f.runner.Job.Log
	log.Info("following the changes in Redis", "method", coverage.Method)
	if coverage.MissesExpiredFields {
		log.Warn(expiredFieldsWarning)
	}

	f.mu.Lock()
	defer f.mu.Unlock()
	f.subscribed = true
	f.gaplessSince = time.Now()
	f.state.setCoverage(coverage)
	f.publishLocked()
}

// recordUnsubscribed records that there is no subscription. Scans begin after grace.
func (f *follower) recordUnsubscribed(cause error, grace time.Duration) {
	f.mu.Lock()
	defer f.mu.Unlock()

	now := time.Now()
	alreadyPolling := f.state.Method == FollowsByScan && !now.Before(f.pollsFrom)
	if !alreadyPolling {
		f.pollsFrom = now.Add(grace)
	}

	f.subscribed = false
	f.state.Method = FollowsByScan
	f.state.Unheard = "" // this warning about unreported changes applied to the lost subscription
	f.recordGapLocked(cause.Error())
	f.publishLocked()
}

// publishLocked wakes the dispatcher, and reports the state to the job's other processes.
func (f *follower) publishLocked() {
	close(f.changed)
	f.changed = make(chan struct{})
	f.runner.Report.RecordFollow(f.state)
}
