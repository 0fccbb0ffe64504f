package main

import (
	"fmt"
	"iter"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/lab/oracle"
)

// A violation describes an event that breaks an invariant.
type violation struct {
	oracle string
	name   string // of the lock; "" is none
	at     int64
	text   string
	// announced says that a failover explains the violation, as docs/reference/guarantees.md announces.
	announced bool
}

// An invariant is a property that every history must have.
type invariant struct {
	name string
	// inModel says that the invariant holds only while Redis keeps its memory.
	inModel bool
	// ifLost says when a failover that has lost writes to a lock may break the invariant for it.
	ifLost excuse
	check  func(h *history) []violation
}

// An excuse says when a failover that has lost writes may break an invariant.
type excuse int

const (
	never        excuse = iota
	withoutPause        // only without a Config.FailoverPause
	always              // always, and also if a replaced primary has answered
)

var invariants = []invariant{
	{"O1 mutual exclusion", true, withoutPause, overlaps},
	{"O2 no lost updates", false, never, lostUpdates},
	{"O3 fencing tokens increase", true, withoutPause, fences},
	{"O4 replies are linearizable", true, always, leases},
	{"O7 no premature lease loss", true, always, earlyLosses},
	{"O7 no spurious rejections", false, never, spuriousRejections},
	{"O9 tickets are single-use", true, always, tickets},
	{"O10 Exec requires the lock", true, always, staleExecs},
	{"no stranded waiters", false, never, stranded},
	{"no starvation", false, never, overtaken},
	{"canceled waits return promptly", false, never, lateReturns},
	{"clients recover under load", false, never, slowRecoveries},
	{"no connection storms", false, never, connectionStorms},
	{"clean shutdown", false, never, ends},
	{"no unexpected results", false, never, unexpectedResults},
}

// proofInvariants need the requests of the workers, which a round of scenes does not write down.
var proofInvariants = []invariant{
	{"O8 work requires a valid lease", true, never, discipline},
	{"O8 deadlines are confirmed", true, never, deadlines},
}

// hasLost reports whether a failover had lost writes to a lock that still mattered at a time: a
// lost lease or release matters for a TTL.
func (h *history) hasLost(name string, at int64) bool {
	return slices.ContainsFunc(h.lost, func(e event) bool {
		return e.Name == name && e.At <= at && at <= e.Until+int64(h.ttl(name)+expirySlack)
	})
}

// mostViolations is how many violations of one invariant are reported: the rest mostly has the same
// cause.
const mostViolations = 5

// judge returns all violations, including those that are announced.
func (h *history) judge() []violation {
	var all []violation
	further, most := proofInvariants, mostViolations
	if h.Scenes {
		further, most = sceneInvariants, len(h.scenes)*len(lockKinds) // each workload may have a cause of its own
	}

	for _, inv := range slices.Concat(invariants, further) {
		if inv.inModel && h.Lossy {
			continue
		}

		count := 0
		for _, v := range inv.check(h) {
			v.oracle = inv.name
			v.announced = (inv.ifLost == always || inv.ifLost == withoutPause && h.Pause == 0) && h.hasLost(v.name, v.at) ||
				inv.ifLost == always && h.wasMisled(v.name, v.at)
			if !v.announced {
				count++
			}

			if v.announced || count <= most {
				all = append(all, v)
			}
		}
	}

	return all
}

// clock formats a time for people.
func (h *history) clock(at int64) string {
	return fmt.Sprintf("%.4f s", time.Duration(at-h.zero).Seconds())
}

// told converts the violations of package oracle. That package counts time from the beginning of
// the round.
func (h *history) told(found []oracle.Violation) (violations []violation) {
	for _, v := range found {
		violations = append(violations, violation{name: v.Lock, at: int64(v.At) + h.zero, text: v.Text})
	}

	return violations
}

func overlaps(h *history) []violation { return h.told(oracle.Overlaps(h.oracleInput().holds)) }

func fences(h *history) []violation { return h.told(oracle.Fences(h.oracleInput().holds)) }

func tickets(h *history) []violation {
	var all []oracle.Ticket
	for _, t := range h.oracleInput().tickets {
		all = append(all, *t)
	}

	return h.told(oracle.Tickets(all, h.oracleInput().holds))
}

func staleExecs(h *history) []violation { return h.told(oracle.Execs(h.oracleInput().execs)) }

func earlyLosses(h *history) []violation { return h.told(oracle.Losses(h.oracleInput().holds)) }

