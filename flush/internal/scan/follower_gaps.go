package scan

import (
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
)

// Only a scan that begins after notifications have resumed can close a gap. For example, if the subscription is lost at
// 10:00 and restored at 10:02, a scan that began at 10:01 may have read a key just before it changed unnoticed.

// A followedScan is the last successful scan of a mapping.
type followedScan struct {
	began, ended time.Time
	cost         time.Duration // how long a scan usually takes
	deleted      int           // number of deletes that admitDeletes has allowed since this scan
	heldBackAt   time.Time     // when deletes were last held back for the next scan, because there were too many
}

// recordGapLocked records that notifications were missed until now.
func (f *follower) recordGapLocked(cause string) {
	if f.isSubscribedLocked() {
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
	if !f.isSubscribedLocked() {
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
	case !f.isSubscribedLocked():
		return later(nextPoll, f.pollsFrom)
	case !last.began.After(f.gaplessSince):
		// A gap is open. Sleep as long as a scan takes, so that repeated gaps keep scans running at most half of the time.
		return later(f.gaplessSince, last.ended.Add(last.cost))
	}
	loadLimit := job.PollSleepFactor * last.cost // the shortest sleep that keeps scans to a tenth of the time
	period := r.Scan
	if period == 0 { // the mapping configures no scan interval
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
