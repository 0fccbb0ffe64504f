package lockkeeper

import (
	"context"
	"errors"
	"strconv"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/lock/clock"
	"github.com/lockkeeper/lockkeeper/internal/lock/core"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// A sleeper is a machine that can be suspended. gap is how far the clock that includes suspensions is
// ahead of Go's clock, which is the bubble's.
type sleeper struct {
	start time.Time
	gap   atomic.Int64
	set   atomic.Int64 // by how much the time was set
}

func (s *sleeper) read() (time.Duration, bool) {
	return time.Hour + time.Since(s.start) + time.Duration(s.gap.Load()), true
}

// wall is the wall clock, which also runs while the machine is suspended.
func (s *sleeper) wall(t time.Time) int64 { return t.UnixNano() + s.gap.Load() + s.set.Load() }

func (s *sleeper) suspend(d time.Duration) { s.gap.Add(int64(d)) }

// A grantingConn is a Conn that grants and renews everything.
type grantingConn struct{ fence atomic.Int64 }

func (g *grantingConn) EvalSha(_ context.Context, _ string, keys, args []string) (any, error) {
	if len(keys) == 4 && len(args) > 2 {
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

// suspended returns a machine, and a lease with a TTL of 10 s and its context on it.
func suspended(t *testing.T) (*sleeper, *Lease, context.Context) {
	t.Helper()
	s := &sleeper{start: time.Now()}
	client, err := newClient(new(grantingConn), Config{}, clock.NewOn(clock.Machine{SinceBoot: s.read, WallNanos: s.wall}))
	require.NoError(t, err)
	t.Cleanup(func() { _ = client.Close(context.Background()) })
	lease, err := client.Mutex("orders").Try(t.Context())
	require.NoError(t, err)
	ctx, cancel := lease.Bind(t.Context())
	t.Cleanup(cancel)
	return s, lease, ctx
}

// Timers stand still while the machine is suspended. The keeper notices at its next look, half a margin
// later at the latest, and so before the key expires.
func TestSuspendEndsALeaseWithinHalfAMargin(t *testing.T) {
	for name, before := range map[string]func(t *testing.T, s *sleeper, lease *Lease) *Lease{
		"first lease": func(_ *testing.T, _ *sleeper, lease *Lease) *Lease { return lease },
		"taken while the keeper sleeps after a short hold": func(t *testing.T, _ *sleeper, lease *Lease) *Lease {
			require.NoError(t, lease.Release(t.Context()))
			time.Sleep(600 * time.Millisecond)
			next, err := lease.lock.Try(t.Context())
			require.NoError(t, err)
			return next
		},
		"the time is set back by as much": func(_ *testing.T, s *sleeper, lease *Lease) *Lease {
			s.set.Store(-int64(8900 * time.Millisecond))
			return lease
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s, lease, _ := suspended(t)
				lease = before(t, s, lease)
				ctx, cancel := lease.Bind(t.Context())
				defer cancel()
				time.Sleep(120 * time.Millisecond)
				s.suspend(8900 * time.Millisecond) // 20 ms past its validity, 980 before the key expires
				resumed := time.Now()
				select {
				case <-ctx.Done():
				case <-time.After(time.Minute):
				}
				assert.LessOrEqual(t, time.Since(resumed), 500*time.Millisecond)
				var lost *LostError
				if !errors.As(context.Cause(ctx), &lost) {
					t.Errorf("the cause is %v", context.Cause(ctx))
				}
			})
		})
	}
}

func TestSuspendIsSeenAtOnceByErr(t *testing.T) {
	for name, ask := range map[string]func(*Lease, context.Context) error{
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
				s, lease, ctx := suspended(t)
				require.NoError(t, ask(lease, context.Background()))
				s.suspend(20 * time.Second)
				assert.Error(t, ask(lease, ctx), "the loss was not noticed")
				assert.ErrorIs(t, context.Cause(ctx), ErrLost)
			})
		})
	}
}

// After a short suspension, a renewal is due at once.
func TestSuspendBelowBelief(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, lease, _ := suspended(t)
		s.suspend(8 * time.Second)
		time.Sleep(500 * time.Millisecond)
		synctest.Wait()
		require.NoError(t, lease.Err())
		assert.GreaterOrEqual(t, time.Until(lease.Deadline()), 8*time.Second)
	})
}

// A goroutine has found out that the lease is over, but has not ended its contexts yet. Their Err
// already returns the loss.
func TestBoundContextDoesNotWaitForTheKeeper(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, lease, ctx := suspended(t)
		client := lease.lock.c
		client.mu.Lock()
		client.keeper.Drop(&lease.hold.core.Lease)
		lease.err = lease.lostError(core.Expired)
		client.mu.Unlock()
		require.Error(t, ctx.Err())
		assert.ErrorIs(t, context.Cause(ctx), ErrLost)
	})
}
