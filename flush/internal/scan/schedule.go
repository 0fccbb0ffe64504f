package scan

import (
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
)

// A mapping is normally due when its cooldown ends. Change capture can move that time, a failure shortens the
// cooldown, and a scan may start early to share another mapping's walk.
//
// A mapping polls if it relies on frequent scans to find changes within about one flush interval. A mapping with Follow
// (change capture) polls only while the follower is not subscribed. Otherwise the follower times its scans.

// maxRetryDelay limits the backoff after a failed scan, because the alert stays active until the retry.
const maxRetryDelay = 8 * time.Second

// earlyDivisor lets a periodic scan start up to a tenth of its period early, to share a walk.
const earlyDivisor = 10

// A schedule holds the timing of one mapping's scans. With the zero value, the mapping is due.
type schedule struct {
	cooldown     cooldown
	cooldownEnds time.Time
	failures     int // number of consecutive failed scans
}

// advance starts the cooldown after a scan that has just ended, and returns its length.
func (s *schedule) advance(scan *mappingScan, flushInterval time.Duration) time.Duration {
	s.cooldown = s.cooldown.after(scan, time.Now())
	sleep := s.cooldown.length(scan.route, flushInterval, scan.waited)

	if scan.err != nil {
		sleep = min(sleep, retryDelay(s.cooldown.cost, s.failures))
		s.failures++
	} else {
		s.failures = 0
	}

	s.cooldownEnds = s.cooldown.began.Add(sleep)
	return sleep
}

// retryDelay returns the exponential backoff after a failed scan. cost is how long that scan took, excluding the time
// spent waiting for the database.
func retryDelay(cost time.Duration, earlierFailures int) time.Duration {
	const maxDoublings = 3
	base := max(job.ControlInterval, cost)
	doublings := min(earlierFailures, maxDoublings)
	return min(base<<doublings, maxRetryDelay)
}

func (s *schedule) hasScanned() bool { return !s.cooldown.began.IsZero() }

// refreshDueTime returns when a mapping has to be scanned. If the follower decides that, the time can move between
// scans, so it is also updated in the status.
func (s *scanner) refreshDueTime(r *route.Route) time.Time {
	schedule := s.schedules[r]
	if !r.Follow {
		return schedule.cooldownEnds
	}
	// The follower may postpone a scan for minutes, which is too long if the last one didn't see all keys.
	if s.isRetrying(r) || schedule.cooldown.incompleteScans > 0 {
		return schedule.cooldownEnds
	}

	due := s.follower.nextScan(r, schedule.cooldownEnds)
	s.runner.Report.MoveScanDue(r.Name, due)
	return due
}

// isRetrying reports whether a mapping's next scan retries one that failed or was paused.
func (s *scanner) isRetrying(r *route.Route) bool { return s.paused || s.schedules[r].failures > 0 }

// cooldownOf returns the time between a mapping's last scan and its next one, or 0 before its first.
func (s *scanner) cooldownOf(r *route.Route) time.Duration {
	schedule := s.schedules[r]
	if !schedule.hasScanned() {
		return 0
	}
	due := s.refreshDueTime(r)
	return max(0, due.Sub(schedule.cooldown.began))
}

// mayJoin reports whether a mapping that isn't due yet may be scanned early, to share a walk that is about to start.
// othersCooldown is the shortest cooldown among the mappings that are due. Without early scans, mappings with the same
// period would drift apart, because their scans end at different times.
func (s *scanner) mayJoin(r *route.Route, othersCooldown time.Duration) bool {
	schedule := s.schedules[r]
	due := s.refreshDueTime(r)
	if !schedule.hasScanned() || s.isRetrying(r) {
		return false
	}

	// A mapping that polls joins as soon as it has slept for minSleep, which limits its load on Redis. The exception is
	// a walk that recurs more than once per flush interval, which is more often than polling requires.
	isMovedByFollower := !due.Equal(schedule.cooldownEnds)
	isPolling := needsPromptScans(r) && !isMovedByFollower
	if isPolling && othersCooldown >= s.runner.Job.Interval {
		return time.Since(schedule.cooldown.began) >= schedule.cooldown.minSleep
	}

	// Otherwise, it must be almost due. For example, with cooldowns of 60 s and 30 s, it may start 3 s early.
	remaining := time.Until(due)
	maxEarly := min(s.cooldownOf(r), othersCooldown) / earlyDivisor
	return remaining <= maxEarly
}
