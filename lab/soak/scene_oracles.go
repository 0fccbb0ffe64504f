package main

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// sceneInvariants are checked for each workload of each scene. Where time matters, they judge only
// what no process and no server was stalled in, so that a busy machine raises no alarm.
var sceneInvariants = []invariant{
	{name: "slots stay busy", check: inEachWorkload(idleSlots)},
	{name: "FIFO order within a process", check: inEachWorkload(servedOutOfOrder)},
	{name: "All is not starved", check: inEachWorkload(starvedAlls)},
	{name: "timeouts under contention match ErrHeld", check: inEachWorkload(falseOutages)},
	{name: "WithMaxHold counts from the last grant", check: inEachWorkload(wrongMaxHolds)},
	{name: "WithExpiry follows Extend", check: inEachWorkload(wrongExpiries)},
	{name: "All reports its semaphore slot", check: inEachWorkload(wrongSlotsOfAll)},
	{name: "Pass and Reentrant succeed without faults", check: inEachWorkload(needlessFailures)},
	{name: "tickets stay valid until adopted", check: inEachWorkload(destroyedTickets)},
	{name: "no spurious lease loss", check: inEachWorkload(needlessLosses)},
}

// A workloadHistory is the part of a history that is about one workload.
type workloadHistory struct {
	*history
	scene *scene
	load  *workload
}

// inEachWorkload makes an oracle for whole histories. It reports the first violation of each workload.
func inEachWorkload(oracle func(workloadHistory) []violation) func(*history) []violation {
	return func(h *history) (found []violation) {
		for _, s := range h.scenes {
			for i := range s.Workloads {
				if all := oracle(workloadHistory{h, s, &s.Workloads[i]}); len(all) > 0 {
					all[0].text = fmt.Sprintf("%s: %s (%d in total)", s.describe(&s.Workloads[i]), all[0].text, len(all))
					found = append(found, all[0])
				}
			}
		}

		return found
	}
}

// callsFor returns the calls for a lock, those of each process in their order.
func (h *history) callsFor(name string) (calls []*attempt) {
	for _, call := range h.calls {
		if call.name == name {
			calls = append(calls, call)
		}
	}

	return calls
}

// allHolds returns the holds of all locks of the workload.
func (w workloadHistory) allHolds() (holds []*span) {
	for _, lock := range w.load.Locks {
		holds = append(holds, w.holds[lock.Name]...)
	}

	return holds
}

// isCalm reports whether there was neither a fault nor a stall in a time.
func (h *history) isCalm(from, to int64) bool { return h.isQuiet(from, to) && h.stalled(from, to) == 0 }

// blame returns a violation that is about a call.
func blame(call *attempt, at int64, format string, args ...any) violation {
	return violation{name: call.name, at: at, text: fmt.Sprintf("%s call %d ", call.who, call.id) + fmt.Sprintf(format, args...)}
}

// leastBusy is the share of the time for which the slots of an overloaded lock must be held. It
// leaves each hand-off four times as long as the work, which is 24 round trips on the slow link.
const leastBusy = 0.2

// idleSlots finds overloaded locks that serve too few calls. It judges from when the first calls have given up.
func idleSlots(w workloadHistory) []violation {
	from, to := w.scene.From+int64(sceneMaxWait+sceneWork), w.scene.Until
	if !w.scene.isOverloaded() || w.stalled(w.scene.From, to) > (to-from)/5 {
		return nil
	}

	lock, slots, busy := w.load.lastLock(), int64(1), int64(0)
	if w.load.Kind == semaphoreKind {
		slots = int64(lock.Slots)
	}

	if !slices.ContainsFunc(w.callsFor(lock.Name), func(call *attempt) bool { return call.from < w.scene.From+int64(sceneWork) }) {
		return nil // the workers have begun late
	}

	for _, s := range w.holds[lock.Name] {
		busy += max(0, min(s.to, to)-max(s.from, from))
	}

	share := float64(busy) / float64(slots*(to-from))
	if share >= leastBusy {
		return nil
	}

	return []violation{{name: lock.Name, at: to, text: fmt.Sprintf(
		"slot utilization after %s was %.0f%% (minimum %.0f%%)", w.clock(from), 100*share, 100*leastBusy)}}
}

// unnoticed is a delay that the oracles put up with: twice the longest one that no pulse notes.
const unnoticed = int64(2 * (pulseEvery + pulseLate))

// servedOutOfOrder finds calls that went on waiting after a later call of their process had got the
// lock. Calls of All are left out: they join one line after the other. A process has one line for its
// writers and another for its sharers.
func servedOutOfOrder(w workloadHistory) (found []violation) {
	if w.load.Kind == allKind {
		return nil
	}

	name := w.load.lastLock().Name
	calls := w.callsFor(name)
	for _, s := range w.holds[name] {
		late, overtaken := s.attempt, []string(nil)
		for _, early := range calls {
			if early.who == late.who && early.isWriter == late.isWriter && early.how != byTry && late.how != byTry &&
				early.from+unnoticed < late.from && s.from+unnoticed < early.to && w.isCalm(early.from, s.from+unnoticed) {
				overtaken = append(overtaken, fmt.Sprintf("%d, %s", early.id, early.role()))
			}
		}

		if len(overtaken) > 0 {
			found = append(found, blame(late, s.from, "was served as %s before %d earlier calls from its process; the first was %s",
				late.role(), len(overtaken), overtaken[0]))
		}
	}

	return found
}

