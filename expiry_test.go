package lockkeeper_test

import (
	"context"
	"errors"
	"fmt"
	"math"
	"runtime"
	"testing"
	"testing/synctest"
	"time"
	"weak"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// assertExpiresIn checks that a lease is lost d from now, because of its expiry.
func assertExpiresIn(t *testing.T, lease *lockkeeper.Lease, d time.Duration) {
	t.Helper()
	start := time.Now()
	select {
	case <-lease.Done():
	case <-time.After(d + time.Minute):
	}
	assertElapsed(t, start, d)
	assert.ErrorIs(t, lease.Err(), lockkeeper.ErrLost)
	assert.ErrorContains(t, lease.Err(), "not extended")
}

// assertFreedIn checks that a Redis key disappears d from now.
func assertFreedIn(t *testing.T, redis keyReader, key string, d time.Duration) {
	t.Helper()
	advanceClock(d - ms)
	assertKeyExists(t, redis, key)
	advanceClock(2 * ms)
	assertNoKey(t, redis, key)
}

func TestExpiryEndsALeaseThatIsNotExtended(t *testing.T) {
	tests := []struct {
		name        string
		expiry, ttl time.Duration
	}{
		{name: "minimum", expiry: 10 * ms, ttl: 10 * time.Second},
		{name: "shorter than the TTL", expiry: time.Second, ttl: time.Hour},
		{name: "equal to the TTL", expiry: 500 * ms, ttl: 500 * ms},
		{name: "longer than the TTL", expiry: 5 * time.Minute, ttl: 10 * time.Second},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			withFakeClock(t, func(t *testing.T) {
				env := setupLease(t, lockkeeper.WithExpiry(tt.expiry), lockkeeper.WithTTL(tt.ttl))

				env.requireLostAfter(t, tt.expiry)

				assertFreedIn(t, env.redis, ordersKey, tt.ttl/10)
			})
		})
	}
}

func TestExtendMovesTheExpiry(t *testing.T) {
	const expiry = 20 * time.Second
	tests := []struct {
		name string
		d    time.Duration
	}{
		{name: "earlier", d: 500 * ms},
		{name: "later", d: time.Minute},
		{name: "beyond the TTL", d: 2 * longTTL},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			forEachLockKind(t, func(t *testing.T, env *lockFixture) {
				lease := mustTry(t, env.newLock(lockkeeper.WithExpiry(expiry)))
				advanceClock(expiry / 2)

				require.NoError(t, lease.Extend(t.Context(), tt.d))

				assertExpiresIn(t, lease, tt.d)
				assert.ErrorIs(t, lease.Extend(t.Context(), time.Hour), lockkeeper.ErrLost)
				assertFreedIn(t, env.redis, fixtureKey, longMargin)
			})
		})
	}
}

func TestExtendOfAnExpiryRenewsWithTheLocksTTL(t *testing.T) {
	tests := []struct {
		name string
		d    time.Duration
	}{
		{name: "shorter than the TTL", d: time.Second},
		{name: "longer than the TTL", d: 24 * time.Hour},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			forEachLockKind(t, func(t *testing.T, env *lockFixture) {
				lease := mustTry(t, env.newLock(lockkeeper.WithExpiry(time.Minute)))
				advanceClock(30 * time.Second)

				require.NoError(t, lease.Extend(t.Context(), tt.d))

				assert.Equal(t, env.redis.TTL(fixtureKey), longTTL)
			})
		})
	}
}

func TestCrashAfterALongExtendCostsOnlyTheTTL(t *testing.T) {
	withFakeClock(t, func(t *testing.T) {
		env := setupLease(t, lockkeeper.WithExpiry(time.Second))
		require.NoError(t, env.lease.Extend(t.Context(), time.Hour))

		env.conn.injectFault(dropRequests)

		env.requireLostAfter(t, leaseValidity)
		assertFreedIn(t, env.redis, ordersKey, lockkeeper.DefaultTTL-leaseValidity)
	})
}

