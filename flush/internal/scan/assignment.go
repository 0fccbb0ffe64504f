package scan

import (
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
)

// An assignment is what an idle scanner has to do next.
type assignment struct {
	scanner *scanner

	// due holds the mappings to scan. They all need the same kind of scan (see newScanners).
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

// consumeTriggers returns the scanner's triggers and resets them, so that a pass request or the end of an outage starts
// only one scan. The caller must have just read control, which proves that Redis is up.
func (s *scanner) consumeTriggers(control ledger.Control) triggers {
	events := triggers{
		scanRequest:    control.ScanRequest(),
		passRequested:  control.LastPassRequest() != s.lastPassRequest,
		redisRecovered: s.awaitsRedis,
	}
	if s.answerByCapture(control) {
		events.scanRequest = s.answered.Load()
	}
	s.lastPassRequest = control.LastPassRequest()
	s.awaitsRedis = false
	return events
}

// newAssignment selects the mappings of a scanner that are due, on schedule or because of an event. It
// reschedules those whose poll is redundant.
func newAssignment(s *scanner, events triggers) *assignment {
	unanswered := events.scanRequest != s.answered.Load()

	var due route.Routes
	for _, r := range s.routes {
		scheduled := !time.Now().Before(s.refreshDueTime(r))
		// Without change capture, the requested pass has nothing to flush until a scan finds the changes.
		neededForPass := events.passRequested && r.IsPolled && !r.Follow
		retryNow := events.redisRecovered && s.schedules[r].failures > 0
		isRepeat := s.isRetrying(r) || s.schedules[r].cooldown.incompleteScans > 0 // which has its own backoff
		neededForParents := !isRepeat && s.runner.coverage.isDue(r)
		switch {
		case unanswered || neededForPass || retryNow || neededForParents:
			due = append(due, r)
		case scheduled && !isRepeat && s.runner.gate.isRedundant(r):
			s.skipPoll(r)
		case scheduled:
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
		return false // the Changed set is enough
	}
	if !r.HasChangedSet() {
		return true
	}

	// This is a take mapping with a Changed set. The set misses keys if a worker stopped after clearing their marks but
	// before consuming them, so walk the keyspace occasionally, and whenever a command is waiting.
	if a.requested {
		return true
	}
	lastWalk := a.scanner.runner.lastCount(r).at // complete walks refresh this count of unmatched keys
	return time.Since(lastWalk) >= DefaultRepairScan
}