func discipline(h *history) []violation {
	return h.told(oracle.Discipline(h.oracleInput().holds, h.oracleInput().steps))
}

// deadlines finds leases with a deadline that is later than any answer has proven by then. That
// is wrong even if no process relied on it.
func deadlines(h *history) (found []violation) {
	in := h.oracleInput()
	for name, spans := range h.holds {
		for _, s := range spans {
			for _, d := range s.deadlines {
				proven := oracle.Time(0)
				for _, p := range in.proofs[lockOwner{name, onServer(s.owner)}] {
					if p.Learned <= h.since(d.at) {
						proven = max(proven, p.Until)
					}
				}

				if over := h.since(d.until) - proven; over > 0 {
					found = append(found, violation{name: name, at: d.at, text: fmt.Sprintf(
						"%s call %d held %s with a deadline of %s, which is %s after the confirmed expiry",
						s.who, s.id, name, h.clock(d.until), time.Duration(over))})
				}
			}
		}
	}

	return found
}

func leases(h *history) []violation { return h.told(h.oracleInput().leases().Violations) }

// spuriousRejections finds calls that the server rejected although the worker had all permissions.
func spuriousRejections(h *history) []violation {
	return h.told(oracle.Answers(h.oracleInput().answers))
}

// unexpectedResults finds the errors that the workers themselves reported.
func unexpectedResults(h *history) (found []violation) {
	for _, e := range h.events {
		if e.What == unexpected {
			found = append(found, violation{name: e.Name, at: e.At, text: fmt.Sprintf("%s call %d: %s", e.Who, e.Call, e.Text)})
		}
	}

	return found
}

// ends finds workers that did not end properly, and keys that should be gone.
func ends(h *history) (found []violation) {
	state := make(map[string]what)
	type request struct {
		who string
		n   int64
	}
	open := make(map[request]event) // requests without an answer
	for _, e := range h.events {
		switch {
		case e.What == starts, e.What == killed, e.What == bye:
			state[e.Who] = e.What
		case e.What == asked && (e.Text == toAcquire || e.Text == toRelease):
			open[request{e.Who, e.Request}] = e
		case e.What == answered && e.Text != dark:
			delete(open, request{e.Who, e.Request})
		case e.What == leak:
			found = append(found, violation{at: e.At, text: e.Who + " leaked goroutines: " + e.Text})
		case e.What == gone && e.Text != "":
			found = append(found, violation{at: e.At, text: e.Who + " " + e.Text})
		case e.What == gone && state[e.Who] == starts:
			found = append(found, violation{at: e.At, text: e.Who + " exited unexpectedly"})
		case e.What == keys && e.Text != "" && !isLeftToTTL(e, maps.Values(open)):
			found = append(found, violation{at: e.At, text: "leaked Redis keys: " + e.Text})
		}
	}

	for _, call := range h.calls {
		if call.outcome == "" && state[call.who] == bye {
			found = append(found, violation{name: call.name, at: call.to, text: fmt.Sprintf("%s call %d never returned", call.who, call.id)})
		}
	}

	return found
}

// isLeftToTTL reports whether a lock is left because its acquire or release has no answer. The
// acquire may have run after its client was closed, and the release not at all.
func isLeftToTTL(left event, open iter.Seq[event]) bool {
	for e := range open {
		if strings.Contains(left.Text, e.Name) && left.At-e.At < int64(settle) {
			return true
		}
	}

	return false
}

// lostUpdates finds additions to a counter that were overwritten, or that were reported but are
// missing.
func lostUpdates(h *history) (found []violation) {
	found = h.told(oracle.Updates(h.oracleInput().writes, h.counters))
	for i := range found {
		found[i].at = h.writtenAt(found[i].name)
	}

	there := make(map[string]int64)
	for _, e := range h.entries {
		there[e.Who] = e.Value
	}

	for _, e := range h.events {
		if e.What == wrote && there[e.Text] != e.Value {
			found = append(found, violation{name: e.Name, at: e.At, text: fmt.Sprintf(
				"%s reported a commit that set counter %s to %d, which is not in the log", e.Text, e.Name, e.Value)})
		}
	}

	return found
}

// writtenAt returns the time of the last write to a counter.
func (h *history) writtenAt(name string) int64 {
	at := h.zero
	for _, e := range h.events {
		if e.What == wrote && e.Name == name {
			at = e.At
		}
	}

	return at
}