func TestExtendJustBeforeTheExpiryKeepsTheLease(t *testing.T) {
	const expiry = 3 * lockkeeper.DefaultTTL
	tests := []struct {
		name    string
		fault   fault
		wantErr error
	}{
		{name: "reply after the old expiry", fault: addLatency(20*ms, 20*ms)},
		{name: "connection error", fault: failWith(errNetwork), wantErr: lockkeeper.ErrUnavailable},
		{name: "lost request", fault: dropRequests, wantErr: lockkeeper.ErrUnavailable},
		{name: "lost reply", fault: dropReplies, wantErr: lockkeeper.ErrUnavailable},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			withFakeClock(t, func(t *testing.T) {
				env := setupLease(t, lockkeeper.WithExpiry(expiry))
				advanceClock(expiry - time.Nanosecond)
				env.conn.injectFault(tt.fault)
				time.AfterFunc(3*time.Second, func() { env.conn.injectFault(nil) })
				end := time.Now().Add(time.Minute)

				err := env.lease.Extend(t.Context(), time.Minute)

				assert.ErrorIs(t, err, tt.wantErr)
				assertExpiresIn(t, env.lease, time.Until(end))
			})
		})
	}
}

func TestExtendAtTheExpiryIsTooLate(t *testing.T) {
	forEachLockKind(t, func(t *testing.T, env *lockFixture) {
		lease := mustTry(t, env.newLock(lockkeeper.WithExpiry(time.Second)))
		time.Sleep(time.Second)

		err := lease.Extend(t.Context(), time.Hour)

		assert.ErrorIs(t, err, lockkeeper.ErrLost)
		assertFreedIn(t, env.redis, fixtureKey, longMargin)
	})
}

// Extend must return in time for the next call, although Redis is unresponsive for longer than the expiry.
func TestShortExpirySurvivesAnOutageThatTheTTLCovers(t *testing.T) {
	const expiry, step, outage = 500 * ms, 200 * ms, 5 * time.Second
	withFakeClock(t, func(t *testing.T) {
		env := setupLease(t, lockkeeper.WithExpiry(expiry))
		env.conn.injectFault(dropRequests)

		for time.Since(env.start) < outage {
			time.Sleep(step)
			require.ErrorIs(t, env.lease.Extend(t.Context(), expiry), lockkeeper.ErrUnavailable)
			require.NoError(t, env.lease.Err())
		}
		env.conn.injectFault(nil)

		require.NoError(t, env.lease.Extend(t.Context(), time.Minute))
		assertExpiresIn(t, env.lease, time.Minute)
	})
}

func TestShortenedExpiryEndsWhileExtendIsInFlight(t *testing.T) {
	withFakeClock(t, func(t *testing.T) {
		env := setupLease(t, lockkeeper.WithExpiry(time.Hour))
		synctest.Wait()
		env.conn.injectFault(once(delayReplies(time.Second)))

		extended := async(func() error { return env.lease.Extend(t.Context(), 20*ms) })

		env.requireLostAfter(t, 20*ms)
		assert.Error(t, <-extended)
	})
}

func TestExtendOfAnExpirySendsOneRequest(t *testing.T) {
	const calls = 100
	withFakeClock(t, func(t *testing.T) {
		env := setupLease(t, lockkeeper.WithExpiry(500*ms))
		env.conn.injectFault(addLatency(ms, ms))

		for range calls {
			advanceClock(300 * ms)
			require.NoError(t, env.lease.Extend(t.Context(), 500*ms))
		}

		assert.Equal(t, env.conn.requestCount("renew"), calls)
	})
}

func TestExtendOfAnExpiryDetectsALostKey(t *testing.T) {
	withFakeClock(t, func(t *testing.T) {
		env := setupLease(t, lockkeeper.WithExpiry(5*time.Second))
		env.redis.Del(ordersKey)

		assert.ErrorIs(t, env.lease.Extend(t.Context(), time.Second), lockkeeper.ErrLost)
	})
}

