package lockkeeper

import (
	"context"
	"errors"
	"runtime"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/lock/clock"
	"github.com/lockkeeper/lockkeeper/internal/lock/core"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/hosttest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// A fakeHost simulates the clocks of a host that can be suspended.
type fakeHost struct {
	start        time.Time
	suspendedFor atomic.Int64 // total time suspended, which Go's monotonic clock does not count
	wallOffset   atomic.Int64 // manual adjustment of the wall clock
}

func (host *fakeHost) sinceBoot() (time.Duration, bool) {
	return time.Hour + time.Since(host.start) + time.Duration(host.suspendedFor.Load()), true
}

// wall reads the wall clock, which keeps running while the host is suspended.
func (host *fakeHost) wall(t time.Time) int64 {
	return t.UnixNano() + host.suspendedFor.Load() + host.wallOffset.Load()
}

func (host *fakeHost) suspend(d time.Duration) { host.suspendedFor.Add(int64(d)) }

// A grantingConn is a Conn that grants and renews everything.
type grantingConn struct{ fence atomic.Int64 }

func (g *grantingConn) EvalSha(_ context.Context, _ string, keys, args []string) (any, error) {
	if isAcquire := len(keys) == 4 && len(args) > 2; isAcquire {
		return strconv.FormatInt(g.fence.Add(1), 10), nil
	}
	return int64(1), nil
}

func (g *grantingConn) Eval(ctx context.Context, _ string, keys, args []string) (any, error) {
	return g.EvalSha(ctx, "", keys, args)
}

func (g *grantingConn) Listen(ctx context.Context, _ string, _ func(), _ func(string)) error {
	<-ctx.Done()
	return ctx.Err()
}

// setupSuspendableLease returns a host, a lease on it with a TTL of 10 s, and a context bound to the lease.
func setupSuspendableLease(t *testing.T) (*fakeHost, *Lease, context.Context) {
	t.Helper()
	host := &fakeHost{start: time.Now()}
	hostClock := clock.NewOn(clock.Machine{SinceBoot: host.sinceBoot, WallNanos: host.wall})
	client, err := newClient(new(grantingConn), Config{}, hostClock)
	require.NoError(t, err)
	t.Cleanup(func() { _ = client.Close(context.Background()) })

	lease, err := client.Mutex("orders").Try(t.Context())
	require.NoError(t, err)
	ctx, cancel := lease.Bind(t.Context())
	t.Cleanup(cancel)
	return host, lease, ctx
}

// Timers stop while the host is suspended. The watchdog's next check is at most half a safety margin after the host
// resumes, so it detects the loss before the key expires.
func TestSuspendEndsALeaseWithinHalfAMargin(t *testing.T) {
	const suspension = 8900 * time.Millisecond
	const halfMargin = 500 * time.Millisecond
	for name, prepare := range map[string]func(t *testing.T, host *fakeHost, lease *Lease) *Lease{
		"first lease": func(_ *testing.T, _ *fakeHost, lease *Lease) *Lease { return lease },
		"acquired while the watchdog sleeps after a short hold": func(t *testing.T, _ *fakeHost, lease *Lease) *Lease {
			require.NoError(t, lease.Release(t.Context()))
			time.Sleep(600 * time.Millisecond)
			next, err := lease.lock.Try(t.Context())
			require.NoError(t, err)
			return next
		},
		"wall clock is set back by the same amount": func(_ *testing.T, host *fakeHost, lease *Lease) *Lease {
			host.wallOffset.Store(-int64(suspension))
			return lease
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				host, lease, _ := setupSuspendableLease(t)
				lease = prepare(t, host, lease)
				ctx, cancel := lease.Bind(t.Context())
				defer cancel()
				time.Sleep(120 * time.Millisecond)

				host.suspend(suspension) // until 20 ms after the lease's deadline, 980 ms before the key expires
				resumed := time.Now()
				select {
				case <-ctx.Done():
				case <-time.After(time.Minute):
				}

				assert.LessOrEqual(t, time.Since(resumed), halfMargin)
				var lost *LostError
				assert.True(t, errors.As(context.Cause(ctx), &lost), "want a *LostError", context.Cause(ctx))
			})
		})
	}
}

