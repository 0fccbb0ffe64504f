package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockkeeper/lockkeeper"
)

// This file has what workers do only with the locks that sharers use: semaphores, All, reentrant calls and Exec.
// oracle.Leases, which looks for an order of the server's answers, can't judge those.

// drawSlots chooses the kind of a call: mostly that of the lock, sometimes a writer, and sometimes a
// semaphore with one slot less, as in a rolling update.
func (l lockSpec) drawSlots(rng *rand.Rand) int {
	switch p := rng.Float64(); {
	case l.Slots == 0 || p < 0.15:
		return 0
	case l.Slots < lockkeeper.MaxSlots && p < 0.2:
		return l.Slots - 1
	}

	return l.Slots
}

// describe returns the lock of the call's kind.
func (c *call) describe(options ...lockkeeper.Option) *lockkeeper.Lock {
	return c.lockWith(append(options, lockkeeper.WithTTL(c.spec.TTL)))
}

// lockWith returns the lock of the call's kind with these options alone.
func (c *call) lockWith(options []lockkeeper.Option) *lockkeeper.Lock {
	switch c.slots {
	case 0:
		return c.w.client.Mutex(c.spec.Name, options...)
	case lockkeeper.MaxSlots:
		return c.w.client.Shared(c.spec.Name, options...)
	}

	return c.w.client.Semaphore(c.spec.Name, c.slots, options...)
}

// callAll holds all locks that sharers use, each with a call of its own in the journal. It reports
// whether the client is still open.
func (w *worker) callAll(ctx context.Context, rng *rand.Rand) bool {
	var calls []*call
	var locks []*lockkeeper.Lock
	for _, i := range rng.Perm(len(w.Locks)) {
		if spec := w.Locks[i]; spec.Slots > 0 {
			c := &call{w: w, id: w.calls.Add(1), spec: spec, rng: rand.New(rand.NewPCG(rng.Uint64(), 0)), how: byAll, slots: spec.drawSlots(rng)}
			c.note(event{What: asks, Text: byAll})
			calls, locks = append(calls, c), append(locks, c.describe())
		}
	}

	inner := newWait(ctx, rng)
	defer inner.stop()

	whole, err := w.client.All(locks...).Acquire(inner)
	if err != nil {
		for _, c := range calls {
			c.note(event{What: failed, Text: string(kindOf(err))})
		}

		if kindOf(err) == unknown || (!inner.over() && kindOf(err) != kindClosed && refusalOf(err) == "") {
			calls[0].reportViolation("All: %v", err)
		}

		return calls[0].stillOpen(err)
	}

	var holds sync.WaitGroup
	for _, c := range calls {
		holds.Go(func() { c.hold(ctx, whole.Of(c.spec.Name)) })
	}

	holds.Wait()
	if slices.ContainsFunc(calls, func(c *call) bool { return c.lost }) && whole.Err() == nil {
		calls[0].reportViolation("All lease outlived one of its parts")
	}

	_ = whole.Release(ctx) // the error does not say which of the locks it is about
	return !errors.Is(whole.Err(), lockkeeper.ErrClosed)
}

// reenter makes reentrant calls side by side, which have to take turns. It returns the lease to go on
// with: an inner one, which has to keep the lock after the release of the outer.
func (c *call) reenter(ctx context.Context, outer *lockkeeper.Lease) *lockkeeper.Lease {
	ctx, cancel := outer.Bind(ctx)
	defer cancel()

	lock := c.describe(lockkeeper.Reentrant())
	var inside atomic.Int32
	var calls sync.WaitGroup
	for range 3 {
		calls.Go(func() {
			_ = lock.Do(ctx, func(context.Context, *lockkeeper.Lease) error { // it fails if the lease ends
				defer inside.Add(-1)

				if inside.Add(1) > 1 && !outer.IsReader() && outer.Err() == nil {
					c.reportViolation("two reentrant calls held the lock concurrently")
				}

				time.Sleep(200 * time.Microsecond)
				return nil
			})
		})
	}

	calls.Wait()
	inner, err := lock.Try(ctx)
	if err != nil {
		if ctx.Err() == nil && kindOf(err) != kindClosed {
			c.reportViolation("reentrant call failed under a valid lease: %v", err)
		}

		return outer
	}

	c.note(event{What: reentered})
	_ = outer.Release(ctx) // a loss concerns the inner lease too
	return inner
}

// logSuffix ends the key of the list to which Exec appends. It has no TTL.
const logSuffix = ":log"

func logKeyOf(lock lockSpec) string { return "{" + keyOf(lock) + "}" + logSuffix }

// exec appends the call's name to the lock's list on the server. Some calls give up before the answer,
// so that their request can outlive the hold.
func (c *call) exec(lease *lockkeeper.Lease) {
	ctx, cancel := context.WithTimeout(context.Background(), []time.Duration{20 * time.Millisecond, time.Second}[c.rng.IntN(2)])
	defer cancel()

	c.note(event{What: execs, Text: dark})
	switch _, err := lease.Exec(ctx, "RPUSH", logKeyOf(c.spec), c.w.Name+" "+strconv.FormatInt(c.id, 10)); kindOf(err) {
	case "":
		c.note(event{What: execs, Text: yes})
	case kindLost, kindNotHeld, kindClosed, kindContext:
		c.note(event{What: execs, Text: no})
	case kindUnavailable:
	default:
		if !errors.As(err, new(*lockkeeper.ReplyError)) {
			c.reportViolation("Exec: %v", err)
		}
	}
}

// readLogs writes down which calls of Exec the server has run, in their order.
func (r *round) readLogs(ctx context.Context) error {
	for _, lock := range r.Locks {
		reply, err := r.redis.do(ctx, "LRANGE", logKeyOf(lock), "0", "-1")
		if err != nil {
			return fmt.Errorf("read the writes of Exec: %w", err)
		}

		for i, entry := range reply.([]any) {
			who, id, _ := strings.Cut(entry.(string), " ")
			r.journal.write(event{What: ran, Who: who, Call: int64(digits(id)), Name: lock.Name, N: int64(i)})
		}
	}

	return nil
}
