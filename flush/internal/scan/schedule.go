package scan

import (
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
)

// A mapping is normally due when its cooldown ends. Change capture can move that time, a failure shortens the
// cooldown, and a scan may start early to share another mapping's walk.

// maxRetryDelay limits the backoff after a failed scan, because the alert stays active until the retry.
const maxRetryDelay = 8 * time.Second

// earlyDivisor lets a periodic scan start up to a tenth of its period early, to share a walk.
const earlyDivisor = 10

// refreshDueTime returns when a mapping has to be scanned, and records that time for the status.
func (s *scanner) refreshDueTime(r *route.Route) time.Time {
	// The follower may postpone a scan for minutes, which is too long if the last one didn't see all keys.
	mustRepeat := s.isRetrying(r) || s.cooldowns[r].incompleteScans > 0
	if !r.Follow || mustRepeat {
		return s.next[r]
	}
	due := s.follower.nextScan(r, s.next[r])
	s.runner.Report.MoveScanDue(r.Name, due)
	return due
}

// isRetrying reports whether a mapping's next scan retries one that failed or was paused.
func (s *scanner) isRetrying(r *route.Route) bool { return s.paused || s.failures[r] > 0 }

// cooldownOf returns the time between a mapping's last scan and its next one, or 0 before its first.
func (s *scanner) cooldownOf(r *route.Route) time.Duration {
	if s.cooldowns[r].began.IsZero() {
		return 0
	}
	return max(0, s.refreshDueTime(r).Sub(s.cooldowns[r].began))
}

// mayJoin reports whether a mapping that isn't due yet may be scanned early, to share a walk that is about to start.
// othersCooldown is the shortest cooldown among the mappings that are due. Without early scans, mappings with the same
// period would drift apart, because their scans end at different times.
func (s *scanner) mayJoin(r *route.Route, othersCooldown time.Duration) bool {
	last := s.cooldowns[r]
	due := s.refreshDueTime(r)
	isPolling := needsPromptScans(r) && due.Equal(s.next[r]) // scanned as often as the load limit allows
	switch {
	case last.began.IsZero() || s.isRetrying(r):
		return false
	case isPolling && othersCooldown >= s.runner.Job.Interval: // more frequent scans would defeat the interval
		return time.Since(last.began) >= last.minSleep
	}
	return time.Until(due) <= min(s.cooldownOf(r), othersCooldown)/earlyDivisor
}

// retryDelay returns the exponential backoff after a failed scan that ran for the given time.
func retryDelay(worked time.Duration, earlierFailures int) time.Duration {
	const maxDoublings = 3
	base := max(job.ControlInterval, worked)
	return min(base<<min(earlierFailures, maxDoublings), maxRetryDelay)
}
