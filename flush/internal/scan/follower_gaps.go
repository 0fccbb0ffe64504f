package scan

import (
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
)

// Only a scan that begins after notifications have resumed can close a gap. For example, if the subscription is lost at
// 10:00 and restored at 10:02, a scan that began at 10:01 may have read a key just before it changed unnoticed.
//
// While notifications are arriving, a mapping is scanned for three reasons:
//
//   - To close a gap.
//   - To handle deletes that the follower has held back. If too many keys disappear, Redis may have lost them, so the
//     follower leaves their rows for the next scan to decide on.
//   - As a routine repair, which finds changes that were missed without a known gap.

// A followedScan is the last complete scan of a mapping with Follow.
type followedScan struct {
	began, ended time.Time
	cost         time.Duration // how long a scan usually takes

	// The follower may delete the rows of only a limited share of the keys between two scans (see reserveDeletes).
	deleted    int       // number of deletes reserved since this scan
	heldBackAt time.Time // when deletes last exceeded the limit, and were left to the next scan
}

// covers reports whether the scan is sure to have seen everything that happened up to t.
func (s followedScan) covers(t time.Time) bool { return s.began.After(t) }

// recordGapLocked records that notifications were missed until now, so that every mapping needs a new scan.
// Without a subscription, the gap lasts until recordSubscribed sets gaplessSince.
func (f *follower) recordGapLocked(cause string) {
	if f.subscribed {
		f.gaplessSince = time.Now()
	}
	f.showGapLocked(cause)
}

// showGapLocked shows a gap in the status, without making a scan due. If one is already shown,
// it keeps its start time.
func (f *follower) showGapLocked(cause string) {
	if f.state.Gap == "" {
		f.state.GapSince = time.Now().UTC().Truncate(time.Millisecond)
	}
	f.state.Gap = cause
}

// recordScan records a complete, successful scan, which may close the gap.
func (f *follower) recordScan(r *route.Route, began time.Time, cost time.Duration) {
	f.mu.Lock()
	defer f.mu.Unlock()

	// heldBackAt carries over, because deletes may have been held back while this scan was running.
	f.lastScans[r] = followedScan{
		began:      began,
		ended:      time.Now(),
		cost:       cost,
		heldBackAt: f.lastScans[r].heldBackAt,
	}
	if f.isCaughtUpLocked() {
		f.state.Gap = ""
		f.state.GapSince = time.Time{}
	}
	f.publishLocked()
}

// isCaughtUpLocked reports whether there is a subscription, and every mapping's last scan began after the last gap
// and after any deletes were held back.
func (f *follower) isCaughtUpLocked() bool {
	return f.subscribed && lists.Every(f.routes, func(r *route.Route) bool {
		last := f.lastScans[r]
		return last.covers(f.gaplessSince) && last.covers(last.heldBackAt)
	})
}

// capturedUpTo returns the time until which all changes of some mappings have been marked as dirty. ok is false if only
// a scan can tell, because one of them has a gap or doesn't use change capture. f may be nil.
func (f *follower) capturedUpTo(routes ...*route.Route) (upTo time.Time, ok bool) {
	if f == nil {
		return time.Time{}, false
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, r := range routes {
		if !r.Follow || !f.subscribed || !f.lastScans[r].covers(f.gaplessSince) {
			return time.Time{}, false
		}
	}
	return f.markedUpTo, true
}

// nextScan returns when a mapping's next scan is due. nextPoll is the time at which it would be due without change
// capture.
func (f *follower) nextScan(r *route.Route, nextPoll time.Time) time.Time {
	f.mu.Lock()
	defer f.mu.Unlock()

	last := f.lastScans[r]
	switch {
	case !f.subscribed:
		// Fall back to polling, but not before the grace period for subscribing ends at pollsFrom.
		return later(nextPoll, f.pollsFrom)

	case !last.covers(f.gaplessSince):
		// Close the gap. Sleep as long as a scan takes, so that repeated gaps keep scans running at most half the time.
		return later(f.gaplessSince, last.ended.Add(last.cost))

	case !last.covers(last.heldBackAt):
		// Handle the held-back deletes. Each scan may delete a share of the rows, so without minDeletesScan, a rapid
		// series of scans could empty the table.
		sleep := min(last.limitLoad(minDeletesScan), last.repairPeriod(r))
		return later(last.heldBackAt, last.ended.Add(sleep))

	default:
		return last.ended.Add(last.repairPeriod(r))
	}
}

// repairPeriod returns the sleep before the mapping's next routine scan: its configured period, or else the default.
func (s followedScan) repairPeriod(r *route.Route) time.Duration {
	if r.Scan != 0 {
		return r.Scan
	}
	return s.limitLoad(DefaultRepairScan)
}

// limitLoad lengthens a sleep if necessary, so that scans like this one run at most a tenth of the time.
func (s followedScan) limitLoad(sleep time.Duration) time.Duration {
	return max(sleep, job.PollSleepFactor*s.cost)
}

// whenChanged returns a channel that is closed when nextScan may have another answer. A nil follower returns a
// channel that is never ready.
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