func TestErrDetectsSuspendImmediately(t *testing.T) {
	for name, check := range map[string]func(*Lease, context.Context) error{
		"lease":         func(l *Lease, _ context.Context) error { return l.Err() },
		"bound context": func(_ *Lease, ctx context.Context) error { return ctx.Err() },
		"new context": func(l *Lease, _ context.Context) error {
			ctx, cancel := l.Bind(context.Background())
			defer cancel()
			return ctx.Err()
		},
		"extend": func(l *Lease, ctx context.Context) error { return l.Extend(ctx, time.Second) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				host, lease, ctx := setupSuspendableLease(t)
				require.NoError(t, check(lease, context.Background()))

				host.suspend(20 * time.Second)

				assert.Error(t, check(lease, ctx), "the loss was not noticed")
				assert.ErrorIs(t, context.Cause(ctx), ErrLost)
			})
		})
	}
}

func TestLeaseIsRenewedAfterShortSuspend(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		host, lease, _ := setupSuspendableLease(t)

		host.suspend(8 * time.Second)
		time.Sleep(500 * time.Millisecond)
		synctest.Wait()

		require.NoError(t, lease.Err())
		assert.GreaterOrEqual(t, time.Until(lease.Deadline()), 8*time.Second)
	})
}

// Another goroutine has marked the lease as lost, but has not canceled its contexts yet.
func TestBoundContextDoesNotWaitForTheWatchdog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, lease, ctx := setupSuspendableLease(t)
		client := lease.lock.c

		client.mu.Lock()
		client.watchdog.Untrack(&lease.hold.core.Lease)
		lease.err = lease.lostError(core.Expired)
		client.mu.Unlock()

		require.Error(t, ctx.Err())
		assert.ErrorIs(t, context.Cause(ctx), ErrLost)
	})
}

func TestBlockedLateHookDoesNotStopRenewals(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		gate := hosttest.NewGate(t)
		late := make(chan time.Duration, 1)
		trace := &Trace{Late: func(by time.Duration) {
			late <- by
			gate.Pass()
		}}
		host := &fakeHost{start: time.Now()}
		hostClock := clock.NewOn(clock.Machine{SinceBoot: host.sinceBoot, WallNanos: host.wall})
		client, err := newClient(new(grantingConn), Config{Trace: trace, Logger: gate.Logger()}, hostClock)
		require.NoError(t, err)
		defer client.Close(context.Background())
		lease, err := client.Mutex("orders").Try(t.Context())
		require.NoError(t, err)
		synctest.Wait()
		gate.Block()

		host.suspend(4 * time.Second)
		time.Sleep(time.Minute)

		assert.NoError(t, lease.Err())
		assert.Equal(t, gate.Blocked(), 2, "the hook and the warning")
		assert.GreaterOrEqual(t, <-late, 500*time.Millisecond)
	})
}

func TestLossThatSeveralGoroutinesDetectIsLoggedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		host, lease, _ := setupSuspendableLease(t)
		losses := &lease.Client().losses
		host.suspend(time.Minute)

		// The mutex stops each goroutine between detecting the loss and canceling the lease. synctest.Wait can't wait
		// for a goroutine that is blocked on a mutex, so yield instead.
		losses.mu.Lock()
		var checks sync.WaitGroup
		for range 100 {
			checks.Go(func() { assert.ErrorIs(t, lease.Err(), ErrLost) })
			runtime.Gosched()
		}
		losses.mu.Unlock()
		checks.Wait()
		synctest.Wait()

		losses.mu.Lock()
		defer losses.mu.Unlock()
		assert.Equal(t, losses.count, 1)
	})
}
