package locksim

import (
	"context"
	"errors"
	"strings"
	"sync"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/lab/oracle"
)

// A ticket is the record of a Pass that has succeeded.
type ticket struct {
	text  string
	calls []*call // that had the locks
	holds []*hold

	// Guarded by the simulation's mutex.
	until    oracle.Time // it keeps its locks until then at least
	attempts int         // to adopt it
	adopted  [][]*hold   // by adoption, then by lock
}

func isTicket(token string) bool { return strings.HasPrefix(token, "ticket.") }

// pass passes a lease on. Mostly one process adopts the ticket, sometimes two try, and sometimes none does.
func (k *worker) pass(lease *lockkeeper.Lease, calls []*call, holds []*hold) {
	sim, c := k.sim, calls[0]
	for _, h := range holds {
		h.finish(sim)
	}

	ttl := min(c.ttl, (100+time.Duration(k.rng.IntN(200)))*time.Millisecond)
	from := sim.now()
	text, err := lease.Pass(context.Background(), ttl)
	_ = lease.Release(context.Background()) // it must leave the ticket alone
	sim.forget(calls)
	if err != nil {
		if !errors.Is(err, lockkeeper.ErrLost) && !errors.Is(err, lockkeeper.ErrUnavailable) && !errors.Is(err, lockkeeper.ErrClosed) {
			sim.reportViolation(c.p.name, c.lock, "gets an error of no known kind from Pass: "+err.Error())
		}

		return
	}

	t := &ticket{text: text, calls: calls, holds: holds, until: from + oracle.Time(ttl-marginOf(0, ttl))}
	sim.mu.Lock()
	sim.history.tickets = append(sim.history.tickets, t)
	sim.mu.Unlock()
	var adopters sync.WaitGroup
	defer adopters.Wait()

	for range pick(k.rng, []int{0, 1, 1, 1, 1, 1, 1, 2, 2, 2}) {
		other := &worker{sim: sim, slot: pick(k.rng, sim.slots), rng: source(k.rng.Uint64())}
		adopters.Go(func() {
			time.Sleep(upTo(other.rng, pick(other.rng, []time.Duration{sim.latency, sim.latency, sim.length, sim.length, sim.think, 2 * ttl})))
			other.adopt(t)
		})
	}
}

// adopt asks for the locks of a ticket, and uses them.
func (k *worker) adopt(t *ticket) {
	sim, p := k.sim, k.slot.current()
	var calls []*call
	for _, passed := range t.calls {
		c := k.begin(p, byTry, passed.lock)
		c.slots, c.ttl = passed.slots, t.calls[0].ttl
		calls = append(calls, c)
	}

	sim.mu.Lock()
	t.attempts++
	sim.mu.Unlock()
	c := calls[0]
	lease, err := p.client.Adopt(context.Background(), t.text, append(k.drawExpiry(calls...), lockkeeper.WithTTL(c.ttl))...)
	if err != nil {
		c.failWhole(err, t.allowedErrors(c)...)
		return
	}

	holds := k.takeAll(lease, calls)
	sim.mu.Lock()
	sim.paths["ticket: adopted"]++
	t.adopted = append(t.adopted, holds)
	sim.mu.Unlock()
	k.useHolds(lease, calls, holds)
}

// allowedErrors records a failed adoption, and returns the errors that are true for it.
func (t *ticket) allowedErrors(c *call) (allowed []string) {
	sim := c.k.sim
	sim.mu.Lock()
	defer sim.mu.Unlock()

	now := sim.now()
	hadFault := sim.inFaultWindow(c.p.name, c.from, now) || c.countsReplicas()
	switch {
	case t.attempts > 1:
		sim.paths["ticket: refused"]++
		allowed = append(allowed, "lost")
	case now >= t.until:
		sim.paths["ticket: expired"]++
		allowed = append(allowed, "lost")
	case hadFault && (len(t.calls) > 1 || c.countsReplicas() || sim.sentinel): // an adopted lock was lost during the call
		allowed = append(allowed, "lost")
	}

	if hadFault || c.mayHaveTimedOutInSpike(now) {
		allowed = append(allowed, "unavailable")
	}

	t.until = min(t.until, c.from) // the call may have given the locks back
	return allowed
}

func (sim *simulation) tickets() (all []oracle.Ticket) {
	for _, t := range sim.history.tickets {
		for i, passed := range t.holds {
			one := oracle.Ticket{Passed: passed.Hold, Until: t.until}
			for _, holds := range t.adopted {
				one.Adopted = append(one.Adopted, holds[i].Hold)
			}

			all = append(all, one)
		}
	}

	return all
}
