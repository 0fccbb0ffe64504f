package locksim

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/backoff"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
	"github.com/lockkeeper/lockkeeper/lab/oracle"
)

// A hold is the record of one lease of a call.
type hold struct {
	oracle.Hold
	owner *owner
	lease *lockkeeper.Lease
	over  bool        // the hold has ended, and To is final
	lost  bool        // the lease was lost before its release
	until oracle.Time // the lease's deadline when the work ended

	expiries   []oracle.Expiry // of WithExpiry and each Extend; nil without the option
	hasExpired bool            // the lease's error names its expiry

	extended  bool
	isHurried bool // its release has a context that has ended

	watch func() // stops watching for the end of the lease
}

// mostWork is about the longest time for a hold or one of its steps. With longer ones, other calls
// would wait too long.
const mostWork = 2 * time.Second

// hold does some work under a lease.
func (k *worker) hold(c *call, lease *lockkeeper.Lease) *hold {
	h := k.sim.takes(c, lease)
	c.checkGrant(h)
	k.work(c, h)
	return h
}

// work makes the steps of a hold.
func (k *worker) work(c *call, h *hold) {
	lease := h.lease
	ttl := min(k.sim.ttlOf(c.lock), mostWork)
	until := time.Now().Add(k.length(ttl))
	for time.Now().Before(until) || k.rng.IntN(2) == 0 {
		if !k.step(c, h) {
			break
		}

		switch n := k.rng.IntN(100); {
		case n < 30 && c.expiry > 0:
			k.moveExpiry(c, lease, h)
		case n < 40 && c.expiry > 0:
			k.until(h, min(time.Until(lease.Deadline()), mostWork)-pick(k.rng, []time.Duration{0, 1, k.sim.latency})) // to the last moment
		case n < 10 && k.sim.pause > 0 && k.sim.lossy: // a lease that is renewed so rarely would outlast the pause
			if lease.Extend(context.Background(), 9*k.sim.pause) == nil {
				k.until(h, 2*k.sim.pause)
			}
		case n >= 70 && k.sim.mix != nil:
			k.exec(lease, h)
		case n >= 60 && k.sim.mix != nil:
			k.nest(c, h)
		case n < 20 && !lease.IsReader():
			k.store(c, h, ttl)
		case n < 25:
			h.extended = true
			_ = lease.Extend(context.WithValue(context.Background(), callKey{}, nil), ttl*time.Duration(50+k.rng.IntN(150))/100/time.Millisecond*time.Millisecond)
		case n < 35 && ttl < time.Second:
			k.until(h, time.Until(lease.Deadline())) // to the very end of the lease, unless it is renewed
		case n < 50:
			k.until(h, min(time.Until(until), ttl/8))
		default:
			k.until(h, upTo(k.rng, k.sim.length))
		}
	}
}

// length returns a random length for a hold. Most are short, and some need renewals.
func (k *worker) length(ttl time.Duration) time.Duration {
	switch n := k.rng.IntN(100); {
	case n < 80:
		return upTo(k.rng, k.sim.length)
	case n < 95:
		return upTo(k.rng, ttl/10)
	}

	return upTo(k.rng, ttl)
}

// until waits for d, or until the lease has ended.
func (k *worker) until(h *hold, d time.Duration) {
	_ = backoff.Sleep(context.Background(), d, h.lease.Done()) // this context never ends
}

// step records a piece of work if the lease is valid. Otherwise it returns false.
func (k *worker) step(c *call, h *hold) bool {
	if h.lease.Err() != nil {
		return false
	}

	sim := k.sim
	sim.mu.Lock()
	defer sim.mu.Unlock()

	now := sim.now()
	sim.history.steps = append(sim.history.steps, oracle.Step{
		Lock: c.lock, Who: c.p.name, Owner: h.Owner, Fence: h.Fence, At: now,
	})
	if g, ok := sim.server.grants(c.lock)[h.Owner]; !sim.lossy && (!ok || g.slot != h.Slot) && !c.p.closing {
		sim.reportViolationLocked(c.p.name, c.lock, fmt.Sprintf("works in the slot %d, which the server has not given to %s", h.Slot, h.Owner))
	}

	if now >= h.owner.confirmedUntil(now) { // the last instant itself is too late, because the fake clock is exact
		sim.history.violations = append(sim.history.violations, oracle.Violation{
			Oracle: "O8", Lock: c.lock, At: now, Text: c.p.name + " was told that its lease is valid, although it has ended",
		})
	}

	return true
}

// store adds one to the lock's row in the database. After the claim, it reads and writes in two
// transactions. It does not check the lease meanwhile, and may take longer than the lease lives, like
// a process that was stopped. Then only the fence protects the row.
func (k *worker) store(c *call, h *hold, ttl time.Duration) {
	sim, lease, resource := k.sim, h.lease, c.lock
	if c.slots > 0 {
		resource += "/" + strconv.Itoa(h.Slot)
	}

	ctx, cancel := context.WithTimeout(context.Background(), ttl)
	defer cancel()

	read := func() int64 {
		base := sim.table.read(resource)
		think := upTo(k.rng, k.sim.length)
		if k.rng.IntN(30) == 0 {
			think = upTo(k.rng, 2*ttl)
		}

		time.Sleep(think)
		return base
	}
	var base int64
	if sim.flaw == claimLate {
		base = read()
	}

	for repairs := 0; ; repairs++ {
		claim, seen, ok := sim.table.claim(resource, uint64(lease.Fence()), lease.Owner())
		if ok {
			if sim.flaw != claimLate {
				base = read()
			}

			sim.table.write(claim, c.p.name, base, base+1)
			return
		}

		if repairs == 3 || lease.RaiseFence(ctx, lockkeeper.Fence(seen)) != nil {
			return
		}
	}
}

