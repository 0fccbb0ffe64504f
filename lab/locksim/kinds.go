package locksim

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/lab/oracle"
)

// A mix says how a history uses the other kinds of locks. The numbers are percentages of the calls.
type mix struct {
	slots   []int // by lock, see callOptions.slots
	writers int   // that use the mutex
	others  int   // that use another number of slots
	alls    int
	passes  int
}

// drawMix gives a history all kinds of locks.
func (p *params) drawMix(rng *rand.Rand) {
	p.mix = &mix{
		writers: pick(rng, []int{0, 5, 30, 70}), others: pick(rng, []int{0, 0, 30}),
		alls: pick(rng, []int{0, 5, 30}), passes: pick(rng, []int{0, 5, 30}),
	}
	for range p.locks {
		p.mix.slots = append(p.mix.slots, pick(rng, allSlots))
	}
}

var allSlots = []int{1, 2, 3, 5, lockkeeper.MaxSlots, lockkeeper.MaxSlots}

// drawSlots chooses the kind of a call for the i-th lock.
func (m *mix) drawSlots(rng *rand.Rand, i int) int {
	switch {
	case m == nil || rng.IntN(100) < m.writers:
		return 0
	case rng.IntN(100) < m.others:
		return pick(rng, allSlots)
	}

	return m.slots[i]
}

func (c *call) name() string { return strings.TrimPrefix(c.lock, prefix) }

// describe returns the lock of the call's kind.
func (c *call) describe(options ...lockkeeper.Option) *lockkeeper.Lock {
	switch c.slots {
	case 0:
		return c.p.client.Mutex(c.name(), options...)
	case lockkeeper.MaxSlots:
		return c.p.client.Shared(c.name(), options...)
	}

	return c.p.client.Semaphore(c.name(), c.slots, options...)
}

// paths are the cases that a campaign has to reach. acquire_shared.lua and release_shared.lua have a short path for the first four.
var paths = []string{
	"share: free", "share: beside others", "unshare: alone", "unshare: beside others",
	"share: the counter is ahead", "share: others wait", "unshare: others wait",
	"All: held", "All: failed", "reentrant: a turn", "reentrant: outlives the outer lease",
	"expiry: reached", "expiry: moved earlier", "expiry: moved later", "expiry: moved without Redis", "expiry: moved by a nested lease", "expiry: of All",
	"ticket: adopted", "ticket: refused", "ticket: expired", "Exec: run", "Exec: refused by the server",
	string(acquireBatch), string(releaseBatch), string(acquireAll), string(releaseAll),
}

// countPath counts a batch, or the state in which a script of sharers finds its lock.
func (sim *simulation) countPath(keys, args []string) {
	if batch := batchKindOf(keys, args); batch != unbatched {
		sim.count(string(batch))
		return
	}

	script := map[string]string{"acquire": "share", "release": "unshare"}[scriptOf(keys, args)]
	if script == "" || len(keys) < 6 {
		return
	}

	memory := sim.server.memory
	value, _ := memory.Get(keys[0])
	counter, _ := memory.Get(keys[1])
	_, isHolder := sim.server.grants(keys[0])[tokenOf(args[0])]
	isGroup := strings.HasPrefix(value, "lk1:*")
	var state string
	switch {
	case len(memory.Line(keys[2])) > 0:
		state = "others wait"
	case script == "unshare" && (!isHolder || args[1] != ""):
		return
	case script == "unshare" && !isGroup:
		state = "alone"
	case script == "share" && (sim.drift != 0 || sim.lossy || sim.server.back > 0):
		return // the server's time is not that of the bubble
	case script == "share" && digits(counter) >= time.Now().UnixMicro():
		state = "the counter is ahead"
	case value == "":
		state = "free"
	case isGroup:
		state = "beside others"
	default:
		return
	}

	sim.count(script + ": " + state)
}

