package lockkeeper

import (
	"context"
	"errors"
	"strconv"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/core"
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

// A grantor is a Conn that grants and renews everything.
type grantor struct{ fence atomic.Int64 }

func (g *grantor) EvalSha(_ context.Context, _ string, keys, args []string) (any, error) {
	if len(keys) == 4 && len(args) > 2 {
		return strconv.FormatInt(g.fence.Add(1), 10), nil
	}
	return int64(1), nil
}

func (g *grantor) Eval(ctx context.Context, _ string, keys, args []string) (any, error) {
	return g.EvalSha(ctx, "", keys, args)
}

func (g *grantor) Listen(ctx context.Context, _ string, _ func(), _ func(string)) error {
	<-ctx.Done()
	return ctx.Err()
}

// suspended returns a machine, and a lease with a TTL of 10 s and its context on it.
func suspended(t *testing.T) (*sleeper, *Lease, context.Context) {
	t.Helper()
	c, err := New(new(grantor), Config{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close(context.Background()) })
	s := &sleeper{start: time.Now()}
	c.clock = &clock{origin: s.start, read: s.read, wall: s.wall}
	c.transport.clock = c.clock
	c.clock.boot, _ = s.read()
	lease, err := c.Mutex("orders").Try(t.Context())
	if err != nil {
		t.Fatal(err)
	}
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
			if err := lease.Release(t.Context()); err != nil {
				t.Fatal(err)
			}
			time.Sleep(600 * time.Millisecond)
			next, err := lease.lock.Try(t.Context())
			if err != nil {
				t.Fatal(err)
			}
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
				s.suspend(8900 * time.Millisecond) // 20 ms past belief, 980 before the key expires
				resumed := time.Now()
				select {
				case <-ctx.Done():
				case <-time.After(time.Minute):
				}
				if took := time.Since(resumed); took > 500*time.Millisecond {
					t.Errorf("noticed after %s", took)
				}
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
				if err := ask(lease, context.Background()); err != nil {
					t.Fatal(err)
				}
				s.suspend(20 * time.Second)
				if ask(lease, ctx) == nil {
					t.Error("the loss was not noticed")
				}
				if !errors.Is(context.Cause(ctx), ErrLost) {
					t.Errorf("the cause is %v", context.Cause(ctx))
				}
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
		if lease.Err() != nil || time.Until(lease.Deadline()) < 8*time.Second {
			t.Errorf("err %v, deadline in %s", lease.Err(), time.Until(lease.Deadline()))
		}
	})
}

func TestClockNeverGoesBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &sleeper{start: time.Now()}
		c := clock{origin: s.start, read: s.read, wall: s.wall}
		c.boot, _ = s.read()
		time.Sleep(time.Second)
		if got := c.now(); got != core.Instant(time.Second) {
			t.Errorf("now is %s", time.Duration(got))
		}
		s.suspend(-500 * time.Millisecond) // the other clock is behind: it does not count
		if got := c.now(); got != core.Instant(time.Second) {
			t.Errorf("now is %s", time.Duration(got))
		}
		s.suspend(time.Second)
		if got := c.now(); got != core.Instant(1500*time.Millisecond) {
			t.Errorf("now is %s", time.Duration(got))
		}
		if got := c.at(core.Instant(2 * time.Second)); !got.Equal(time.Now().Add(500 * time.Millisecond)) {
			t.Errorf("2 s is in %s", time.Until(got))
		}
		c.read = func() (time.Duration, bool) { return 0, false } // the system has no such clock any more
		if got := c.look(); got != core.Instant(time.Second) {
			t.Errorf("now is %s", time.Duration(got))
		}
	})
}

