package locksim

import (
	"time"

	"github.com/lockkeeper/lockkeeper/lab/oracle"
)

// Judge asks all oracles. It must not be called in a bubble, because there no time passes during a
// computation, so a long search would never time out.
func (p Played) Judge() Result {
	sim := p.sim
	r := Result{
		Seed: sim.seed, Operations: int(sim.calls) + sim.given, Requests: sim.ops, Holds: len(sim.history.holds),
		Writes: len(sim.table.writes), Faults: sim.happens, sim: sim,
	}
	for _, k := range outOfModel {
		r.Lossy = r.Lossy || sim.happens[k] > 0
	}

	holds := sim.holds()
	for _, h := range holds {
		if h.Early > 0 {
			r.Taken++
		}
	}

	overlaps := oracle.Overlaps(holds)
	r.Broken = len(overlaps) > 0
	all := oracle.Updates(sim.table.writes, sim.table.final())
	all = append(all, oracle.Liveness(sim.history.waits, p.healed, sim.healWithin(), p.end)...)
	all = append(all, sim.history.violations...)
	if !r.Lossy || sim.server.back == 0 {
		// If the server has lost data and its clock was set back, an old message looks new.
		all = append(all, oracle.Discipline(holds, sim.history.steps)...)
	}

	if !r.Lossy || (sim.pause > 0 && sim.server.back == 0) {
		all = append(all, overlaps...)
	}

	all = append(all, oracle.LostLocks(sim.history.lostLocks, holds)...)
	all = append(all, oracle.Overlaps(sim.history.turns)...)
	all = append(all, oracle.Expiries(sim.expiringHolds(), 0)...)
	if !r.Lossy {
		all = append(all, oracle.Fences(holds)...)
		all = append(all, oracle.Losses(holds)...)
		all = append(all, oracle.Answers(sim.history.answers)...)
		all = append(all, oracle.Order(sim.places(), 0)...)
		all = append(all, oracle.Tickets(sim.tickets(), holds)...)
		all = append(all, oracle.Execs(sim.execs())...)
	}

	if !r.Lossy && sim.server.back == 0 && !sim.halves && sim.mix == nil { // otherwise, a lease has too many possible ends
		verdict := oracle.Leases(sim.operations(), sim.slack())
		all = append(all, verdict.Violations...)
		r.Checked = verdict.Ops
	}

	r.Violations = all
	return r
}

// holds returns the holds with their proofs.
func (sim *simulation) holds() (holds []oracle.Hold) {
	for _, h := range sim.history.holds {
		for _, p := range h.owner.proofs {
			// A proof that ended before the process used the lock proves nothing.
			if p.Learned > h.owner.believed || p.Until > h.owner.believed {
				h.Proofs = append(h.Proofs, p)
			}
		}

		holds = append(holds, h.Hold)
	}

	return holds
}

// places returns the places that the server had in its lines.
func (sim *simulation) places() (places []oracle.Place) {
	const before = oracle.Time(9 * time.Second) // a fault may have an effect for so long
	for _, o := range sim.order {
		if o.place == nil {
			continue
		}

		p := *o.place
		p.Deaf = p.Deaf || sim.inFaultWindow(p.Who, p.Joined-before, p.Gone)
		places = append(places, p)
	}

	return append(places, sim.history.newcomers...)
}

// slack returns how much longer or shorter than its TTL a key may live. Redis counts in milliseconds,
// and its clock may run faster or slower than the clients' clocks.
func (sim *simulation) slack() time.Duration {
	if sim.drift == 0 {
		return 2 * time.Millisecond
	}

	drift := time.Duration(max(sim.drift, -sim.drift))
	return sim.longest()*drift/(1000-drift) + 5*time.Millisecond
}

// operations returns the operations on the server: those that were recorded at once, and the
// acquisitions of all owners.
func (sim *simulation) operations() (ops []oracle.Op) {
	for _, op := range sim.history.ops {
		if op.Return != oracle.Never || sim.settle(&op) {
			ops = append(ops, op.Op)
		}
	}

	for _, o := range sim.order {
		ops = append(ops, o.acquisitions()...)
	}

	return ops
}

// settle sets the latest time at which an unanswered operation may have run, or returns false if it
// never ran. A process can't know that. But if such operations stayed open forever, the oracle could
// hardly check anything.
func (sim *simulation) settle(op *operation) bool {
	times := sim.ran[running{op.script, op.Owner}]
	if len(times) == 0 || times[len(times)-1] < op.Call {
		return false
	}

	op.Return = times[len(times)-1]
	return true
}

// acquisitions returns how the owner got the lock: the grant that its process knows of, and the grants
// and hand-offs that the process has missed.
func (o *owner) acquisitions() (ops []oracle.Op) {
	ttl := o.ttl
	if o.waits {
		ttl = min(ttl, o.grant)
	}

	op := oracle.Op{Lock: o.lock, Who: o.p.name, Owner: o.token, Kind: oracle.Acquire, TTL: ttl}
	known := -1
	for i, at := range o.since {
		if o.learned >= at {
			known = i
		}
	}

	for i, at := range o.since {
		op.Outcome, op.Call, op.Return = oracle.Unknown, o.first, at
		if i == known {
			op.Outcome, op.Call, op.Return = oracle.Yes, o.base, o.learned
		}

		ops = append(ops, op)
	}

	return ops
}