func TestRejectedExtendLeavesTheExpiry(t *testing.T) {
	tests := []struct {
		name       string
		d          time.Duration
		isCanceled bool
		want       error
	}{
		{name: "zero", d: 0, want: lockkeeper.ErrInvalid},
		{name: "negative", d: -time.Second, want: lockkeeper.ErrInvalid},
		{name: "just under 10 ms", d: 10*ms - 1, want: lockkeeper.ErrInvalid},
		{name: "canceled context", d: time.Hour, isCanceled: true, want: context.Canceled},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			forEachLockKind(t, func(t *testing.T, env *lockFixture) {
				lease := mustTry(t, env.newLock(lockkeeper.WithExpiry(time.Second)))
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				if tt.isCanceled {
					cancel()
				}

				assert.ErrorIs(t, lease.Extend(ctx, tt.d), tt.want)

				assertExpiresIn(t, lease, time.Second)
			})
		})
	}
}

func TestExpiryHasNoUpperLimit(t *testing.T) {
	withFakeClock(t, func(t *testing.T) {
		client := newClient(t, newFakeRedis().newConn(), lockkeeper.Config{FailoverPause: lockkeeper.DefaultTTL})
		lease := mustAcquire(t, client.Mutex("orders", lockkeeper.WithExpiry(time.Minute)))

		require.NoError(t, lease.Extend(t.Context(), math.MaxInt64))
		advanceClock(2 * time.Minute)
		require.NoError(t, lease.Extend(t.Context(), time.Minute))

		assertExpiresIn(t, lease, time.Minute)
	})
}

func TestInvalidExpiry(t *testing.T) {
	type options = []lockkeeper.Option
	expiry := lockkeeper.WithExpiry(time.Minute)
	tests := []struct {
		name string
		opts options
	}{
		{name: "zero", opts: options{lockkeeper.WithExpiry(0)}},
		{name: "negative", opts: options{lockkeeper.WithExpiry(-time.Second)}},
		{name: "just under 10 ms", opts: options{lockkeeper.WithExpiry(10*ms - 1)}},
		{name: "before WithMaxHold", opts: options{expiry, lockkeeper.WithMaxHold(time.Hour)}},
		{name: "after WithMaxHold", opts: options{lockkeeper.WithMaxHold(time.Hour), expiry}},
		{name: "before Reentrant", opts: options{expiry, lockkeeper.Reentrant()}},
		{name: "after Reentrant", opts: options{lockkeeper.Reentrant(), expiry}},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			testInvalidLock(t, func(c *lockkeeper.Client) *lockkeeper.Lock { return c.Mutex("a", tt.opts...) })
		})
		t.Run(tt.name+" in Adopt", func(t *testing.T) {
			withFakeClock(t, func(t *testing.T) {
				env := setupLease(t)
				ticket, err := env.lease.Pass(t.Context(), time.Hour)
				require.NoError(t, err)

				assert.ErrorIs(t, errOf(env.client.Adopt(t.Context(), ticket, tt.opts...)), lockkeeper.ErrInvalid)
			})
		})
	}
}

func TestAllRejectsAnExpiryOnOnlySomeLocks(t *testing.T) {
	expiry := lockkeeper.WithExpiry(time.Minute)
	tests := map[string]func(*lockkeeper.Client) *lockkeeper.Lock{
		"first":         func(c *lockkeeper.Client) *lockkeeper.Lock { return c.All(c.Mutex("a", expiry), c.Mutex("b")) },
		"last":          func(c *lockkeeper.Client) *lockkeeper.Lock { return c.All(c.Mutex("a"), c.Mutex("b", expiry)) },
		"repeated name": func(c *lockkeeper.Client) *lockkeeper.Lock { return c.All(c.Mutex("a"), c.Mutex("a", expiry)) },
		"nested":        func(c *lockkeeper.Client) *lockkeeper.Lock { return c.All(c.Mutex("a"), c.All(c.Mutex("b", expiry))) },
	}
	for name, build := range tests {
		t.Run(name, func(t *testing.T) { testInvalidLock(t, build) })
	}
}