// The clock asks the system only after a suspension or a change of the time, which move the wall clock
// and Go's clock apart.
func TestClockAsksTheSystemRarely(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &sleeper{start: time.Now()}
		asked, set := 0, int64(0)
		c := clock{origin: s.start, wall: func(t time.Time) int64 { return s.wall(t) + set }}
		c.read = func() (time.Duration, bool) { asked++; return s.read() }
		c.boot, _ = s.read()
		c.apart.Store(c.wall(c.origin))
		look := func(want core.Instant, questions int) {
			t.Helper()
			asked = 0
			for range 3 {
				if got := c.now(); got != want {
					t.Errorf("now is %s, want %s", time.Duration(got), time.Duration(want))
				}
			}
			if asked != questions {
				t.Errorf("asked %d times, want %d", asked, questions)
			}
		}
		time.Sleep(time.Second)
		look(core.Instant(time.Second), 0)
		s.suspend(time.Minute)
		look(core.Instant(61*time.Second), 1)
		set = -int64(time.Hour)
		look(core.Instant(61*time.Second), 1)
		time.Sleep(time.Second)
		look(core.Instant(62*time.Second), 0)
	})
}

// A server in the same process is suspended together with the client.
func TestInProcessServerNeedsNoOtherClock(t *testing.T) {
	c := newClock(struct {
		Conn
		inProcess
	}{})
	if c.boot != 0 {
		t.Error("the clock reads the system's although the server is in the same process")
	}
	if boot, ok := sinceBoot(); ok {
		if c := newClock(new(grantor)); c.boot < boot {
			t.Error("the clock does not read the system's although the server is elsewhere")
		}
	}
}

type inProcess struct{}

func (inProcess) InProcess() bool { return true }

// A goroutine has found out that the lease is over, but has not ended its contexts yet. Their Err
// already returns the loss.
func TestBoundContextDoesNotWaitForTheKeeper(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, lease, ctx := suspended(t)
		c := lease.lock.c
		c.mu.Lock()
		c.keeper.Drop(&lease.hold.core.Lease)
		lease.err = lease.lostError(core.Expired)
		c.mu.Unlock()
		if ctx.Err() == nil || !errors.Is(context.Cause(ctx), ErrLost) {
			t.Errorf("err %v, cause %v", ctx.Err(), context.Cause(ctx))
		}
	})
}

// On a busy machine, the process can pause between its reads of the two clocks.
func TestPauseBetweenTwoClocksIsNoSuspension(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &sleeper{start: time.Now()}
		c := clock{origin: time.Now(), wall: s.wall}
		c.boot, _ = s.read()
		c.read = func() (time.Duration, bool) {
			time.Sleep(time.Second) // before the second clock is read
			defer time.Sleep(time.Second)
			return s.read()
		}
		now := c.now()
		old := core.Instant(time.Since(c.origin)).Sub(now)
		if left := time.Until(c.deadline(now.Add(10 * time.Second))); left != 10*time.Second-old {
			t.Errorf("a deadline in 10 s has %s left, %s later", left, old)
		}
	})
}

// The client is closed after a call was counted and before it joins the line.
func TestAcquireBesideClose(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, err := New(new(grantor), Config{})
		if err != nil {
			t.Fatal(err)
		}
		c.beginClose()
		for _, mode := range []acquireMode{{until: core.Never}, {waits: true, until: core.Never}} {
			if lease, err := obtainExclusive(t.Context(), c.Mutex("orders"), mode); err != ErrClosed || lease != nil {
				t.Errorf("%+v: got %v, %v; want ErrClosed", mode, lease, err)
			}
		}
		c.tasks.stop()
	})
}

// A context ends between two looks at it: its own error is still visible.
func TestContextEndsInBetween(t *testing.T) {
	inner, cancel := context.WithCancelCause(t.Context())
	cancel(errors.New("gave up"))
	if err := ended(&endsLate{Context: inner}); !errors.Is(err, context.Canceled) {
		t.Errorf("got %v", err)
	}
}

// endsLate is a context that has not ended at the first look.
type endsLate struct {
	context.Context
	asked bool
}

func (c *endsLate) Err() error {
	if !c.asked {
		c.asked = true
		return nil
	}
	return c.Context.Err()
}
