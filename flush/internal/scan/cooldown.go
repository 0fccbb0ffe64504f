package scan

import (
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
)

// maxFirstCost caps the cost of a worker's first scan, which has no earlier scan to be compared with.
const maxFirstCost = 3 * time.Second

// A cooldown holds the measurements that determine how long a mapping sleeps after a scan.
//
// The cost of a scan is its duration, excluding the time spent waiting for the database. To limit the load on Redis, a
// polled mapping sleeps job.PollSleepFactor times as long: if its scans cost 2 s, it sleeps for 18 s.
type cooldown struct {
	began time.Time     // when the scan ended; zero before the mapping's first scan
	cost  time.Duration // the cost of that scan

	// usualCost is the lesser of cost and the cost of the previous successful scan. A large keyspace makes every scan
	// slow. A single slow scan points to an outage or a suspended process, which is no reason to sleep longer.
	usualCost time.Duration

	hasSucceeded bool          // this scan or an earlier one succeeded
	successCost  time.Duration // the cost of the latest successful scan, at least 1 ms

	// minSleep is the minimum sleep before the mapping may join another mapping's walk. It leaves out the cost of
	// walking, because that walk happens anyway.
	minSleep time.Duration

	incompleteScans int // number of consecutive scans that may have missed keys
}

// after returns the cooldown for a scan that has just ended. c is the cooldown that preceded that scan.
func (c cooldown) after(scan *mappingScan, now time.Time) cooldown {
	previousCost := maxFirstCost
	if c.hasSucceeded {
		previousCost = c.successCost
	}
	cost := scan.result.Took - scan.waited
	usualCost := min(cost, previousCost)
	costWithoutWalk := min(cost-scan.walked, usualCost)

	next := cooldown{
		began:        now,
		cost:         cost,
		usualCost:    usualCost,
		hasSucceeded: c.hasSucceeded,
		successCost:  c.successCost,
		minSleep:     job.PollSleepFactor * costWithoutWalk,
	}
	if scan.err == nil {
		next.hasSucceeded = true
		next.successCost = max(cost, time.Millisecond)
	}
	if scan.incomplete {
		next.incompleteScans = c.incompleteScans + 1
	}
	return next
}

// length returns how long a mapping sleeps after a successful scan. The time that the scan has waited for the database
// put no load on Redis, so it counts as sleep.
func (c cooldown) length(mapping *route.Route, flushInterval, waited time.Duration) time.Duration {
	sleepForLoad := job.PollSleepFactor*c.usualCost - waited

	sleep := mapping.Scan
	if needsPromptScans(mapping) {
		sleep = max(flushInterval, sleepForLoad)
		// A configured scan period takes precedence over the load limit.
		if mapping.Scan > 0 {
			sleep = min(sleep, mapping.Scan)
		}
	}

	// The keys that an incomplete scan missed must not wait for a long period, such as an hour.
	if c.incompleteScans > 0 {
		earliestRepeat := max(job.ControlInterval, sleepForLoad)
		sleep = min(sleep, earliestRepeat)
	}
	return sleep
}

// needsPromptScans reports whether a mapping's changes should be found within about one flush interval, rather than
// once per Scan period. With Follow, scans have to achieve that while there are no notifications.
func needsPromptScans(r *route.Route) bool { return r.IsPolled || r.Follow }
