package lockkeeper_test

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/hosttest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// bind returns a context that is bound to the lease until the end of the test.
func bind(t *testing.T, lease *lockkeeper.Lease, parent context.Context) context.Context {
	ctx, cancel := lease.Bind(parent)
	t.Cleanup(cancel)
	return ctx
}

// isDone reads only the channel, because the Err method of a bound context would detect a loss by itself.
func isDone(ctx context.Context) bool {
	select {
	case <-ctx.Done():
		return true
	default:
		return false
	}
}

func TestBlockedLoggerDoesNotStopRenewals(t *testing.T) {
	withFakeClock(t, func(t *testing.T) {
		redis := newFakeRedis()
		conn := redis.newConn()
		gate := hosttest.NewGate(t)
		client := newClient(t, conn, lockkeeper.Config{Logger: gate.Logger()})
		other := newClient(t, redis.newConn(), lockkeeper.Config{})
		kept := mustTry(t, client.Mutex("kept", lockkeeper.WithTTL(time.Second)))
		mustTry(t, other.Mutex("busy"))
		conn.failSubscribe(errNetwork)
		gate.Block()

		waiter := acquireAsync(t.Context(), client.Mutex("busy")) // logs that Pub/Sub is unavailable
		advanceClock(time.Second)
		conn.injectFault(forScripts(failWith(errNetwork), "acquire")) // logs an outage
		advanceClock(time.Minute)

		assert.Greater(t, gate.Blocked(), 0)
		assert.NoError(t, kept.Err())
		requireHeld(t, other.Mutex("kept"))
		conn.injectFault(nil)
		closeClient(t, client)
		assert.ErrorIs(t, (<-waiter).err, lockkeeper.ErrClosed)
	})
}

func TestCloseDoesNotWaitForBlockedLogger(t *testing.T) {
	withFakeClock(t, func(t *testing.T) {
		conn := newFakeRedis().newConn()
		gate := hosttest.NewGate(t)
		client := newClient(t, conn, lockkeeper.Config{Logger: gate.Logger()})
		mustTry(t, client.Mutex("orders"))
		conn.injectFault(dropRequests)
		gate.Block()
		start := time.Now()

		_ = client.Close(withTimeout(t, time.Second)) // logs the lock that it leaves behind

		assert.Equal(t, gate.Blocked(), 1)
		assertElapsedAtMost(t, "Close", start, 1500*ms)
	})
}

func TestCloseWaitsForSlowLogger(t *testing.T) {
	withFakeClock(t, func(t *testing.T) {
		const locks = 1200 // more than the queue of a blocked logger holds
		conn := newFakeRedis().newConn()
		log := new(logBuffer)
		slow := &slog.HandlerOptions{ReplaceAttr: func(_ []string, attr slog.Attr) slog.Attr {
			time.Sleep(50 * ms)
			return attr
		}}
		client := newClient(t, conn, lockkeeper.Config{Logger: slog.New(slog.NewTextHandler(log, slow))})
		for i := range locks {
			mustTry(t, client.Mutex(fmt.Sprint(i)))
		}
		conn.injectFault(dropRequests)

		_ = client.Close(withTimeout(t, time.Second))

		assert.Equal(t, strings.Count(log.String(), "lock not released at close"), locks)
	})
}

func TestBlockedHookDoesNotDelayCancellationOrRenewal(t *testing.T) {
	losses := map[string]func(*fakeRedis, *fakeConn){
		"expired":          func(_ *fakeRedis, conn *fakeConn) { conn.injectFault(failWith(errNetwork)) },
		"found by renewal": func(redis *fakeRedis, _ *fakeConn) { redis.Flush() },
	}
	for _, blockedHook := range []string{"lose", "end", "renew"} {
		for name, lose := range losses {
			t.Run(blockedHook+"/"+name, func(t *testing.T) {
				withFakeClock(t, func(t *testing.T) {
					redis := newFakeRedis()
					conn := redis.newConn()
					gate := hosttest.NewGate(t)
					log := &traceLog{on: map[string]func(){blockedHook: gate.Pass}}
					client := newClient(t, conn, lockkeeper.Config{Trace: log.trace()})
					var work []context.Context
					for i := range 50 {
						lock := client.Mutex(fmt.Sprint(i), lockkeeper.Reentrant())
						outer := bind(t, mustTry(t, lock), t.Context())
						inner, err := lock.Try(outer)
						require.NoError(t, err)
						work = append(work, outer, bind(t, inner, t.Context()))
					}
					gate.Block()

					lose(redis, conn)
					advanceClock(lockkeeper.DefaultTTL)
					for i, ctx := range work {
						require.True(t, isDone(ctx), "context", i)
					}

					conn.injectFault(nil)
					later := mustTry(t, client.Mutex("later"))
					advanceClock(time.Minute)
					blocked := gate.Blocked()
					advanceClock(time.Minute)
					assert.NoError(t, later.Err())
					assert.Greater(t, blocked, 0)
					assert.Equal(t, gate.Blocked(), blocked, "later calls must be queued")

					gate.Unblock()
					advanceClock(0)
					events := "\n" + strings.Join(log.drain(), "\n")
					assert.Equal(t, strings.Count(events, "\nlose "), len(work))
					assert.Equal(t, strings.Count(events, "\nend "), len(work))
				})
			})
		}
	}
}