func TestExtendMovesTheExpiryOfALargeMultiLockDuringAnOutage(t *testing.T) {
	const count = 100 // more than Extend renews concurrently
	withFakeClock(t, func(t *testing.T) {
		conn := newFakeRedis().newConn()
		client := newClient(t, conn, lockkeeper.Config{TTL: longTTL})
		var locks []*lockkeeper.Lock
		for i := range count {
			locks = append(locks, client.Mutex(fmt.Sprint("part-", i), lockkeeper.WithExpiry(time.Second)))
		}
		lease := mustTry(t, client.All(locks...))
		conn.injectFault(dropRequests)
		end := time.Now().Add(time.Minute)

		err := lease.Extend(withTimeout(t, 2*time.Second), time.Minute)
		conn.injectFault(nil)

		assert.ErrorIs(t, err, lockkeeper.ErrUnavailable)
		assertExpiresIn(t, lease, time.Until(end))
	})
}

func TestExtendOfOnePartMovesOnlyItsExpiry(t *testing.T) {
	withFakeClock(t, func(t *testing.T) {
		client := newClient(t, newFakeRedis().newConn(), lockkeeper.Config{})
		expiry := lockkeeper.WithExpiry(time.Second)
		lease := mustTry(t, client.All(client.Mutex("a", expiry), client.Mutex("b", expiry)))

		require.NoError(t, lease.Of("a").Extend(t.Context(), time.Minute))

		assertExpiresIn(t, lease, time.Second)
		assert.ErrorIs(t, lease.Extend(t.Context(), time.Hour), lockkeeper.ErrLost)
		assertExpiresIn(t, lease.Of("a"), time.Minute-time.Second)
	})
}

func TestExpiryOfAMultiLockStartsWithItsLastLock(t *testing.T) {
	withFakeClock(t, func(t *testing.T) {
		redis := newFakeRedis()
		client := redis.newClient(t)
		expiry := lockkeeper.WithExpiry(time.Second)
		blocker := mustTry(t, redis.newClient(t).Mutex("b"))
		waiter := acquireAsync(t.Context(), client.All(client.Mutex("a", expiry), client.Mutex("b", expiry)))
		advanceClock(time.Minute)

		mustRelease(t, blocker)

		assertExpiresIn(t, requireAcquired(t, "the multi-lock", waiter), time.Second)
	})
}

func TestNestedLeaseMovesTheOuterExpiry(t *testing.T) {
	forEachLockKind(t, func(t *testing.T, env *lockFixture) {
		outer := mustTry(t, env.newLock(lockkeeper.WithExpiry(time.Second)))
		ctx, cancel := outer.Bind(t.Context())
		defer cancel()

		err := env.newLock(lockkeeper.Reentrant()).Do(ctx, func(ctx context.Context, inner *lockkeeper.Lease) error {
			return inner.Extend(ctx, time.Hour)
		})

		require.NoError(t, err)
		assert.Equal(t, env.redis.TTL(fixtureKey), longTTL)
		assertExpiresIn(t, outer, time.Hour)
	})
}

func TestNestedLeaseKeepsTheExpiryAfterTheOuterIsReleased(t *testing.T) {
	withFakeClock(t, func(t *testing.T) {
		env := setupLease(t, lockkeeper.WithExpiry(time.Second))
		inner, err := env.client.Mutex("orders", lockkeeper.Reentrant()).Try(env.ctx)
		require.NoError(t, err)
		mustRelease(t, env.lease)

		require.NoError(t, inner.Extend(t.Context(), time.Minute))

		assert.ErrorIs(t, env.lease.Extend(t.Context(), time.Hour), lockkeeper.ErrNotHeld)
		assertExpiresIn(t, inner, time.Minute)
	})
}

func TestEachTurnHasItsOwnExpiry(t *testing.T) {
	withFakeClock(t, func(t *testing.T) {
		env := newContenders(t, lockkeeper.WithExpiry(time.Minute))
		first := env.acquireAfterWaiting(t)
		next := acquireAsync(t.Context(), env.lock)
		synctest.Wait()
		require.NoError(t, first.Extend(t.Context(), time.Hour))

		mustRelease(t, first)
		second := requireAcquired(t, "the local waiter", next)

		require.Equal(t, second.Owner(), first.Owner()+".1", "the handoff must be local")
		assert.ErrorIs(t, first.Extend(t.Context(), time.Hour), lockkeeper.ErrNotHeld)
		assertExpiresIn(t, second, time.Minute)
	})
}

