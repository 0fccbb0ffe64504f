package main

import (
	"fmt"
	"io"
	"maps"
	"path/filepath"
	"slices"
	"time"

	"github.com/lockkeeper/lockkeeper/lab/rig"
)

// A summary has the figures of one or more rounds.
type summary struct {
	rounds                  int
	calls                   int
	acquired                int // holds
	handOffs                int // holds after a wait for another holder
	cancelled               int // waits that ended with their context
	tries                   int // calls of Try that found the lock held
	stale                   int // grants that came too late
	lost                    int // leases that ended before they were given back
	unreleased              int // releases without an answer
	commits                 int
	fenced                  int
	faults                  map[string]int
	kinds                   map[what]int // events of tickets, reentrant calls, Exec and Extend
	sharers, ofAll, adopted int          // holds

	histories  int // histories of one lock each, searched for an order that explains the answers
	requests   int // in them
	undecided  int
	steps      int // steps that began because a lease was reported as valid
	lossy      int // rounds in which Redis loses its memory
	broken     int // lossy rounds in which two processes had a lock; that is no violation there
	violations int
	announced  map[string]int // violations that a failover explains, by invariant

	periods, busyPeriods int // fault-free periods, and those in which the host was too busy to judge timing

	scenes                 int
	sceneTime, sceneStalls int64 // the oracles judge little of what happens during a stall
	failedAdoptions        int   // while replicas hung
	movedLeases            int   // held through the move of their slot

	generators map[string]rig.Tally // by adapter

	gaps []int64 // without faults, from the end of one hold to the next waiter's

	longestWait  int64 // until the call got the lock
	longestPeace int64 // without faults, whatever ended it
	longestIdle  int64 // without faults
	idleWhere    string
	longestLate  int64 // return of a wait that was cancelled, without faults
	longestClose int64
	longestKeys  int64 // until the server had no keys left, or only keys with a TTL
	overtaken    int   // without faults, the most calls that passed one waiter
	stalled      int64
}

func newSummary() *summary {
	return &summary{faults: make(map[string]int), announced: make(map[string]int), kinds: make(map[what]int), generators: make(map[string]rig.Tally)}
}

// add adds the figures of a round.
func (s *summary) add(h *history, violations int) {
	s.rounds++
	s.violations += violations
	s.calls += len(h.calls)
	if !h.Scenes {
		s.steps += len(h.oracleInput().steps)
	}

	for _, q := range h.quiets {
		s.periods++
		if h.isTooBusy(q.At, q.Until) {
			s.busyPeriods++
		}
	}

	for _, scene := range h.scenes {
		s.addScene(h, scene)
	}

	for _, call := range h.calls {
		s.addCall(h, call)
	}

	for _, e := range h.events {
		s.addEvent(e)
	}

	for name, spans := range h.holds {
		s.addHolds(h, spans)
		for _, i := range h.idles(name) {
			if i.length() > s.longestIdle {
				s.longestIdle = i.length()
				s.idleWhere = fmt.Sprintf("%s call %d for %s, from %s of %s on", i.call.who, i.call.id, i.name, h.clock(i.from), filepath.Base(h.dir))
			}
		}
	}

	for _, w := range h.queueings() {
		s.longestPeace = max(s.longestPeace, w.to-w.from)
		s.overtaken = max(s.overtaken, w.overtaken)
	}

	if !h.Lossy {
		v := h.oracleInput().leases()
		s.histories, s.requests, s.undecided = s.histories+v.Checked, s.requests+v.Ops, s.undecided+v.Undecided
		return
	}

	s.lossy++
	if len(overlaps(h)) > 0 {
		s.broken++
	}
}

// addScene adds the figures that show how much the oracles had to judge.
func (s *summary) addScene(h *history, scene *scene) {
	s.scenes++
	s.sceneTime += scene.Until - scene.From
	s.sceneStalls += h.stalled(scene.From, scene.Until)
	for _, load := range scene.Workloads {
		for _, call := range h.callsFor(load.lastLock().Name) {
			if scene.Situation == replicasHang && call.adopts != "" && call.reason == kindUnavailable {
				s.failedAdoptions++
			}
		}

		for _, hold := range h.holds[load.lastLock().Name] {
			if scene.Situation == slotMoves && hold.from < scene.faultAt() && hold.to > scene.faultAt()+int64(moveLasts) {
				s.movedLeases++
			}
		}
	}
}

func (s *summary) addHolds(h *history, spans []*span) {
	s.acquired += len(spans)
	end := int64(0) // the latest end so far
	for _, span := range spans {
		if span.attempt.from < end {
			s.handOffs++
			if !h.Scenes && h.isQuiet(end, span.from) {
				s.gaps = append(s.gaps, span.from-end)
			}
		}

		end = max(end, span.to)
		if span.slots > 0 {
			s.sharers++
		}

		if span.how == byAll {
			s.ofAll++
		}

		if span.adopts != "" {
			s.adopted++
		}

		if span.end == ended {
			s.lost++
		}
	}
}