func TestBlockedEndHookDoesNotHangClose(t *testing.T) {
	withFakeClock(t, func(t *testing.T) {
		redis := newFakeRedis()
		gate := hosttest.NewGate(t)
		trace := &lockkeeper.Trace{End: func(lockkeeper.EndTrace) { gate.Pass() }}
		client := newClient(t, redis.newConn(), lockkeeper.Config{Trace: trace})
		mustTry(t, client.Mutex("a"))
		mustTry(t, client.Mutex("b"))
		gate.Block()
		start := time.Now()

		closed := async(func() error { return client.Close(context.Background()) })
		advanceClock(0)

		assertNoKey(t, redis, "lockkeeper:a")
		assertNoKey(t, redis, "lockkeeper:b")
		assert.NoError(t, receiveOrFail(t, "Close", closed))
		assertElapsed(t, start, 10*time.Second)
	})
}

func TestCloseWaitsForSlowHooks(t *testing.T) {
	withFakeClock(t, func(t *testing.T) {
		const leases = 10
		redis := newFakeRedis()
		var calls atomic.Int32
		trace := &lockkeeper.Trace{Lose: func(lockkeeper.LoseTrace) {
			time.Sleep(5 * time.Second)
			calls.Add(1)
		}}
		client := newClient(t, redis.newConn(), lockkeeper.Config{Trace: trace})
		for i := range leases {
			mustTry(t, client.Mutex(fmt.Sprint(i)))
		}
		redis.Flush()

		closeClient(t, client)

		assert.Equal(t, calls.Load(), leases)
	})
}

func TestSlowRenewHookBuildsNoBacklogForClose(t *testing.T) {
	withFakeClock(t, func(t *testing.T) {
		trace := &lockkeeper.Trace{Renew: func(lockkeeper.RenewTrace) { time.Sleep(time.Second) }}
		client := newClient(t, newFakeRedis().newConn(), lockkeeper.Config{Trace: trace})
		mustTry(t, client.Mutex("orders", lockkeeper.WithTTL(time.Second))) // three renewals per second
		advanceClock(time.Minute)
		start := time.Now()

		closeClient(t, client)

		assertElapsedAtMost(t, "Close", start, time.Second)
	})
}

func TestSlowLoseHookDoesNotDelayOtherLossesFoundByRenewals(t *testing.T) {
	withFakeClock(t, func(t *testing.T) {
		const leases = 50
		redis := newFakeRedis()
		var calls atomic.Int32
		trace := &lockkeeper.Trace{Lose: func(lockkeeper.LoseTrace) {
			time.Sleep(time.Second)
			calls.Add(1)
		}}
		client := newClient(t, redis.newConn(), lockkeeper.Config{Trace: trace})
		for i := range leases {
			mustTry(t, client.Mutex(fmt.Sprint(i)))
		}

		redis.Flush()
		advanceClock(lockkeeper.DefaultTTL)

		assert.Equal(t, calls.Load(), leases)
		closeClient(t, client)
	})
}

func TestHooksRunBeforeExtendReportsLoss(t *testing.T) {
	withFakeClock(t, func(t *testing.T) {
		env, log, _ := setupTrace(t)
		lease := mustTry(t, env.lock)
		log.drain()
		log.on["end"] = func() { time.Sleep(time.Second) }
		env.redis.Flush()

		assert.ErrorIs(t, lease.Extend(t.Context(), time.Minute), lockkeeper.ErrLost)

		log.assertEvents(t, "end orders", "lose orders lease lost", "renew 1 took=1s <nil>")
	})
}