func TestWaiterGetsAnExpiredLockAfterTheMargin(t *testing.T) {
	const expiry, margin = time.Minute, 6 * time.Second
	withFakeClock(t, func(t *testing.T) {
		env := newContenders(t, lockkeeper.WithExpiry(expiry), lockkeeper.WithTTL(10*margin))
		start := time.Now()
		mustTry(t, env.holder)

		lease := mustAcquire(t, env.lock)

		assertElapsed(t, start, expiry+margin)
		assert.Greater(t, env.redis.TTL(ordersKey), margin, "a handoff must not shorten the margin")
		assertExpiresIn(t, lease, expiry)
	})
}

func TestReleaseAfterTheExpiryDoesNotWaitForTheMargin(t *testing.T) {
	forEachLockKind(t, func(t *testing.T, env *lockFixture) {
		lease := mustTry(t, env.newLock(lockkeeper.WithExpiry(time.Second)))
		advanceClock(time.Second)

		assert.ErrorIs(t, lease.Release(t.Context()), lockkeeper.ErrLost)

		synctest.Wait()
		assertNoKey(t, env.redis, fixtureKey)
	})
}

func TestClientForgetsAnExpiredLease(t *testing.T) {
	forEachLockKind(t, func(t *testing.T, env *lockFixture) {
		forgotten := weak.Make(mustTry(t, env.newLock(lockkeeper.WithExpiry(time.Second))))
		advanceClock(longTTL)
		requests := env.conn.requestCount(allScripts)

		advanceClock(longTTL)
		runtime.GC()

		assert.True(t, forgotten.Value() == nil, "the client still refers to the lease")
		assert.Equal(t, env.conn.requestCount(allScripts), requests)
	})
}

func TestAdoptStartsANewExpiry(t *testing.T) {
	forEachLockKind(t, func(t *testing.T, env *lockFixture) {
		expiry := lockkeeper.WithExpiry(time.Second)
		ticket, err := mustTry(t, env.newLock(expiry)).Pass(t.Context(), time.Hour)
		require.NoError(t, err)
		advanceClock(30 * time.Minute)

		lease, err := env.client.Adopt(t.Context(), ticket, expiry)

		require.NoError(t, err)
		assert.Equal(t, time.Until(lease.Deadline()), time.Second)
		require.NoError(t, lease.Extend(t.Context(), time.Minute))
		assertExpiresIn(t, lease, time.Minute)
	})
}

func TestExpiryStartsWhenTheReplicasHaveTheLock(t *testing.T) {
	withFakeClock(t, func(t *testing.T) {
		client := newClient(t, replicasDownFor(500*ms), lockkeeper.Config{})

		lease := mustAcquire(t, client.Mutex("orders", lockkeeper.WithReplicas(1), lockkeeper.WithExpiry(100*ms)))

		assertExpiresIn(t, lease, 100*ms)
	})
}

func TestExpiryReplacesALeaderThatHangs(t *testing.T) {
	const expiry, margin, beat, beats = 5 * time.Second, time.Second, 4 * time.Second, 20
	withFakeClock(t, func(t *testing.T) {
		redis := newFakeRedis()
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		beatThenHang := func(_ context.Context, lease *lockkeeper.Lease) error {
			for range beats {
				time.Sleep(beat)
				assert.NoError(t, lease.Extend(ctx, expiry))
			}
			<-ctx.Done()
			return nil
		}
		start := time.Now()
		election := redis.newClient(t).Election("e", lockkeeper.WithExpiry(expiry))
		hung := async(func() error { return election.Run(ctx, beatThenHang) })
		synctest.Wait()

		require.NoError(t, redis.newClient(t).Election("e").Run(t.Context(), doNothing))

		assertElapsed(t, start, beats*beat+expiry+margin)
		stop()
		assert.ErrorIs(t, <-hung, lockkeeper.ErrLost)
	})
}

