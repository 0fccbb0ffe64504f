package locksim

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/lockkeeper/lockkeeper"
)

// A worker is a goroutine that makes calls, one after the other. When the process of its slot is replaced,
// it continues with the next one.
type worker struct {
	sim  *simulation
	slot *slot
	rng  *rand.Rand
	left int // calls that it still has to make
}

func newWorker(s *slot, i int) *worker {
	sim := s.sim
	return &worker{
		sim: sim, slot: s, rng: source(sim.seed, 5, uint64(s.index), uint64(i)),
		left: 1 + sim.params.calls/(sim.clients*sim.workers),
	}
}

// run makes calls until none are left, or until the time for new calls has ended.
func (k *worker) run() {
	for ; k.left > 0; k.left-- {
		time.Sleep(k.untilNextCall())
		if time.Since(k.sim.zero)-time.Second > k.sim.until {
			return
		}

		k.call()
	}
}

func (k *worker) untilNextCall() time.Duration {
	if interval := k.sim.burstInterval; interval > 0 {
		return interval - time.Since(k.sim.zero)%interval
	}

	think := k.sim.think
	if k.rng.IntN(10) == 0 {
		think *= 8
	}

	return upTo(k.rng, think)
}

// errWork is the error of a body that fails on purpose.
var errWork = errors.New("locksim: the work failed")

// call makes one call. If it gets the lock, it holds and releases it.
func (k *worker) call() {
	sim, p := k.sim, k.slot.current()
	if sim.mix != nil && sim.locks > 1 && k.rng.IntN(100) < sim.mix.alls {
		k.callAll(p)
		return
	}

	i := k.rng.IntN(sim.params.locks)
	name := fmt.Sprintf("l%d", i)
	how := byAcquire
	switch n := k.rng.IntN(100); {
	case n < 20:
		how = byTry
	case n < 40:
		how = byDo
	case n < 45:
		how = byRun
	}

	c := k.begin(p, how, prefix+name)
	ctx, stop := k.bounded(context.WithValue(sim.ctx, callKey{}, c), c)
	defer stop()

	ttl := sim.ttls[i]
	if sim.halves && k.rng.IntN(10) == 0 {
		ttl = (ttl / 2).Truncate(time.Millisecond)
	}

	options := append(k.drawOptions(c, ttl), k.drawExpiry(c)...)
	if how != byRun {
		c.slots = sim.mix.drawSlots(k.rng, i)
	}

	lock := c.describe(options...)
	if how == byDo || how == byRun {
		k.body(ctx, c, lock, p.client.Election(name, options...))
		return
	}

	ask := lock.Acquire
	if how == byTry {
		ask = lock.Try
	}

	lease, err := ask(ctx)
	if err != nil {
		c.fail(ctx, err)
		return
	}

	c.serve()
	if sim.mix != nil {
		k.use(k.outlive(c, lease), c)
		return
	}

	k.release(c, k.hold(c, lease), lease)
}

// bounded returns the context of a call. It may have a deadline, be cancelled after a while or at a
// hand-off, or last until the end of the history.
func (k *worker) bounded(ctx context.Context, c *call) (context.Context, context.CancelFunc) {
	d := upTo(k.rng, 500*time.Millisecond)
	if k.rng.IntN(3) == 0 {
		d = upTo(k.rng, 5*time.Millisecond)
	}

	switch n := k.rng.IntN(100); {
	case n < 25:
		return context.WithTimeout(ctx, d)
	case n < 45:
		ctx, cancel := context.WithCancel(ctx)
		timer := time.AfterFunc(d, cancel)
		return ctx, func() { timer.Stop(); cancel() }
	case n < 55:
		ctx, cancel := context.WithCancel(ctx)
		k.sim.mu.Lock()
		defer k.sim.mu.Unlock()

		l := c.p.on(c.lock)
		l.leave = append(l.leave, cancel)
		return ctx, cancel
	}

	return ctx, func() {}
}

// body runs a Do or an election. An election leads again after a loss.
func (k *worker) body(ctx context.Context, c *call, lock *lockkeeper.Lock, election *lockkeeper.Election) {
	var last *hold
	fails := k.rng.IntN(10) == 0
	work := func(_ context.Context, lease *lockkeeper.Lease) error {
		if !c.got {
			c.serve()
		} else { // the election leads again
			k.sim.gaveBack(c, last, last.lease.Err())
		}

		last = k.hold(c, lease)
		last.finish(k.sim)
		if fails {
			return errWork
		}

		return nil
	}
	run := lock.Do
	if c.how == byRun {
		run = election.Run
	}

	err := run(ctx, work)
	if last == nil {
		c.fail(ctx, err)
		return
	}

	if fails && errors.Is(err, errWork) && !errors.Is(err, lockkeeper.ErrLost) {
		err = nil
	}

	if c.how == byRun && last.lost && saidBy(err) == "ended" {
		err = last.lease.Err() // after the loss, the election stood by until its context ended
	}

	k.sim.gaveBack(c, last, err)
}

// release releases a lease, sometimes with a cancelled context, and sometimes twice.
func (k *worker) release(c *call, h *hold, lease *lockkeeper.Lease) {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()

	if k.rng.IntN(4) == 0 {
		cancel() // this must not stop the release
		h.isHurried = true
	}

	h.finish(k.sim)
	k.sim.gaveBack(c, h, lease.Release(ctx))
	if k.rng.IntN(8) == 0 {
		if err := lease.Release(ctx); err != nil && !errors.Is(err, lockkeeper.ErrLost) {
			k.sim.reportViolation(c.p.name, c.lock, fmt.Sprintf("the second Release: %v", err))
		}
	}
}
