package scan

import (
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
)

// maxFirstCost caps the cost of a worker's first scan, which has no earlier scan to be compared with.
const maxFirstCost = 3 * time.Second

// A cooldown determines how long a mapping sleeps after a scan. To limit the load on Redis, a polled mapping sleeps
// job.PollSleepFactor times as long as its scans usually take. For example, for three scans in a row:
//
//	cost  usualCost  sleep
//	2 s   2 s        18 s
//	20 s  2 s        18 s   one slow scan suggests an outage or a suspended process
//	20 s  20 s       180 s  a second one suggests a large keyspace
type cooldown struct {
	began       time.Time     // when the scan ended; zero before the mapping's first scan
	cost        time.Duration // the scan's duration, minus mappingScan.waited
	usualCost   time.Duration // cost, capped at the cost of the previous successful scan
	successCost time.Duration // the cost of the latest successful scan, at least 1 ms; 0 if none has succeeded

	// sleepBeforeJoining is the shorter sleep that is enough if the next scan joins another mapping's walk. That walk
	// happens anyway, so its cost isn't counted.
	sleepBeforeJoining time.Duration

	incompleteScans int // number of consecutive scans that may have missed keys
}

// after returns the cooldown for a scan that has just ended. c is the cooldown that preceded that scan.
func (c cooldown) after(scan *mappingScan, now time.Time) cooldown {
	previousCost := maxFirstCost
	if c.successCost > 0 {
		previousCost = c.successCost
	}
	cost := scan.result.Took - scan.waited
	usualCost := min(cost, previousCost)
	costWithoutWalk := min(cost-scan.walked, usualCost)

	next := cooldown{
		began:              now,
		cost:               cost,
		usualCost:          usualCost,
		successCost:        c.successCost,
		sleepBeforeJoining: job.PollSleepFactor * costWithoutWalk,
	}
	if scan.err == nil {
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
	pollSleep := max(flushInterval, sleepForLoad)
	configuredPeriod := mapping.Scan

	var sleep time.Duration
	switch {
	case needsPromptScans(mapping) && configuredPeriod > 0:
		sleep = min(pollSleep, configuredPeriod) // the user's setting overrides the load limit
	case needsPromptScans(mapping):
		sleep = pollSleep
	default:
		sleep = configuredPeriod
	}

	// Repeat an incomplete scan soon. With an hourly period, the keys that it missed would wait for another hour.
	if c.incompleteScans > 0 {
		earliestRepeat := max(job.ControlInterval, sleepForLoad)
		sleep = min(sleep, earliestRepeat)
	}
	return sleep
}

// needsPromptScans reports whether a mapping's changes should be found within about one flush interval, rather than
// once per Scan period. With Follow, scans have to achieve that while there are no notifications.
func needsPromptScans(r *route.Route) bool { return r.IsPolled || r.Follow }
