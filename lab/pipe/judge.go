package pipe

import (
	"time"

	"github.com/lockkeeper/lockkeeper/lab/oracle"
)

// Judge asks all oracles. It must not be called in a bubble, because there no time passes during a
// computation, so a long search would never time out.
func (p Played) Judge() Result {
	w := p.w
	r := Result{
		Seed: w.seed, Operations: int(w.calls) + w.given, Requests: w.ops, Holds: len(w.history.holds),
		Writes: len(w.table.writes), Faults: w.happens, world: w,
	}
	for _, k := range outOfModel {
		r.Lossy = r.Lossy || w.happens[k] > 0
	}

	holds := w.holds()
	for _, h := range holds {
		if h.Early > 0 {
			r.Taken++
		}
	}

	overlaps := oracle.Overlaps(holds)
	r.Broken = len(overlaps) > 0
	all := oracle.Updates(w.table.writes, w.table.final())
	all = append(all, oracle.Liveness(w.history.waits, p.healed, w.healWithin(), p.end)...)
	all = append(all, w.history.odd...)
	if !r.Lossy || w.server.back == 0 {
		// If the server has lost data and its clock was set back, an old message looks new.
		all = append(all, oracle.Discipline(holds, w.history.steps)...)
	}

	if !r.Lossy || (w.pause > 0 && w.server.back == 0) {
		all = append(all, overlaps...)
	}

	all = append(all, oracle.Overlaps(w.history.turns)...)
	if !r.Lossy {
		all = append(all, oracle.Fences(holds)...)
		all = append(all, oracle.Losses(holds)...)
		all = append(all, oracle.Answers(w.history.answers)...)
		all = append(all, oracle.Order(w.places(), 0)...)
		all = append(all, oracle.Tickets(w.tickets(), holds)...)
		all = append(all, oracle.Execs(w.execs())...)
	}

	if !r.Lossy && w.server.back == 0 && !w.halves && w.mix == nil { // otherwise, a lease has too many possible ends
		verdict := oracle.Leases(w.operations(), w.slack())
		all = append(all, verdict.Violations...)
		r.Checked = verdict.Ops
	}

	r.Violations = all
	return r
}

// holds returns the holds with their proofs.
func (w *world) holds() (holds []oracle.Hold) {
	for _, h := range w.history.holds {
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
func (w *world) places() (places []oracle.Place) {
	const before = oracle.Time(9 * time.Second) // a fault may have an effect for so long
	for _, o := range w.order {
		if o.place == nil {
			continue
		}

		p := *o.place
		p.Deaf = p.Deaf || w.harmed(p.Who, p.Joined-before, p.Gone)
		places = append(places, p)
	}

	return append(places, w.history.newcomers...)
}

// slack returns how much longer or shorter than its TTL a key may live. Redis counts in milliseconds,
// and its clock may run faster or slower than the clients' clocks.
func (w *world) slack() time.Duration {
	if w.drift == 0 {
		return 2 * time.Millisecond
	}

	drift := time.Duration(max(w.drift, -w.drift))
	return w.longest()*drift/(1000-drift) + 5*time.Millisecond
}

// operations returns the operations on the server: those that were recorded at once, and the
// acquisitions of all owners.
func (w *world) operations() (ops []oracle.Op) {
	for _, op := range w.history.ops {
		if op.Return != oracle.Never || w.settle(&op) {
			ops = append(ops, op.Op)
		}
	}

	for _, o := range w.order {
		ops = append(ops, o.acquisitions()...)
	}

	return ops
}

// settle sets the latest time at which an unanswered operation may have run, or returns false if it
// never ran. A process can't know that. But if such operations stayed open forever, the oracle could
// hardly check anything.
func (w *world) settle(op *operation) bool {
	times := w.ran[running{op.script, op.Owner}]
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