func (a *attempt) role() string {
	if a.isWriter {
		return "a writer"
	}

	return "a shared holder"
}

// starvedAlls finds calls of All that wait while the callers of its last lock go round and round.
// Each worker has one such caller. All may lose a round to them while it gets its first lock.
func starvedAlls(w workloadHistory) (found []violation) {
	if w.load.Kind != allKind || w.scene.Situation != queue {
		return nil
	}

	name, most := w.load.lastLock().Name, 2*sceneWorkers
	for _, call := range w.callsFor(name) {
		if call.how != byAll {
			continue
		}

		turns := 0
		for _, s := range w.holds[name] {
			if s.how != byAll && s.how != byTry && call.from < s.attempt.from && s.from < call.to && w.isCalm(call.from, s.from) {
				turns++
			}
		}

		if turns > most {
			found = append(found, blame(call, call.to, "was overtaken by %d later calls (limit %d)", turns, most))
		}
	}

	return found
}

// falseOutages finds waits that ran out behind other holders on healthy servers, and whose error does
// not match ErrHeld. An election returns the error of its context.
func falseOutages(w workloadHistory) (found []violation) {
	holds := w.allHolds()
	for _, call := range w.callsFor(w.load.lastLock().Name) {
		if call.outcome != failed || call.reason == kindHeld || call.how == byTry || call.how == byElection ||
			call.to-call.from < int64(sceneMaxWait)-unnoticed || !w.isCalm(call.from, call.to) {
			continue
		}

		if slices.ContainsFunc(holds, func(s *span) bool { return s.from < call.to && call.from < s.to }) {
			found = append(found, blame(call, call.to, "waited behind other holders, but failed without ErrHeld: %s", call.detail))
		}
	}

	return found
}

// endedByMaxHold reports whether the error of a lease names WithMaxHold as the reason.
func (s *span) endedByMaxHold() bool { return strings.Contains(s.loss.Error, "WithMaxHold") }

// isRival reports whether a hold only competes with the workload's calls of All, and so has none of its limits.
func (w workloadHistory) isRival(s *span) bool {
	return w.load.Kind == allKind && s.how != byAll && s.adopts == ""
}

// wrongMaxHolds finds leases that WithMaxHold has ended too early, or not in time.
func wrongMaxHolds(w workloadHistory) (found []violation) {
	limit := int64(w.load.MaxHold)
	for _, s := range w.allHolds() {
		switch {
		case limit == 0 || w.isRival(s):
		case s.endedByMaxHold() && s.loss.At-s.from < limit-unnoticed && w.isCalm(s.from-limit, s.loss.At):
			found = append(found, blame(s.attempt, s.loss.At, "lost its lease after only %s with WithMaxHold(%s)", time.Duration(s.loss.At-s.from), w.load.MaxHold))
		case s.end == free && s.to-s.from > limit+unnoticed:
			found = append(found, blame(s.attempt, s.to, "still held its lease after %s with WithMaxHold(%s)", time.Duration(s.to-s.from), w.load.MaxHold))
		}
	}

	return found
}

// wrongSlotsOfAll finds leases of All whose Slot is not that of their one semaphore.
func wrongSlotsOfAll(w workloadHistory) (found []violation) {
	for _, s := range w.allHolds() {
		if e := s.slotOfAll; e.What != "" && e.Slot != s.slot {
			found = append(found, blame(s.attempt, e.At, "held slot %d, but All reported %d", s.slot, e.Slot))
		}
	}

	return found
}

// needlessFailures finds calls of Pass, and reentrant calls, that failed under a valid lease although nothing was broken.
func needlessFailures(w workloadHistory) (found []violation) {
	for _, s := range w.allHolds() {
		if e := s.failedUse; e.What != "" && w.isCalm(s.from, e.Until) {
			found = append(found, blame(s.attempt, e.Until, "%s: %s", e.What, e.Detail))
		}
	}

	return found
}

// destroyedTickets finds tickets that were gone before their time, although no Adopt had succeeded.
func destroyedTickets(w workloadHistory) (found []violation) {
	if w.scene.Situation == slotMoves { // a ticket can't be put back while its slot refuses scripts
		return nil
	}

	calls := w.callsFor(w.load.lastLock().Name)
	tickets := make(map[string]event)
	for _, call := range calls {
		if call.passed.What != "" {
			tickets[call.passed.Text] = call.passed
		}
	}

	failures := make(map[string]int)
	for _, call := range calls {
		ticket, isOpen := tickets[call.adopts]
		switch {
		case !isOpen:
		case call.outcome != failed:
			delete(tickets, call.adopts)
		case call.reason == kindLost && call.to < ticket.Until && w.stalled(ticket.At, call.to) == 0:
			found = append(found, blame(call, call.to, "lost its ticket after %d failed Adopt calls: %s", failures[call.adopts], call.detail))
		default:
			failures[call.adopts]++
		}
	}

	return found
}

// needlessLosses finds leases that were lost without a fault, or only because their slot moved.
func needlessLosses(w workloadHistory) (found []violation) {
	if w.scene.Situation == replicasHang { // with Config.Sentinel, renewals wait for replicas
		return nil
	}

	for _, s := range w.allHolds() {
		if s.end == ended && !s.endedByMaxHold() && !s.endedByExpiry() && w.stalled(s.loss.At-int64(2*sceneTTL), s.loss.At) < int64(sceneTTL/5) {
			found = append(found, blame(s.attempt, s.loss.At, "lost its lease: %s", s.loss.Error))
		}
	}

	return found
}