func (sim *simulation) ttlOf(key string) time.Duration {
	return sim.ttls[int(key[len(key)-1]-'0')]
}

// takes records the start of a hold.
func (sim *simulation) takes(c *call, lease *lockkeeper.Lease) *hold {
	h := &hold{lease: lease}
	stale := lease.Err() != nil
	sim.mu.Lock()
	now := sim.now()
	h.owner = sim.owner(c.p, c.lock, baseOf(lease.Owner()))
	if h.owner.believed == 0 {
		h.owner.believed = now
	}

	h.Hold = oracle.Hold{
		Lock: c.lock, Who: c.p.name, Owner: h.owner.token, Fence: uint64(lease.Fence()), From: now, To: oracle.Never,
		Slots: c.slots, Slot: lease.Slot(),
	}
	if c.expiry > 0 {
		h.expiries = []oracle.Expiry{c.firstExpiry(h)}
	}

	h.owner.turn = h
	sim.history.holds = append(sim.history.holds, h)
	if c.p.on(c.lock).holds++; stale {
		h.ends(now - 1) // the lease had ended before the call got it
		h.lost = errors.Is(lease.Err(), lockkeeper.ErrLost)
	}

	if stale && c.how == byTry && !c.p.closing {
		sim.history.violations = append(sim.history.violations, oracle.Violation{
			Oracle: "O7", Lock: c.lock, At: now, Text: c.p.name + " got a lease by Try that has already ended",
		})
	}

	sim.note(c.p.name, "HAS", c.lock, lease.Owner()+" fence "+lease.Fence().String())
	sim.mu.Unlock()

	bound, cancel := lease.Bind(context.Background())
	noted := make(chan struct{})
	stop := context.AfterFunc(bound, func() {
		defer close(noted)

		sim.loses(c, h, context.Cause(bound))
	})
	h.watch = func() {
		if !stop() {
			<-noted
		}

		cancel()
	}
	return h
}

// loses records that the lease has ended before the work.
func (sim *simulation) loses(c *call, h *hold, err error) {
	sim.mu.Lock()
	defer sim.mu.Unlock()

	now := sim.now()
	if h.over {
		return
	}

	h.ends(now)
	if lost, ok := errors.AsType[*lockkeeper.LostError](err); ok {
		h.lost, h.hasExpired = true, isExpiry(lost)
		if lost.Reason == script.NotOurs {
			h.Early = now
		}
	}

	sim.note(c.p.name, "loses", c.lock, err.Error())
}

// finish records the end of the hold, unless the lease has already ended.
func (h *hold) finish(sim *simulation) {
	lost, left := h.lease.Err(), time.Until(h.lease.Deadline())
	h.watch()
	sim.mu.Lock()
	defer sim.mu.Unlock()

	if h.over {
		return
	}

	h.ends(sim.now())
	h.until = h.To + oracle.Time(left)
	h.lost = errors.Is(lost, lockkeeper.ErrLost)
	h.hasExpired = isExpiry(lost)
	sim.note(h.Who, "is done with", h.Lock, h.Owner)
}

// ends sets the end of the hold. sim.mu must be held.
func (h *hold) ends(now oracle.Time) { h.over, h.To = true, now }

// soon is the longest pause before a failed request is repeated.
const soon = 100 * time.Millisecond

// hurriedRelease is the time that Lease.Release has with a context that has ended.
const hurriedRelease = 1500 * time.Millisecond

// gaveBack records the result of a release, and the results that were allowed.
func (sim *simulation) gaveBack(c *call, h *hold, err error) {
	c.checkMaxHold(h)
	c.countPairs(h)
	sim.mu.Lock()
	defer sim.mu.Unlock()

	sim.given++
	said := "released"
	if err != nil {
		said = saidBy(err)
	}

	a := oracle.Answer{Lock: c.lock, Who: c.p.name, At: sim.now(), Said: said}
	left := h.until - a.At
	switch {
	case h.lost && c.how == byRun && c.p.on(c.lock).refused >= h.From: // the election has asked again since
		a.Allowed = []string{"lost", "unavailable"}
	case h.lost:
		a.Allowed = []string{"lost"}
	case left <= 0:
		a.Allowed = []string{"released", "lost", "unavailable"}
	case h.owner.refused, h.owner.tries > 1 && sim.inFaultWindow(c.p.name, h.To, a.At):
		a.Allowed = []string{"released", "unavailable"}
	case h.isHurried && a.At-h.To >= oracle.Time(hurriedRelease-soon) && sim.inFaultWindow(c.p.name, h.To, a.At): // one slow request can use up its time
		a.Allowed = []string{"released", "unavailable"}
	case left < oracle.Time(soon): // no time is left for another try
		a.Allowed = []string{"released", "unavailable"}
	default:
		a.Allowed = []string{"released"}
	}

	if c.p.closing {
		a.Allowed = append(a.Allowed, "closed", "released")
	}

	sim.history.answers = append(sim.history.answers, a)
	k := c.p.on(c.lock)
	k.holds--
	k.until = a.At
	sim.note(c.p.name, "has given back", c.lock, said)
}
