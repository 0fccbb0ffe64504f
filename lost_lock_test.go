package lockkeeper_test

// These tests cover a lock that Redis loses while its holder is working. See internal/lock/lockproto/lua/lost.lua.

import (
	"errors"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

const (
	ordersCounterKey = "{lockkeeper:orders}:lk-fence"

	longestPoll = 1250 * ms // one second, plus jitter
)

// A lostLock is the mutex "orders" with a holder and a waiter, which has polled a few times.
type lostLock struct {
	*contenders
	holderConn *fakeConn
	client     *lockkeeper.Client // the holder's
	lease      *lockkeeper.Lease
	waiter     <-chan acquireResult
}

func newLostLock(t *testing.T, holderTTL time.Duration) *lostLock {
	t.Helper()
	env := &lostLock{contenders: newContenders(t)}
	env.holderConn = env.redis.newConn()
	env.client = newClient(t, env.holderConn, lockkeeper.Config{TTL: holderTTL})
	env.lease = mustTry(t, env.client.Mutex("orders"))
	env.waiter = acquireAsync(t.Context(), env.lock)
	advanceClock(2 * time.Second)
	return env
}

func TestLostLockStaysClosedForHoldersTTL(t *testing.T) {
	for _, ttl := range []time.Duration{3 * time.Second, 10 * time.Second, 5 * time.Minute} {
		t.Run(ttl.String(), func(t *testing.T) {
			withFakeClock(t, func(t *testing.T) {
				env := newLostLock(t, ttl)
				second := acquireAsync(t.Context(), env.otherLock)
				advanceClock(time.Second)

				env.redis.Flush()
				lostAt := time.Now()

				var first acquireResult
				select {
				case first = <-env.waiter:
				case first = <-second:
				}
				require.NoError(t, first.err)
				assertInRange(t, first.at.Sub(lostAt), ttl, longestPoll+ttl+time.Second+10*ms)
				assert.Greater(t, first.lease.Fence(), env.lease.Fence())
			})
		})
	}
}

func TestHoldersReleaseReopensLostLock(t *testing.T) {
	tests := []struct {
		name         string
		releaseAfter time.Duration
		reopensIn    time.Duration
	}{
		{name: "before the next poll", releaseAfter: 0, reopensIn: longestPoll},
		{name: "while it is closed", releaseAfter: 3 * time.Second},
		{name: "after a renewal has failed", releaseAfter: 30 * time.Minute},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			withFakeClock(t, func(t *testing.T) {
				env := newLostLock(t, time.Hour)
				env.redis.Flush()
				env.redis.StepClock(-time.Minute) // only the counter can keep the next token higher
				advanceClock(tt.releaseAfter)
				requireWaiting(t, "the waiter", env.waiter)

				err := env.lease.Release(t.Context())
				advanceClock(tt.reopensIn)

				assert.ErrorIs(t, err, lockkeeper.ErrLost)
				assert.Greater(t, requireAcquired(t, "the waiter", env.waiter).Fence(), env.lease.Fence())
			})
		})
	}
}

// Redis's default settings save a snapshot only every few minutes, and the wait queue expires after one.
func TestOldSnapshotKeepsLockClosedUntilRelease(t *testing.T) {
	tests := []struct {
		name         string
		hasLock      bool
		releaseAfter time.Duration
	}{
		{name: "the lock has expired", releaseAfter: time.Minute},
		{name: "release before the next poll"},
		{name: "release of a restored lock before the next poll", hasLock: true},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			withFakeClock(t, func(t *testing.T) {
				const age = 2 * time.Minute
				env := newLostLock(t, time.Hour)
				advanceClock(age)

				env.redis.Set(ordersCounterKey, env.lease.Fence().String(), lockkeeper.DefaultFenceTTL-age)
				env.redis.Del(queueKey)
				env.redis.Del("{lockkeeper:orders}:lk-places")
				if !tt.hasLock {
					env.redis.Del(ordersKey)
				}
				advanceClock(tt.releaseAfter)
				requireWaiting(t, "the waiter", env.waiter)

				_ = env.lease.Release(t.Context())
				advanceClock(longestPoll)

				requireAcquired(t, "the waiter", env.waiter)
			})
		})
	}
}

