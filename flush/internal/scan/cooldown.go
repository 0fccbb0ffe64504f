package scan

import (
	"cmp"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
)

// maxFirstCost caps the cost of a worker's first scan, which has no earlier scan to be compared with.
const maxFirstCost = 3 * time.Second

// A cooldown is the time that a mapping sleeps after a scan, to limit the load on Redis.
type cooldown struct {
	began  time.Time
	worked time.Duration // the scan's duration, excluding the time spent waiting for the database

	// minSleep is the minimum sleep before the mapping may join another mapping's walk. It leaves out the cost of
	// walking, because that walk happens anyway.
	minSleep time.Duration

	// usualCost is the lesser of worked and the cost of the previous successful scan. A large keyspace makes every scan
	// slow. A single slow scan points to an outage or a suspended process, which is no reason to sleep longer.
	usualCost time.Duration
	lastCost  time.Duration // the working time of the last successful scan, or 0 if there was none

	incompleteScans int // number of consecutive scans that may have missed keys
}

// after returns the cooldown for a scan that has just ended. c is the cooldown that preceded that scan.
func (c cooldown) after(scan *mappingScan, now time.Time) cooldown {
	next := cooldown{began: now, worked: scan.result.Took - scan.waited, lastCost: c.lastCost}
	next.usualCost = min(next.worked, cmp.Or(c.lastCost, maxFirstCost))
	next.minSleep = job.PollSleepFactor * min(next.worked-scan.walked, next.usualCost)
	if scan.err == nil {
		next.lastCost = max(next.worked, time.Millisecond) // a fast scan rounds to 0, which would mean "no scan yet"
	}
	if scan.incomplete {
		next.incompleteScans = c.incompleteScans + 1
	}
	return next
}

// length returns how long a mapping sleeps after a successful scan. The time that the scan has waited for the database
// put no load on Redis, so it counts as sleep.
func (c cooldown) length(mapping *route.Route, interval, waited time.Duration) time.Duration {
	loadLimit := job.PollSleepFactor*c.usualCost - waited
	pause := mapping.Scan
	if needsPromptScans(mapping) {
		pause = max(interval, loadLimit)
	}
	if mapping.Scan > 0 {
		pause = min(pause, mapping.Scan)
	}
	if c.incompleteScans > 0 { // missed keys must not wait for a long period
		pause = min(pause, max(job.ControlInterval, loadLimit))
	}
	return pause
}

// needsPromptScans reports whether a mapping's changes should be found within about one flush interval, rather than
// once per Scan period. With Follow, scans have to achieve that while there are no notifications.
func needsPromptScans(r *route.Route) bool { return r.IsPolled || r.Follow }