func (s *summary) addCall(h *history, call *attempt) {
	switch {
	case call.outcome == held && call.how != byTry:
		s.longestWait = max(s.longestWait, call.to-call.from)
	case call.outcome == stale:
		s.stale++
	case call.outcome == failed && call.how == byTry && call.reason == kindHeld:
		s.tries++
	case call.outcome == failed && call.late > 0:
		s.cancelled++
		if call.how != byTry && h.isQuiet(call.to-call.late, call.to) {
			s.longestLate = max(s.longestLate, call.late)
		}
	}
}

func (s *summary) addEvent(e event) {
	switch e.What {
	case fault:
		s.faults[e.Kind]++
	case passed, adopts, reentered, ran, extended:
		s.kinds[e.What]++
	case tallied:
		s.generators[e.Text] = s.generators[e.Text].Add(*e.Tally)
	case wrote:
		s.commits++
	case fenced:
		s.fenced++
	case released:
		if kind(e.Text) == kindUnavailable {
			s.unreleased++
		}
	case closed:
		s.longestClose = max(s.longestClose, e.N)
	case keys:
		s.longestKeys = max(s.longestKeys, e.N)
	case stall:
		s.stalled += e.N
	}
}

// total returns how many faults there were.
func (s *summary) total() (n int) {
	for _, of := range s.faults {
		n += of
	}

	return n
}

// failovers returns how many of the faults were failovers.
func (s *summary) failovers() (n int) {
	for kind, of := range s.faults {
		if isFailover(kind) {
			n += of
		}
	}

	return n
}

// print writes the figures.
func (s *summary) print(w io.Writer) {
	line := func(format string, args ...any) { fmt.Fprintf(w, format+"\n", args...) }
	short := func(ns int64) time.Duration { return time.Duration(ns).Round(time.Millisecond) }
	line("%d calls in %d rounds: %d acquisitions, %d of them handoffs; %d waits canceled, %d Try calls found the lock held",
		s.calls, s.rounds, s.acquired, s.handOffs, s.cancelled, s.tries)
	line("%d leases lost, %d grants too late, %d releases without a reply; %d commits, %d stale writes rejected",
		s.lost, s.stale, s.unreleased, s.commits, s.fenced)
	line("%d shared holds, %d All holds, %d reentrant holds; %d tickets, %d adopted in %d attempts; %d writes by Exec",
		s.sharers, s.ofAll, s.kinds[reentered], s.kinds[passed], s.adopted, s.kinds[adopts], s.kinds[ran])
	if s.scenes > 0 {
		line("%d scenes, stalled for %s of their %s; %d Adopt calls failed while replicas hung, %d leases survived a slot migration, %d expiries were moved",
			s.scenes, short(s.sceneStalls), short(s.sceneTime), s.failedAdoptions, s.movedLeases, s.kinds[extended])
	}

	for _, adapter := range slices.Sorted(maps.Keys(s.generators)) {
		c := s.generators[adapter]
		line("%s load generator: %d of %d calls succeeded; at most %d connections, %d goroutines and %d MiB", adapter, c.Working, c.Calls, c.Connections, c.Goroutines, c.Heap>>20)
	}

	line("%d faults of %d kinds:", s.total(), len(s.faults))
	for _, kind := range slices.Sorted(maps.Keys(s.faults)) {
		line("  %4d %s", s.faults[kind], kind)
	}

	line("longest wait for a lock: %s, without faults %s, overtaken by %d later calls at most",
		short(s.longestWait), short(s.longestPeace), s.overtaken)
	if len(s.gaps) > 0 {
		line("handoff latency without faults: p50 %s, p99 %s",
			time.Duration(rig.Percentile(s.gaps, 50)).Round(time.Microsecond), time.Duration(rig.Percentile(s.gaps, 99)).Round(time.Microsecond))
	}

	line("longest wait for a free lock without faults: %s (%s)", short(s.longestIdle), s.idleWhere)
	line("slowest cancellation without faults: %s; slowest Close: %s; Redis keys gone %s after the end",
		short(s.longestLate), short(s.longestClose), short(s.longestKeys))
	line("%s stalled across all workers, waiting for CPU (including suspensions) or for Redis", short(s.stalled))
	line("%d lock histories with %d requests checked for linearizability, %d undecided; %d work steps checked for a valid lease",
		s.histories, s.requests, s.undecided, s.steps)
	if s.lossy > 0 {
		line("holders overlapped in %d of %d rounds with Redis data loss, which is allowed and shows that the faults take effect", s.broken, s.lossy)
	}

	if n := s.failovers(); n > 0 {
		line("%d failovers", n)
	}

	if len(s.announced) > 0 {
		line("documented anomalies, where a failover lost writes to a lock or a former primary responded:")
		for _, name := range slices.Sorted(maps.Keys(s.announced)) {
			line("  %4d %s", s.announced[name], name)
		}
	}

	if s.busyPeriods > 0 {
		line("TIMING INCONCLUSIVE: the host was too busy in %d of %d fault-free periods; rerun on an idle host. All safety checks were applied.", s.busyPeriods, s.periods)
	}

	line("%d violations", s.violations)
}