func TestRetriedReleaseReopensLostLock(t *testing.T) {
	withFakeClock(t, func(t *testing.T) {
		env := newLostLock(t, time.Hour)
		env.conn.injectFault(failWith(errNetwork))
		env.holderConn.injectFault(once(failWith(errNetwork))) // a restart closes the connection
		env.redis.Flush()

		_ = env.lease.Release(t.Context()) // it can't tell whether its first request ran
		env.conn.injectFault(nil)
		advanceClock(longestPoll)

		requireAcquired(t, "the waiter", env.waiter)
	})
}

// The waiter's last poll saw the previous holder, whose release Redis has lost too.
func TestLaterHoldersReleaseReopensLostLock(t *testing.T) {
	withFakeClock(t, func(t *testing.T) {
		env := newLostLock(t, time.Hour)
		second := acquireAsync(t.Context(), env.otherLock)
		advanceClock(0)
		mustRelease(t, env.lease)
		next := requireAcquired(t, "the first waiter", env.waiter)
		env.redis.Flush()
		advanceClock(longestPoll)
		requireWaiting(t, "the waiter", second)

		assert.ErrorIs(t, next.Release(t.Context()), lockkeeper.ErrLost)

		requireAcquired(t, "the second waiter", second)
	})
}

func TestLostLockStaysClosed(t *testing.T) {
	tests := map[string]func(*testing.T, *lostLock){
		"if another waiter leaves": func(t *testing.T, env *lostLock) {
			env.redis.Flush()
			advanceClock(longestPoll)
			_, err := env.otherLock.Acquire(withTimeout(t, time.Second))
			assert.ErrorIs(t, err, lockkeeper.ErrHeld)
		},
		"if Redis loses it again": func(_ *testing.T, env *lostLock) {
			env.redis.Flush()
			advanceClock(longestPoll)
			env.redis.Flush()
		},
		"if the waiter was cut off for longer than the TTL": func(_ *testing.T, env *lostLock) {
			env.conn.injectFault(failWith(errNetwork))
			advanceClock(5 * time.Minute)
			env.redis.Flush()
			env.conn.injectFault(nil)
		},
	}
	for name, lose := range tests {
		t.Run(name, func(t *testing.T) {
			withFakeClock(t, func(t *testing.T) {
				env := newLostLock(t, time.Minute)

				lose(t, env)
				advanceClock(50 * time.Second)

				requireWaiting(t, "the waiter", env.waiter)
			})
		})
	}
}

func TestLostLockStaysClosedToOtherKindsOfWaiter(t *testing.T) {
	tests := map[string]func(holders, other *lockkeeper.Client) *lockkeeper.Lock{
		"in the holder's process": func(holders, _ *lockkeeper.Client) *lockkeeper.Lock { return holders.Mutex("orders") },
		"reader":                  func(_, other *lockkeeper.Client) *lockkeeper.Lock { return other.Shared("orders") },
		"multi-lock": func(_, other *lockkeeper.Client) *lockkeeper.Lock {
			return other.All(other.Mutex("orders"), other.Mutex("stock"))
		},
	}
	for name, lockOf := range tests {
		t.Run(name, func(t *testing.T) {
			withFakeClock(t, func(t *testing.T) {
				redis := newFakeRedis()
				holders := newClient(t, redis.newConn(), lockkeeper.Config{})
				lease := mustTry(t, holders.Mutex("orders"))
				waiter := acquireAsync(t.Context(), lockOf(holders, newClient(t, redis.newConn(), lockkeeper.Config{})))
				advanceClock(time.Second)

				redis.Flush()
				advanceClock(5 * time.Second)
				requireWaiting(t, "the waiter", waiter)
				assert.ErrorIs(t, lease.Release(t.Context()), lockkeeper.ErrLost)

				requireAcquired(t, "the waiter", waiter)
			})
		})
	}
}