func TestBlockedParentContextDoesNotDelayCancellationOrRenewal(t *testing.T) {
	for name, newParent := range hosttest.Contexts {
		t.Run(name, func(t *testing.T) {
			withFakeClock(t, func(t *testing.T) {
				gate := hosttest.NewGate(t)
				parent := newParent(t.Context(), gate)
				client := newClient(t, newFakeRedis().newConn(), lockkeeper.Config{})
				kept := mustTry(t, client.Mutex("kept"))
				lost := mustTry(t, client.Mutex("lost", lockkeeper.WithMaxHold(time.Second)))
				first, second := bind(t, lost, parent), bind(t, lost, parent)
				advanceClock(0)
				gate.Block()
				defer gate.Unblock()

				advanceClock(time.Minute)

				assert.True(t, isDone(first))
				assert.True(t, isDone(second))
				assert.NoError(t, kept.Err())
				assert.Equal(t, gate.Blocked(), 0)
			})
		})
	}
}

// Losing the first lock cancels the wait for the second.
func TestBlockedContextOfAllDoesNotStopRenewals(t *testing.T) {
	withFakeClock(t, func(t *testing.T) {
		redis := newFakeRedis()
		conn := redis.newConn()
		gate := hosttest.NewGate(t)
		client := newClient(t, conn, lockkeeper.Config{})
		mustTry(t, newClient(t, redis.newConn(), lockkeeper.Config{}).Mutex("b"))
		ctx, cancel := context.WithCancel(t.Context())
		waiter := acquireAsync(hosttest.Contexts["wrapper"](ctx, gate), client.All(client.Mutex("a"), client.Mutex("b")))
		advanceClock(time.Second)
		gate.Block()

		conn.injectFault(forScripts(failWith(errNetwork), "renew"))
		advanceClock(lockkeeper.DefaultTTL)
		conn.injectFault(nil)
		later := mustTry(t, client.Mutex("later"))
		advanceClock(time.Minute)

		assert.NoError(t, later.Err())
		cancel()
		gate.Unblock()
		assert.Error(t, (<-waiter).err)
	})
}

// The Redis client's hooks read the holder's context during a renewal, which is shared with other leases.
func TestBlockedContextValueDoesNotStopRenewals(t *testing.T) {
	withFakeClock(t, func(t *testing.T) {
		type traceKey struct{}
		conn := newFakeRedis().newConn()
		gate := hosttest.NewGate(t)
		lease, err := newClient(t, conn, lockkeeper.Config{}).Mutex("orders").Try(hosttest.Contexts["wrapper"](t.Context(), gate))
		require.NoError(t, err)
		conn.injectFault(func(ctx context.Context, _ call, run func() (any, error)) (any, error) {
			_ = ctx.Value(traceKey{})
			return run()
		})
		gate.Block()

		advanceClock(time.Minute)

		assert.NoError(t, lease.Err())
		assert.Equal(t, gate.Blocked(), 1)
	})
}

// Each use of the context calls the client, which deadlocks if the client's mutex is held.
func TestContextIsNotCalledUnderClientMutex(t *testing.T) {
	locks := map[string]func(*lockkeeper.Client) *lockkeeper.Lock{
		"Mutex":     func(c *lockkeeper.Client) *lockkeeper.Lock { return c.Mutex("a") },
		"Semaphore": func(c *lockkeeper.Client) *lockkeeper.Lock { return c.Semaphore("a", 1) },
		"All":       func(c *lockkeeper.Client) *lockkeeper.Lock { return c.All(c.Mutex("a"), c.Mutex("b")) },
		"Reentrant": func(c *lockkeeper.Client) *lockkeeper.Lock { return c.Mutex("a", lockkeeper.Reentrant()) },
	}
	for name, newLock := range locks {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			client, err := lockkeeper.New(newFakeRedis().newConn(), lockkeeper.Config{TTL: time.Hour})
			require.NoError(t, err)
			lock := newLock(client)
			probe := mustTry(t, client.Mutex("probe"))
			probing := func(ctx context.Context) context.Context {
				return hosttest.Intercept(ctx, func() { probe.Deadline() })
			}

			result := async(func() error {
				return lock.Do(probing(t.Context()), func(ctx context.Context, _ *lockkeeper.Lease) error {
					_, _ = lock.Try(probing(ctx)) // a reentrant call gets the turn that the next one waits for
					short, cancel := context.WithTimeout(ctx, 20*ms)
					defer cancel()
					_, _ = lock.Acquire(probing(short))
					return nil
				})
			})

			assert.NoError(t, receiveOrFail(t, "Do", result))
			closeClient(t, client)
		})
	}
}
