package locksim

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// restartLocks are the kinds of lock that a holder can have. Each excludes the mutex "a".
var restartLocks = []func(*lockkeeper.Client) *lockkeeper.Lock{
	func(c *lockkeeper.Client) *lockkeeper.Lock { return c.Mutex("a") },
	func(c *lockkeeper.Client) *lockkeeper.Lock {
		return c.Mutex("a", lockkeeper.WithMaxHold(8*time.Second))
	},
	func(c *lockkeeper.Client) *lockkeeper.Lock { return c.Semaphore("a", 1) },
	func(c *lockkeeper.Client) *lockkeeper.Lock { return c.All(c.Mutex("a"), c.Mutex("b")) },
}

// The server restarts empty under one holder, while other processes keep asking for its lock. The seed determines the kinds
// of lock, the Redis clients, the age of the lease and the downtime.
func TestRestartCancelsHolderFirst(t *testing.T) {
	first := envUint(t, "LOCKKEEPER_PIPE_SEED", 1)
	histories := envUint(t, "LOCKKEEPER_PIPE_HISTORIES", 100)

	for seed := first; seed < first+histories; seed++ {
		var sim *simulation
		synctest.Test(t, func(t *testing.T) { sim = playRestart(t, seed) })

		if len(sim.history.violations) > 0 {
			Result{Seed: seed, Lossy: true, Violations: sim.history.violations, sim: sim}.Tell(t.Output())
			t.Fail()
		}
	}
}

func playRestart(t *testing.T, seed uint64) *simulation {
	p := newParams(source(seed, paramsStream))
	p.calm()
	p.oneServer = true
	clear(p.margins)
	sim := newSimulation(seed, p)
	defer sim.server.close()
	defer sim.closeAll()

	for i := range p.clients {
		sim.slots = append(sim.slots, &slot{sim: sim, index: i})
		sim.slots[i].replace()
	}

	rng := source(seed, planStream)
	lease, err := pick(rng, restartLocks)(sim.slots[0].current().client).Try(t.Context())
	require.NoError(t, err, "seed", seed)
	held := pick(rng, []time.Duration{200 * time.Millisecond, 4 * time.Second})
	time.Sleep(upTo(rng, held))

	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()

	var callers sync.WaitGroup
	down := pick(rng, []time.Duration{time.Millisecond, 3 * time.Second})
	sim.strike(fault{Kind: emptied, Lasts: upTo(rng, down)}, rng)
	for _, s := range sim.slots[1:] {
		lock := pick(rng, restartLocks)(s.current().client)
		do := pick(rng, []func(context.Context, func(context.Context, *lockkeeper.Lease) error) error{lock.Do, lock.TryDo})
		callers.Go(func() {
			for sleep(ctx, 5*time.Millisecond) == nil {
				_ = do(ctx, func(context.Context, *lockkeeper.Lease) error { // it fails while the server is down
					if lease.Err() == nil {
						sim.reportViolation(s.current().name, "", "was admitted before the holder was canceled")
					}
					cancel()
					return nil
				})
			}
		})
	}
	callers.Wait()

	assert.ErrorIs(t, ctx.Err(), context.Canceled, "no caller was admitted, with seed", seed)
	return sim
}