func TestWaiterNeedsProofOfLoss(t *testing.T) {
	tests := map[string]func(*testing.T, *lostLock){
		"only the lock is deleted": func(*testing.T, *lostLock) {},
		"the queue is gone too": func(_ *testing.T, env *lostLock) {
			env.redis.Del(queueKey)
			env.redis.Del("{lockkeeper:orders}:lk-places")
		},
		"the hold has outlasted FenceTTL": func(*testing.T, *lostLock) { advanceClock(lockkeeper.DefaultFenceTTL + time.Minute) },
		"the waiter was cut off until the counter expired": func(t *testing.T, env *lostLock) {
			env.conn.injectFault(failWith(errNetwork))
			advanceClock(lockkeeper.DefaultFenceTTL + time.Minute)
			assertNoKey(t, env.redis, ordersCounterKey)
			env.conn.injectFault(nil)
		},
	}
	for name, prepare := range tests {
		t.Run(name, func(t *testing.T) {
			withFakeClock(t, func(t *testing.T) {
				env := newLostLock(t, time.Hour)
				prepare(t, env)

				env.redis.Del(ordersKey)
				advanceClock(longestPoll)

				requireAcquired(t, "the waiter", env.waiter)
			})
		})
	}
}

func TestOnlyLostMutexStaysClosed(t *testing.T) {
	tests := map[string]func(*testing.T, *fakeRedis, *lockkeeper.Client){
		"SET NX":    func(_ *testing.T, redis *fakeRedis, _ *lockkeeper.Client) { redis.Set(ordersKey, "other", time.Hour) },
		"reader":    func(t *testing.T, _ *fakeRedis, c *lockkeeper.Client) { mustTry(t, c.Shared("orders")) },
		"semaphore": func(t *testing.T, _ *fakeRedis, c *lockkeeper.Client) { mustTry(t, c.Semaphore("orders", 1)) },
		"ticket": func(t *testing.T, _ *fakeRedis, c *lockkeeper.Client) {
			require.NoError(t, errOf(mustTry(t, c.Mutex("orders")).Pass(t.Context(), time.Hour)))
		},
	}
	for name, hold := range tests {
		t.Run(name, func(t *testing.T) {
			withFakeClock(t, func(t *testing.T) {
				env := newContenders(t)
				hold(t, env.redis, newClient(t, env.redis.newConn(), lockkeeper.Config{TTL: time.Hour}))
				waiter := acquireAsync(t.Context(), env.lock)
				advanceClock(2 * time.Second)

				env.redis.Flush()
				advanceClock(longestPoll)

				requireAcquired(t, "the waiter", waiter)
			})
		})
	}
}

func TestClosedLockNamesNoHolder(t *testing.T) {
	withFakeClock(t, func(t *testing.T) {
		env := newLostLock(t, time.Hour)
		env.redis.Flush()
		advanceClock(longestPoll)

		state, err := env.client.Inspect(t.Context(), "orders")
		require.NoError(t, err)
		assert.Equal(t, state, lockkeeper.State{Name: "orders", Left: env.redis.TTL(ordersKey).Round(ms), LostFence: env.lease.Fence()})
		assert.ErrorIs(t, errOf(env.client.Election("orders").Leader(t.Context())), lockkeeper.ErrNotHeld)
		for listed := range env.client.List(t.Context(), "*") {
			t.Errorf("List yielded %+v, want nothing", listed)
		}

		for _, match := range []string{"*", "orders"} {
			for listed := range env.client.Queues(t.Context(), match) {
				t.Errorf("Queues(%q) yielded %+v, want nothing", match, listed)
			}

			var fences []lockkeeper.Fence
			for listed, err := range env.client.QueuesWithLost(t.Context(), match) {
				require.NoError(t, err)
				fences = append(fences, listed.LostFence)
			}
			assert.SliceEqual(t, fences, []lockkeeper.Fence{env.lease.Fence()}, match)
		}

		var held *lockkeeper.HeldError
		require.True(t, errors.As(errOf(env.otherLock.Try(t.Context())), &held), "Try must fail with a HeldError")
		assert.True(t, held.Lost, "the error must report the loss")
		assert.Equal(t, held.Holder, lockkeeper.Holder{})
		assert.Contains(t, held.Error(), "Redis lost the lock")
	})
}

func TestBreakReopensLostLock(t *testing.T) {
	withFakeClock(t, func(t *testing.T) {
		env := newLostLock(t, time.Hour)
		env.redis.Flush()
		advanceClock(longestPoll)

		require.NoError(t, env.client.Break(t.Context(), "orders", env.lease.Fence()))

		requireAcquired(t, "the waiter", env.waiter)
	})
}
