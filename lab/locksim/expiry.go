package locksim

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/lock/core"
	"github.com/lockkeeper/lockkeeper/lab/oracle"
)

// minExpiry is the shortest expiry that the library accepts.
const minExpiry = 10 * time.Millisecond

// drawExpiry sometimes gives the locks of one lease an expiry, and returns that option.
func (k *worker) drawExpiry(calls ...*call) []lockkeeper.Option {
	if !k.sim.ofCalls || calls[0].maxHold > 0 || k.rng.IntN(3) > 0 {
		return nil
	}

	expiry := k.expiryFor(calls[0])
	for _, c := range calls {
		c.expiry = expiry
	}

	return []lockkeeper.Option{lockkeeper.WithExpiry(expiry)}
}

// expiryFor returns a random expiry. Most are short, and some exceed the TTL.
func (k *worker) expiryFor(c *call) time.Duration {
	return minExpiry + upTo(k.rng, pick(k.rng, []time.Duration{minExpiry, c.ttl / 10, min(2*c.ttl, mostWork)}))
}

// firstExpiry returns the expiry of a hold that has just begun. sim.mu must be held.
//
// It counts from the grant, which a handoff can deliver while the call still waits for the reply to its first request.
// Seed 78006 shows this. An election sends such a request for each term, long after its call began.
func (c *call) firstExpiry(h *hold) oracle.Expiry {
	e := oracle.Expiry{From: h.From, To: h.From, After: c.expiry}
	asked := c.from
	if c.how == byRun && h.From == h.owner.believed {
		asked = h.owner.first
	}

	if granted := h.owner.learned; asked <= granted && granted <= asked+oracle.Time(core.FirstRequestTimeout) {
		e.From = granted
	}

	return e
}

// moveExpiry calls Extend on a lease that has these holds, and records their new expiry.
func (k *worker) moveExpiry(c *call, lease *lockkeeper.Lease, holds ...*hold) {
	sim, d := k.sim, k.expiryFor(c)
	if lease.Err() != nil {
		return
	}

	from := sim.now()
	sim.mu.Lock()
	for _, h := range holds {
		h.extended = true
		h.expiries = append(h.expiries, oracle.Expiry{From: from, To: from, After: d})
		sim.note(c.p.name, "moves the expiry of", h.Lock, "to "+d.String()+" from now")
	}

	if c.isInner {
		sim.paths["expiry: moved by a nested lease"]++
	}
	sim.mu.Unlock()

	switch err := lease.Extend(context.Background(), d); {
	case err == nil && len(holds) == 1:
		c.checkRenewedTTL(holds[0], from)
	case errors.Is(err, lockkeeper.ErrUnavailable):
		sim.count("expiry: moved without Redis")
	case err != nil && lease.Err() == nil:
		sim.reportViolation(c.p.name, c.lock, "gets an error of no known kind from Extend: "+err.Error())
	}
}

// checkRenewedTTL checks that a successful Extend, which began at from, has renewed a hold with the lock's TTL.
func (c *call) checkRenewedTTL(h *hold, from oracle.Time) {
	sim := c.k.sim
	left, took := sim.server.grants(c.lock)[h.Owner].left, time.Duration(sim.now()-from)
	isWrong := left < c.ttl-took-sim.slack() || left > c.ttl+sim.slack() && sim.server.back == 0 // a clock that is set back prolongs keys
	if isWrong && !sim.lossy && h.lease.Err() == nil {
		sim.reportViolation(c.p.name, c.lock, fmt.Sprintf("has %s left on the server after Extend, with a TTL of %s", left, c.ttl))
	}
}

// isExpiry reports whether a lease's error names its expiry as the reason.
func isExpiry(err error) bool {
	var lost *lockkeeper.LostError
	return errors.As(err, &lost) && strings.Contains(lost.Reason, "WithExpiry")
}

// expiringHolds returns the holds that had an expiry, and counts the cases that they have reached.
func (sim *simulation) expiringHolds() (all []oracle.ExpiringHold) {
	for _, h := range sim.history.holds {
		if h.expiries == nil {
			continue
		}

		one := oracle.ExpiringHold{Lock: h.Lock, Who: h.Who, Expiries: h.expiries, ValidTo: h.To}
		firstEnd := h.From + oracle.Time(h.expiries[0].After)
		if h.hasExpired {
			one.ExpiredBy = h.To
			sim.paths["expiry: reached"]++
		}

		switch {
		case h.To > firstEnd:
			sim.paths["expiry: moved later"]++
		case h.To < firstEnd && h.hasExpired && h.extended:
			sim.paths["expiry: moved earlier"]++
		}

		all = append(all, one)
	}

	return all
}
