package main

import (
	"cmp"
	"slices"
	"time"

	"github.com/lockkeeper/lockkeeper/lab/oracle"
)

// A judged is a history in the types of package oracle. Its times count from the beginning of the
// round.
type judged struct {
	h       *history
	holds   []oracle.Hold
	steps   []oracle.Step
	writes  []oracle.Write
	ops     []oracle.Op
	answers []oracle.Answer
	execs   []oracle.Exec
	tickets map[string]*oracle.Ticket    // by their text
	proofs  map[lockOwner][]oracle.Proof // by the owner on the server

	verdict *oracle.Verdict // of leases; set when it is first needed
}

// seen returns the history in the types of package oracle.
func (h *history) seen() *judged {
	if h.judged == nil {
		h.judged = h.see()
	}

	return h.judged
}

func (h *history) see() *judged {
	j := &judged{h: h, tickets: make(map[string]*oracle.Ticket)}
	r := h.readRecord(h.events)
	first := make(map[lockOwner]int64) // the first hold of each owner
	for name, spans := range h.holds {
		for _, s := range spans {
			id := lockOwner{name, onServer(s.owner)}
			if at, seen := first[id]; !seen || s.from < at {
				first[id] = s.from
			}
		}
	}

	j.proofs = make(map[lockOwner][]oracle.Proof)
	for id, at := range first {
		j.proofs[id] = r.proofsOf(id, at)
	}

	for name, spans := range h.holds {
		for _, s := range spans {
			j.hold(name, s, j.proofs[lockOwner{name, onServer(s.owner)}])
		}
	}

	for _, e := range h.events {
		if e.What == step {
			j.steps = append(j.steps, oracle.Step{Lock: e.Name, Who: e.Who, Owner: onServer(e.Owner), Fence: e.Fence, At: h.since(e.At)})
		}
	}

	for _, op := range r.ops {
		op.Call, op.Return = h.since(int64(op.Call)), h.since(int64(op.Return))
		j.ops = append(j.ops, op)
	}

	for _, call := range h.calls {
		j.answer(call)
		if t := j.tickets[call.adopts]; t != nil && call.outcome != held && call.reason != kindLost {
			t.Until = min(t.Until, h.since(call.from)) // the call may have taken the lock, and given it back
		}
	}

	for _, e := range h.entries {
		j.writes = append(j.writes, oracle.Write{Resource: e.Name, Who: e.Who, Fence: e.Fence, Epoch: e.Epoch, Base: e.Base, Value: e.Value})
	}

	return j
}

// since converts a time to one that counts from the beginning of the round.
func (h *history) since(at int64) oracle.Time {
	if oracle.Time(at) == oracle.Never {
		return oracle.Never
	}

	return oracle.Time(at - h.zero)
}

// hold adds a hold. Its beginning and its end count as steps, since the lease was reported as
// valid at both.
func (j *judged) hold(name string, s *span, proofs []oracle.Proof) {
	hold := oracle.Hold{
		Lock: name, Who: s.who, Owner: onServer(s.owner), Fence: s.fence, Slots: s.slots, Slot: s.slot,
		From: j.h.since(s.from), To: j.h.since(s.to), Proofs: proofs,
	}
	if s.early > 0 {
		hold.Early = j.h.since(s.early)
	}

	j.holds = append(j.holds, hold)
	j.addKinds(s, hold)
	at := []oracle.Time{hold.From}
	if s.end == free {
		at = append(at, hold.To)
	}

	for _, t := range at {
		j.steps = append(j.steps, oracle.Step{Lock: name, Who: s.who, Owner: hold.Owner, Fence: s.fence, At: t})
	}
}

// addKinds adds what a call has done with tickets and Exec. The holds of a lock come in their order.
func (j *judged) addKinds(s *span, hold oracle.Hold) {
	if t := j.tickets[s.adopts]; t != nil {
		t.Adopted = append(t.Adopted, hold)
	}

	if s.passed.What != "" {
		j.tickets[s.passed.Text] = &oracle.Ticket{Passed: hold, Until: j.h.since(s.passed.Until)}
	}

	if s.exec.What != "" {
		outcome := map[string]oracle.Outcome{yes: oracle.Yes, no: oracle.No, dark: oracle.Unknown}[s.exec.Text]
		j.execs = append(j.execs, oracle.Exec{Under: hold, At: j.h.since(s.exec.At), Outcome: outcome, Ran: s.ran})
	}
}

// refusedFor is how long after a fault a call may still report it: a slow network may delay the
// answer to a new connection.
const refusedFor = time.Second

// answer adds a refusal. It is right only if a fault had taken rights away.
func (j *judged) answer(call *attempt) {
	if call.outcome != failed || call.refusal == "" {
		return
	}

	a := oracle.Answer{Lock: call.name, Who: call.who, At: j.h.since(call.to), Said: call.refusal}
	for _, f := range slices.Concat(j.h.faults, j.h.tried) {
		if f.At <= call.to && call.from <= f.Until+int64(refusedFor) && slices.Contains(rightsFaults, f.Kind) {
			a.Allowed = refusalCodes
		}
	}

	j.answers = append(j.answers, a)
}

// expirySlack is how much sooner or later than its TTL a key may seem to end: the server counts
// in milliseconds, and reads its clock once for each script.
const expirySlack = 5 * time.Millisecond

// leases judges the server's answers. If the server's clock goes back during the history of a
// lock, its leases may live longer by as much.
func (j *judged) leases() *oracle.Verdict {
	if j.verdict != nil {
		return j.verdict
	}

	j.verdict = &oracle.Verdict{}
	byLock := func(a, b oracle.Op) int { return cmp.Compare(a.Lock, b.Lock) }
	slices.SortStableFunc(j.ops, byLock)
	for from := 0; from < len(j.ops); {
		to, begin, end := from, j.ops[from].Call, j.ops[from].Call
		for ; to < len(j.ops) && j.ops[to].Lock == j.ops[from].Lock; to++ {
			begin, end = min(begin, j.ops[to].Call), max(end, j.ops[to].Call)
		}

		var v oracle.Verdict
		if j.h.spec(j.ops[from].Lock).Slots == 0 {
			v = oracle.Leases(j.ops[from:to], expirySlack+j.h.setBack(begin, end))
		}

		j.verdict.Violations = append(j.verdict.Violations, v.Violations...)
		j.verdict.Checked += v.Checked
		j.verdict.Ops += v.Ops
		j.verdict.Undecided += v.Undecided
		from = to
	}

	return j.verdict
}

// setBack returns by how much the server's clock went back between two times.
func (h *history) setBack(from, to oracle.Time) (by time.Duration) {
	for _, e := range h.backs {
		if at := h.since(e.At); at >= from && at <= to {
			by += time.Duration(e.N)
		}
	}

	return by
}