func TestExtendMovesTheExpiryDuringClose(t *testing.T) {
	const expiry, steps = 20 * time.Second, 10
	for name, contextOf := range map[string]func(context.Context) context.Context{
		"canceled context": func(ctx context.Context) context.Context { return ctx },
		"live context":     context.WithoutCancel,
	} {
		t.Run(name, func(t *testing.T) {
			forEachLockKind(t, func(t *testing.T, env *lockFixture) {
				var closed <-chan error
				work := func(ctx context.Context, lease *lockkeeper.Lease) error {
					closed = async(func() error { return env.client.Close(withTimeout(t, 24*time.Hour)) })
					for range steps {
						advanceClock(expiry / 2)
						assert.ErrorIs(t, lease.Extend(contextOf(ctx), expiry), lockkeeper.ErrClosed)
					}

					assertFreedIn(t, env.redis, fixtureKey, expiry+longMargin)
					return nil
				}

				err := env.newLock(lockkeeper.WithExpiry(expiry)).Do(t.Context(), work)

				assert.ErrorIs(t, err, lockkeeper.ErrLost, "the work stopped extending")
				assert.NoError(t, <-closed)
			})
		})
	}
}

func TestExtendKeepsABoundLeaseDuringClose(t *testing.T) {
	const expiry = 3 * time.Second
	withFakeClock(t, func(t *testing.T) {
		env := setupLease(t, lockkeeper.WithExpiry(expiry))
		closed := async(func() error { return env.client.Close(withTimeout(t, time.Hour)) })

		for range 60 {
			advanceClock(time.Second)
			assert.ErrorIs(t, env.lease.Extend(env.ctx, expiry), lockkeeper.ErrClosed)
		}

		assertKeyExists(t, env.redis, ordersKey)
		assert.NotErrorIs(t, env.lease.Release(t.Context()), lockkeeper.ErrLost)
		assert.NoError(t, <-closed)
	})
}

// The manual tells work to keep calling Extend until the error matches ErrLost.
func TestExtendReportsALossDuringClose(t *testing.T) {
	const expiry = time.Minute
	for name, lose := range map[string]func(*lockFixture){
		"the expiry passes": func(*lockFixture) { advanceClock(2 * expiry) },
		"one key is deleted": func(env *lockFixture) {
			env.redis.Del(fixtureKey)
			advanceClock(5 * time.Second)
		},
	} {
		t.Run(name, func(t *testing.T) {
			forEachLockKind(t, func(t *testing.T, env *lockFixture) {
				var closed <-chan error
				work := func(ctx context.Context, lease *lockkeeper.Lease) error {
					closed = async(func() error { return env.client.Close(t.Context()) })
					advanceClock(time.Second)
					assert.False(t, errors.Is(lease.Extend(ctx, expiry), lockkeeper.ErrLost), "the lock is still held")

					lose(env)

					err := lease.Extend(ctx, expiry)
					assert.ErrorIs(t, err, lockkeeper.ErrClosed)
					assert.ErrorIs(t, err, lockkeeper.ErrLost)
					assert.ErrorIs(t, lease.Err(), lockkeeper.ErrLost)
					return nil
				}

				err := env.newLock(lockkeeper.WithExpiry(expiry), lockkeeper.WithTTL(10*time.Second)).Do(t.Context(), work)

				assert.ErrorIs(t, err, lockkeeper.ErrLost)
				assert.NoError(t, <-closed)
			})
		})
	}
}

func TestExtendDoesNotMoveTheExpiryOnceCloseStopsRenewing(t *testing.T) {
	const expiry = time.Minute
	forEachLockKind(t, func(t *testing.T, env *lockFixture) {
		var closed <-chan error
		work := func(ctx context.Context, lease *lockkeeper.Lease) error {
			closed = async(func() error { return env.client.Close(withTimeout(t, expiry/4)) })
			advanceClock(expiry / 2)

			assert.ErrorIs(t, lease.Extend(ctx, time.Hour), lockkeeper.ErrClosed)

			assert.Equal(t, time.Until(lease.Deadline()), expiry/2)
			advanceClock(expiry / 2)
			return nil
		}

		err := env.newLock(lockkeeper.WithExpiry(expiry)).Do(t.Context(), work)

		assert.ErrorIs(t, err, lockkeeper.ErrLost)
		assert.ErrorIs(t, <-closed, context.DeadlineExceeded)
	})
}