func (sim *simulation) count(path string) {
	sim.mu.Lock()
	defer sim.mu.Unlock()

	sim.paths[path]++
}

// callAll asks for several locks together. Each has a call in the record.
func (k *worker) callAll(p *process) {
	sim, how := k.sim, pick(k.rng, []string{byTry, byAcquire, byAcquire})
	var calls []*call
	var options [][]lockkeeper.Option
	for _, i := range k.rng.Perm(sim.locks)[:2+k.rng.IntN(sim.locks-1)] {
		c := k.begin(p, how, fmt.Sprintf("%sl%d", prefix, i))
		options = append(options, append(k.drawOptions(c, sim.ttls[i]), lockkeeper.WithMaxHold(0)))
		c.slots, c.maxHold = sim.mix.drawSlots(k.rng, i), 0 // a short one would end each wait for the next lock
		calls = append(calls, c)
	}

	expiry := k.drawExpiry(calls...)
	var locks []*lockkeeper.Lock
	for i, c := range calls {
		locks = append(locks, c.describe(append(options[i], expiry...)...))
	}

	ctx, stop := k.bounded(sim.ctx, calls[0])
	defer stop()

	ask := p.client.All(locks...).Acquire
	if how == byTry {
		ask = p.client.All(locks...).Try
	}

	lease, err := ask(ctx)
	if err != nil {
		sim.count("All: failed")
		allowed := []string{"held", "full", "unavailable", "lost"}
		if ctx.Err() != nil || slices.ContainsFunc(calls, func(c *call) bool { return sim.now() >= c.deadline(ctx) }) {
			allowed = append(allowed, "ended") // between two locks
		}

		calls[0].failWhole(err, allowed...)
		return
	}

	sim.count("All: held")
	for _, c := range calls {
		c.serve()
	}

	k.use(lease, calls...)
}

// failWhole records the error of All or Adopt, whose cause may lie in any of their locks.
func (c *call) failWhole(err error, allowed ...string) {
	sim := c.k.sim
	sim.mu.Lock()
	defer sim.mu.Unlock()

	c.waited(false)
	if c.p.closing {
		allowed = append(allowed, "closed")
	}

	sim.note(c.p.name, "gets none by "+c.how+" of", c.lock, err.Error())
	sim.history.answers = append(sim.history.answers, oracle.Answer{Lock: c.lock, Who: c.p.name, At: sim.now(), Said: saidBy(err), Allowed: allowed})
}

// use works under a lease that has a call for each of its names. Then it releases the lease, or passes it on.
func (k *worker) use(lease *lockkeeper.Lease, calls ...*call) {
	k.useHolds(lease, calls, k.takeAll(lease, calls))
}

func (k *worker) takeAll(lease *lockkeeper.Lease, calls []*call) (holds []*hold) {
	for _, c := range calls {
		h := k.sim.takes(c, lease.Of(c.name()))
		c.checkGrant(h)
		holds = append(holds, h)
	}

	return holds
}

func (k *worker) useHolds(lease *lockkeeper.Lease, calls []*call, holds []*hold) {
	sim := k.sim
	k.work(calls[0], holds[0])
	if len(calls) > 1 {
		if calls[0].expiry > 0 {
			sim.count("expiry: of All")
			k.moveExpiry(calls[0], lease, holds...)
			k.until(holds[0], upTo(k.rng, 2*calls[0].expiry))
		}

		k.checkWhole(lease, calls, holds)
		k.exec(lease, holds...)
	}

	switch {
	case k.rng.IntN(100) < sim.mix.passes && !calls[0].isInner:
		k.pass(lease, calls, holds)
	case len(calls) == 1:
		k.release(calls[0], holds[0], lease)
	default:
		for _, h := range holds {
			h.finish(sim)
		}

		_ = lease.Release(context.Background()) // the results of single leases are judged, and leftovers finds what stays
		sim.forget(calls)
	}
}

