package scan

import (
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
)

// An assignment is what an idle scanner has to do next.
type assignment struct {
	scanner *scanner

	// due holds the mappings to scan: either one with Take, a Changed set or a fixed key, or any number of others (see
	// newScanners). The first one therefore tells what kind of scan they all need.
	due route.Routes

	request   int64 // the number of the latest scan request
	requested bool  // a command is waiting, because that request is unanswered or its scan failed

	// The dispatcher sets these fields when it starts the assignment.
	began  time.Time
	finder *keyFinder // nil if the scan only reads a Changed set
}

// triggers are the events that can start a scan ahead of its schedule.
type triggers struct {
	scanRequest    int64 // the latest request, which the scanner may have answered already
	passRequested  bool
	redisRecovered bool
}

// consumeTriggers returns the scanner's triggers, given a control hash that was just read successfully. It resets
// them, so that a pass request or the end of an outage starts only one scan.
func (s *scanner) consumeTriggers(control ledger.Control) triggers {
	events := triggers{
		scanRequest:    control.ScanRequest(),
		passRequested:  control.LastPassRequest() != s.lastPassRequest,
		redisRecovered: s.awaitsRedis,
	}
	s.lastPassRequest = control.LastPassRequest()
	s.awaitsRedis = false
	return events
}

// newAssignment selects the mappings of a scanner that are due, on schedule or because of an event.
func newAssignment(s *scanner, events triggers) *assignment {
	unanswered := events.scanRequest != s.answered.Load()

	var due route.Routes
	for _, r := range s.routes {
		scheduled := !time.Now().Before(s.refreshDueTime(r))
		// A polled mapping without change capture has no changes for the pass until a scan finds them.
		neededForPass := events.passRequested && r.IsPolled && !r.Follow
		retryNow := events.redisRecovered && s.schedules[r].failures > 0
		if scheduled || unanswered || neededForPass || retryNow {
			due = append(due, r)
		}
	}

	// A failed request doesn't make a mapping due, but its command still waits for the next scan.
	return &assignment{
		scanner:   s,
		due:       due,
		request:   events.scanRequest,
		requested: unanswered || s.hasFailedRequest,
	}
}

func (a *assignment) isEmpty() bool { return len(a.due) == 0 }

// canShareWalk reports whether the assignment needs a keyspace walk, and can share it with other assignments.
func (a *assignment) canShareWalk() bool {
	hasFixedKey := a.scanner.anyRoute().Mapper.Keys.IsFixed()
	return !hasFixedKey && !a.scanner.walksAlone && a.needsKeys()
}

// needsKeys reports whether the assignment has to find all keys of its mappings, rather than only read a Changed set.
func (a *assignment) needsKeys() bool {
	r := a.scanner.anyRoute()
	if !r.IsSearched {
		return false
	}
	if !r.HasChangedSet() || a.requested {
		return true
	}

	// A take mapping with a Changed set needs an occasional walk as a repair: a worker may have stopped after clearing
	// the marks of keys that it hadn't consumed yet. Complete walks refresh the count of unmatched keys, so its age
	// serves as the time since the last walk.
	lastWalk := a.scanner.runner.lastCount(r).at
	return time.Since(lastWalk) >= DefaultRepairScan
}
