package scan

import (
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
)

// A mapping's next scan is normally due when its cooldown ends, with five exceptions:
//
//   - A costly poll is skipped if Redis has reported no change since the last one (gate).
//   - After a failure, it is retried sooner (retryDelay).
//   - With Follow, change notifications replace most scans, so the follower picks the time (refreshDueTime).
//   - It may start early to share another mapping's walk (mayJoin).
//   - It starts early if the worker is looking for a missing parent row (Runner.CatchUp).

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

	due := s.runner.follower.nextScan(r, schedule.cooldownEnds)
	s.runner.Report.MoveScanDue(r.Name, due)
	return due
}

// skipPoll schedules a mapping's next poll instead of running this one. That costs Redis nothing, so it needs no cooldown.
func (s *scanner) skipPoll(r *route.Route) {
	next := time.Now().Add(s.runner.Job.Interval)
	s.schedules[r].cooldownEnds = next
	s.runner.Report.MoveScanDue(r.Name, next)
	s.runner.gate.update(r, (*gatedPoll).recordSkip)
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

// mayJoin reports whether a mapping that isn't due yet may share a walk that is about to start. Without early starts,
// mappings with the same period would drift apart and walk separately, because their scans end at different times.
//
// walkPeriod is how often the walk recurs: the shortest cooldown among the mappings that are due.
func (s *scanner) mayJoin(r *route.Route, walkPeriod time.Duration) bool {
	schedule := s.schedules[r]
	due := s.refreshDueTime(r)
	if !schedule.hasScanned() || s.isRetrying(r) || s.runner.gate.isRedundant(r) {
		return false
	}

	// A polling mapping wants one scan per flush interval. Unless the walk is more frequent than that, the mapping
	// joins whenever its load on Redis allows.
	dueAfterCooldown := due.Equal(schedule.cooldownEnds) // false if the follower picked another time
	isPolling := needsPromptScans(r) && dueAfterCooldown
	if isPolling && walkPeriod >= s.runner.Job.Interval {
		slept := time.Since(schedule.cooldown.began)
		return slept >= schedule.cooldown.sleepBeforeJoining
	}

	// Otherwise, it must be almost due. With a cooldown of 60 s and a walk every 30 s, it may start 3 s early.
	remaining := time.Until(due)
	maxEarly := min(s.cooldownOf(r), walkPeriod) / earlyDivisor
	return remaining <= maxEarly
}