// checkWhole checks that the lease of All is valid exactly as long as each of its parts is.
func (k *worker) checkWhole(lease *lockkeeper.Lease, calls []*call, holds []*hold) {
	hasEnded := func(h *hold) bool { return h.lease.Err() != nil }
	before, whole, after := slices.ContainsFunc(holds, hasEnded), lease.Err() != nil, slices.ContainsFunc(holds, hasEnded)
	if (before && !whole) || (whole && !after) {
		k.sim.reportViolation(calls[0].p.name, calls[0].lock, fmt.Sprintf("has a lease of All that does not end with its parts: %v", lease.Err()))
	}

	for i, c := range calls {
		k.step(c, holds[i])
	}
}

// forget records that the process of these calls does not have their locks any more.
func (sim *simulation) forget(calls []*call) {
	sim.mu.Lock()
	defer sim.mu.Unlock()

	sim.given++
	for _, c := range calls {
		l := c.p.on(c.lock)
		l.holds, l.until = l.holds-1, sim.now()
	}
}

// dataSuffix ends the key that Exec writes.
const dataSuffix = "}:data"

// An exec is one call of Exec.
type exec struct {
	holds   []*hold
	at      oracle.Time
	outcome oracle.Outcome
	ran     []int
}

// exec writes under a lease. Some calls give up before the answer, so that their request can outlive the hold.
func (k *worker) exec(lease *lockkeeper.Lease, holds ...*hold) {
	sim := k.sim
	sim.mu.Lock()
	e, id := &exec{holds: holds, at: sim.now(), outcome: oracle.Unknown}, len(sim.history.execs)
	sim.history.execs = append(sim.history.execs, e)
	sim.mu.Unlock()
	ctx, cancel := context.WithTimeout(context.Background(), pick(k.rng, []time.Duration{25 * sim.latency, 25 * sim.latency, time.Second}))
	defer cancel()

	_, err := lease.Exec(ctx, "SET", "{"+holds[0].Lock+dataSuffix, fmt.Sprint(id), "PX", "60000")
	sim.mu.Lock()
	defer sim.mu.Unlock()

	sim.note(holds[0].Who, "has sent Exec under", holds[0].Lock, fmt.Sprint(id, ": ", err))
	switch {
	case err == nil:
		e.outcome = oracle.Yes
	case errors.Is(err, lockkeeper.ErrLost), errors.Is(err, lockkeeper.ErrNotHeld), errors.Is(err, lockkeeper.ErrClosed):
		e.outcome = oracle.No
	case errors.Is(err, context.DeadlineExceeded) && !errors.Is(err, lockkeeper.ErrUnavailable): // nothing was sent
		e.outcome = oracle.No
	case !errors.Is(err, lockkeeper.ErrUnavailable):
		sim.reportViolationLocked(holds[0].Who, holds[0].Lock, "gets an error of no known kind from Exec: "+err.Error())
	}
}

// sawExec records a write that the server has run, and checks that its holds have their locks. sim.mu must be held.
func (sim *simulation) sawExec(args []string, reply any) {
	list, _ := reply.([]any)
	if len(list) != 2 || list[0] != "done" {
		sim.paths["Exec: refused by the server"]++
		return
	}

	sim.paths["Exec: run"]++
	e := sim.history.execs[digits(args[len(args)-3])]
	e.ran = append(e.ran, sim.paths["Exec: run"])
	for _, h := range e.holds {
		if _, ok := sim.server.grants(h.Lock)[h.Owner]; !ok || h.owner.turn != h {
			sim.reportViolationLocked(h.Who, h.Lock, fmt.Sprintf("has written with Exec, although the hold with the fence %d does not have the lock", h.Fence))
		}
	}
}

func (sim *simulation) execs() (all []oracle.Exec) {
	for _, e := range sim.history.execs {
		for _, h := range e.holds {
			all = append(all, oracle.Exec{Under: h.Hold, At: e.at, Outcome: e.outcome, Ran: e.ran})
		}
	}

	return all
}
