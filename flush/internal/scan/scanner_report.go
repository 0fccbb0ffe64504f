package scan

import (
	"context"
	"fmt"
	"math/bits"
	"sync"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
	"github.com/lockkeeper/lockkeeper/internal/backoff"
)

// lateIntervals is the longest cooldown, in flush intervals, before rows count as late.
const lateIntervals = 5

// finishScan schedules a mapping's next scan, and logs and reports the one that has ended.
func (s *scanner) finishScan(scan *mappingScan, began time.Time) {
	r := scan.route
	flushInterval := s.runner.Job.Interval
	schedule := s.schedules[r]
	sleep := schedule.advance(scan, flushInterval)
	s.runner.gate.update(r, func(p *gatedPoll) { p.recordPoll(summarize(scan, began, schedule, flushInterval)) })

	// Wake the worker if the mapping's changes are due within about one flush interval, not once per Scan period.
	markedKeys := scan.result.Changed + scan.result.Deleted
	if markedKeys > 0 && needsPromptScans(r) {
		s.runner.Wake()
	}
	s.logProblems(scan, schedule)
	if scan.sawAllKeys() {
		s.runner.coverage.recordScan(r, began, schedule.cooldown.usualCost)
	}

	// An incomplete scan must not delete the rows of keys that are gone. If it found such keys, leave it unreported,
	// so that the status shows the scan as overdue until a complete one deletes the rows.
	if scan.defersDeletes {
		return
	}

	rowsAreLate := sleep > lateIntervals*flushInterval
	if scan.err == nil && rowsAreLate && followWouldHelp(r) {
		scan.result.Advice = adviseFollow(r, sleep)
	}
	s.runner.Report.RecordScan(scan.result, scan.err, schedule.cooldownEnds)

	// A complete scan may close a gap in the change notifications.
	if r.Follow && scan.sawAllKeys() {
		s.runner.follower.recordScan(r, began, schedule.cooldown.usualCost)
	}
}

// logProblems logs what went wrong in a scan, if anything. The counts in schedule already include that scan.
func (s *scanner) logProblems(scan *mappingScan, schedule *schedule) {
	log := s.runner.Job.Log
	mapping := scan.route.Name

	// Warn only once, when WarnAtWalk scans in a row have been incomplete.
	if schedule.cooldown.incompleteScans == source.WarnAtWalk {
		log.Warn(source.KeysKeepMoving, "table", mapping)
	}
	// Log only the 1st, 2nd, 4th, ... failure, because a Redis that is out of memory rejects every scan.
	if isPowerOfTwo(schedule.failures) {
		log.Warn("scan failed; will retry", "table", mapping, "error", scan.err)
	}
	if scan.result.Refused {
		log.Error("scan: too many keys have disappeared, so no row is deleted",
			"table", mapping,
			"gone", scan.result.Gone,
			"of", scan.result.Keys+scan.result.Gone,
			"most", scan.route.ScanDeletes)
	}
}

func isPowerOfTwo(n int) bool { return bits.OnesCount(uint(n)) == 1 }

// followWouldHelp reports whether a take mapping polls the whole keyspace, which change capture would avoid. That
// excludes mappings with Scan, whose delay is intentional, and with Changed, which rules out Follow.
func followWouldHelp(r *route.Route) bool {
	// A take mapping is polled unless it has Scan. A fixed pattern has no placeholders, so it names a single key.
	pollsToTake := r.Take && r.IsPolled && !r.Follow
	walksKeyspace := !r.HasChangedSet() && !r.Mapper.Keys.IsFixed()
	return pollsToTake && walksKeyspace
}

// adviseFollow recommends change capture for a mapping whose rows are delayed by the sleep between its scans.
func adviseFollow(r *route.Route, sleep time.Duration) string {
	mappings := "the mapping"
	if len(r.Family) > 1 {
		mappings = "each mapping"
	}
	return fmt.Sprintf(
		"rows are late because the worker sleeps for %s after each keyspace scan to limit the load on Redis: "+
			"add follow: true to %s with the keys %q, and restart the workers",
		sleep.Round(time.Millisecond), mappings, r.Mapper.Keys.Text)
}

// retractFailuresLater starts a timer for each mapping whose last scan failed. Call stop before reporting new results.
//
// The status shows a failure until the next result, and a retry can take long if the keyspace is large or entries are
// waiting. The timer therefore clears the failure once the retry has run clearly longer than the failed scan did.
func (s *scanner) retractFailuresLater(ctx context.Context, due route.Routes) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var timers sync.WaitGroup
	for _, r := range due {
		if s.schedules[r].failures == 0 {
			continue
		}
		failedAfter := s.schedules[r].cooldown.cost
		delay := job.ControlInterval + 2*failedAfter
		timers.Go(func() {
			if err := backoff.Sleep(ctx, delay, nil); err != nil {
				return
			}
			s.withdrawAnswer()
			s.runner.Report.ForgetScan(r.Name)
		})
	}

	return func() {
		cancel()
		timers.Wait()
	}
}
