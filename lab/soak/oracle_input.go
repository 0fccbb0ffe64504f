package main

import (
	"cmp"
	"slices"
	"time"

	"github.com/lockkeeper/lockkeeper/lab/oracle"
)

// An oracleInput is a history in the types of package oracle. Its times count from the beginning of the
// round.
type oracleInput struct {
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

// oracleInput returns the history in the types of package oracle.
func (h *history) oracleInput() *oracleInput {
	if h.input == nil {
		h.input = h.buildOracleInput()
	}

	return h.input
}

func (h *history) buildOracleInput() *oracleInput {
	in := &oracleInput{h: h, tickets: make(map[string]*oracle.Ticket)}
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

	in.proofs = make(map[lockOwner][]oracle.Proof)
	for id, at := range first {
		in.proofs[id] = r.proofsOf(id, at)
	}

	for name, spans := range h.holds {
		for _, s := range spans {
			in.hold(name, s, in.proofs[lockOwner{name, onServer(s.owner)}])
		}
	}

	for _, e := range h.events {
		if e.What == step {
			in.steps = append(in.steps, oracle.Step{Lock: e.Name, Who: e.Who, Owner: onServer(e.Owner), Fence: e.Fence, At: h.since(e.At)})
		}
	}

	for _, op := range r.ops {
		op.Call, op.Return = h.since(int64(op.Call)), h.since(int64(op.Return))
		in.ops = append(in.ops, op)
	}

	for _, call := range h.calls {
		in.answer(call)
		if t := in.tickets[call.adopts]; t != nil && call.outcome != held && call.reason != kindLost {
			t.Until = min(t.Until, h.since(call.from)) // the call may have taken the lock, and given it back
		}
	}

	for _, e := range h.entries {
		in.writes = append(in.writes, oracle.Write{Resource: e.Name, Who: e.Who, Fence: e.Fence, Epoch: e.Epoch, Base: e.Base, Value: e.Value})
	}

	return in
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
func (in *oracleInput) hold(name string, s *span, proofs []oracle.Proof) {
	hold := oracle.Hold{
		Lock: name, Who: s.who, Owner: onServer(s.owner), Fence: s.fence, Slots: s.slots, Slot: s.slot,
		From: in.h.since(s.from), To: in.h.since(s.to), Proofs: proofs,
	}
	if s.early > 0 {
		hold.Early = in.h.since(s.early)
	}

	in.holds = append(in.holds, hold)
	in.addKinds(s, hold)
	at := []oracle.Time{hold.From}
	if s.end == free {
		at = append(at, hold.To)
	}

	for _, t := range at {
		in.steps = append(in.steps, oracle.Step{Lock: name, Who: s.who, Owner: hold.Owner, Fence: s.fence, At: t})
	}
}

// addKinds adds what a call has done with tickets and Exec. The holds of a lock come in their order.
func (in *oracleInput) addKinds(s *span, hold oracle.Hold) {
	if t := in.tickets[s.adopts]; t != nil {
		t.Adopted = append(t.Adopted, hold)
	}

	if s.passed.What != "" {
		in.tickets[s.passed.Text] = &oracle.Ticket{Passed: hold, Until: in.h.since(s.passed.Until)}
	}

	if s.exec.What != "" {
		outcome := map[string]oracle.Outcome{yes: oracle.Yes, no: oracle.No, dark: oracle.Unknown}[s.exec.Text]
		in.execs = append(in.execs, oracle.Exec{Under: hold, At: in.h.since(s.exec.At), Outcome: outcome, Ran: s.ran})
	}
}

// refusedFor is how long after a fault a call may still report it. A slow network can delay the rejection of a new
// connection by a second. rueidis then takes up to another second to close that connection, and returns the error to
// all calls that have arrived in the meantime (pipe.Close and mux._pipe in rueidis 1.0.80).
const refusedFor = 2 * time.Second

// answer adds a refusal. It is right only if a fault had taken rights away.
func (in *oracleInput) answer(call *attempt) {
	if call.outcome != failed || call.refusal == "" {
		return
	}

	a := oracle.Answer{Lock: call.name, Who: call.who, At: in.h.since(call.to), Said: call.refusal}
	for _, f := range slices.Concat(in.h.faults, in.h.tried) {
		if f.At <= call.to && call.from <= f.Until+int64(refusedFor) && slices.Contains(rightsFaults, f.Kind) {
			a.Allowed = refusalCodes
		}
	}

	in.answers = append(in.answers, a)
}

// expirySlack is how much sooner or later than its TTL a key may seem to end: the server counts
// in milliseconds, and reads its clock once for each script.
const expirySlack = 5 * time.Millisecond

// leases judges the server's answers. If the server's clock goes back during the history of a
// lock, its leases may live longer by as much.
func (in *oracleInput) leases() *oracle.Verdict {
	if in.verdict != nil {
		return in.verdict
	}

	in.verdict = &oracle.Verdict{}
	byLock := func(a, b oracle.Op) int { return cmp.Compare(a.Lock, b.Lock) }
	slices.SortStableFunc(in.ops, byLock)
	for from := 0; from < len(in.ops); {
		to, begin, end := from, in.ops[from].Call, in.ops[from].Call
		for ; to < len(in.ops) && in.ops[to].Lock == in.ops[from].Lock; to++ {
			begin, end = min(begin, in.ops[to].Call), max(end, in.ops[to].Call)
		}

		var v oracle.Verdict
		if in.h.spec(in.ops[from].Lock).Slots == 0 {
			v = oracle.Leases(in.ops[from:to], expirySlack+in.h.setBack(begin, end))
		}

		in.verdict.Violations = append(in.verdict.Violations, v.Violations...)
		in.verdict.Checked += v.Checked
		in.verdict.Ops += v.Ops
		in.verdict.Undecided += v.Undecided
		from = to
	}

	return in.verdict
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
