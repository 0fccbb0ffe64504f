package lockkeeper_test

import (
	"context"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper"
)

// longTTL is the expiry that a service has kept from its former lock.
const longTTL = 15 * time.Minute

// A port is a client with a long TTL, and a kind of lock that excludes the mutex "{t}a".
type port struct {
	server *server
	wire   *wire
	client *lockkeeper.Client
	lock   func(...lockkeeper.Option) *lockkeeper.Lock
}

const portKey = "lockkeeper:{t}a"

func withEachKindAndLongTTL(t *testing.T, test func(*testing.T, *port)) {
	for _, kind := range []string{"Mutex", "Semaphore", "Shared", "All", "All in one request"} {
		t.Run(kind, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				s := newServer()
				w := s.wire()
				c := newClient(t, w, lockkeeper.Config{TTL: longTTL})
				test(t, &port{s, w, c, func(opts ...lockkeeper.Option) *lockkeeper.Lock {
					mutex := c.Mutex("{t}a", opts...)
					return map[string]*lockkeeper.Lock{
						"Mutex":              mutex,
						"Semaphore":          c.Semaphore("{t}a", 1, opts...),
						"Shared":             c.Shared("{t}a", opts...),
						"All":                c.All(mutex, c.Semaphore("{u}b", 2, opts...)),
						"All in one request": c.All(mutex, c.Mutex("{t}b", opts...)),
					}[kind]
				}})
			})
		})
	}
}

func withTimeout(t *testing.T, d time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), d)
	t.Cleanup(cancel)
	return ctx
}

func wantTookAtMost(t *testing.T, what string, start time.Time, most time.Duration) {
	t.Helper()
	if took := time.Since(start); took > most {
		t.Errorf("%s took %s, want at most %s", what, took, most)
	}
}

func TestReleaseGoesOnInTheBackground(t *testing.T) {
	withEachKindAndLongTTL(t, func(t *testing.T, p *port) {
		for _, outage := range []fault{hangs, fails(errNetwork)} {
			for name, c := range map[string]struct{ timeout, cancelAfter, most time.Duration }{
				"no end":       {time.Hour, time.Hour, belief},
				"deadline":     {5 * time.Second, time.Hour, 5 * time.Second},
				"cancelled":    {time.Hour, 3 * time.Second, 4 * time.Second},
				"ended before": {0, time.Hour, 1500 * ms},
			} {
				lease := mustTry(t, p.lock())
				p.wire.breaks(outage)
				ctx, cancel := context.WithTimeout(t.Context(), c.timeout)
				time.AfterFunc(c.cancelAfter, cancel)
				start := time.Now()
				wantErr(t, lease.Release(ctx), lockkeeper.ErrUnavailable)
				wantTookAtMost(t, name, start, c.most)
				time.Sleep(30 * time.Second)
				p.wire.breaks(nil)
				settled(2 * time.Second)
				wantKey(t, p.server, portKey, false)
			}
		}
	})
}

func TestReleaseOfAnExtendedLeaseOutlastsItsFirstTTL(t *testing.T) {
	bubble(t, func(t *testing.T) {
		h := holds(t)
		wantErr(t, h.lease.Extend(t.Context(), longTTL), nil)
		h.wire.breaks(hangs)
		wantErr(t, h.lease.Release(t.Context()), lockkeeper.ErrUnavailable)
		time.Sleep(time.Minute)
		h.wire.breaks(nil)
		settled(2 * time.Second)
		wantKey(t, h.server, ordersKey, false)
	})
}

func TestCloseFinishesARelease(t *testing.T) {
	for name, c := range map[string]struct{ timeout, outage time.Duration }{
		"after a signal": {0, 5 * time.Second},
		"with time":      {time.Minute, 14 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			withEachKindAndLongTTL(t, func(t *testing.T, p *port) {
				ctx, lease := withTimeout(t, c.timeout), mustTry(t, p.lock())
				p.wire.breaks(fails(errNetwork))
				time.AfterFunc(c.outage, func() { p.wire.breaks(nil) })
				wantErr(t, lease.Release(ctx), lockkeeper.ErrUnavailable)
				wantErr(t, p.client.Close(ctx), nil)
				wantKey(t, p.server, portKey, false)
			})
		})
	}
}

func TestCloseNamesAReleaseThatItGivesUp(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w, log := newServer().wire(), new(logBuffer)
		c := newClient(t, w, lockkeeper.Config{TTL: longTTL, Logger: slog.New(slog.NewTextHandler(log, nil))})
		lease := mustTry(t, c.Mutex("orders"))
		w.breaks(hangs)
		wantErr(t, lease.Release(t.Context()), lockkeeper.ErrUnavailable)
		start := time.Now()
		closes(t, c)
		wantTookAtMost(t, "Close", start, 11*time.Second)
		if !strings.Contains(log.String(), "name=orders") {
			t.Errorf("the log is %q", log)
		}
	})
}

func TestCloseFreesALockInItsMargin(t *testing.T) {
	withEachKindAndLongTTL(t, func(t *testing.T, p *port) {
		mustTry(t, p.lock(lockkeeper.WithMaxHold(time.Second)))
		time.Sleep(2 * time.Second)
		closes(t, p.client)
		wantKey(t, p.server, portKey, false)
	})
}

func TestCloseFinishesAReleaseAfterMaxHold(t *testing.T) {
	withEachKindAndLongTTL(t, func(t *testing.T, p *port) {
		lease := mustTry(t, p.lock(lockkeeper.WithMaxHold(time.Second)))
		time.Sleep(10 * time.Second)
		p.wire.breaks(fails(errNetwork))
		time.AfterFunc(3*time.Second, func() { p.wire.breaks(nil) })
		wantErr(t, lease.Release(t.Context()), lockkeeper.ErrLost)
		closes(t, p.client)
		wantKey(t, p.server, portKey, false)
	})
}

func TestTryAfterAFailedRelease(t *testing.T) {
	withEachKindAndLongTTL(t, func(t *testing.T, p *port) {
		lease := mustTry(t, p.lock())
		p.wire.breaks(fails(errNetwork))
		wantErr(t, lease.Release(t.Context()), lockkeeper.ErrUnavailable)
		settled(3 * time.Second)
		p.wire.breaks(nil)
		mustTry(t, p.lock())
	})
}

func TestNoWaitGrowsWithTheTTL(t *testing.T) {
	withEachKindAndLongTTL(t, func(t *testing.T, p *port) {
		ctx, lease := t.Context(), mustTry(t, p.lock())
		mustTry(t, p.client.Mutex("held until Close"))
		p.wire.breaks(hangs)
		start := time.Now()
		check := func(what string, most time.Duration, err error) {
			wantErr(t, err, lockkeeper.ErrUnavailable)
			wantTookAtMost(t, what, start, most)
			start = time.Now()
		}
		for range 3 {
			check("Extend", belief, lease.Extend(ctx, longTTL))
		}
		check("RaiseFence", belief, lease.Of("{t}a").RaiseFence(ctx, 1))
		check("Exec", 3*time.Second, errOf(lease.Of("{t}a").Exec(ctx, "GET", "{t}x")))
		check("Pass", belief, errOf(lease.Pass(ctx, longTTL)))
		closes(t, p.client)
		wantTookAtMost(t, "Close", start, 11*time.Second)
	})
}

func TestLongLeaseIsRenewedSoonAfterAnOutage(t *testing.T) {
	bubble(t, func(t *testing.T) {
		for _, outage := range []fault{hangs, fails(errNetwork)} {
			h := holds(t, lockkeeper.WithTTL(longTTL))
			before := h.lease.Deadline()
			h.wire.breaks(outage)
			time.Sleep(longTTL/3 + 3*time.Minute)
			h.wire.breaks(nil)
			settled(10 * time.Second)
			if !h.lease.Deadline().After(before) {
				t.Error("the lease was not renewed")
			}
		}
	})
}

func TestUndoEndsLongBeforeALongTTL(t *testing.T) {
	bubble(t, func(t *testing.T) {
		for _, later := range []fault{answers([]any{"1"}, false), fails(replies("NOPERM x"))} {
			w := newServer().wire()
			w.breaks(hangs)
			tryMany(newClient(t, w, lockkeeper.Config{TTL: longTTL}), 1)
			w.breaks(later)
			time.Sleep(3 * time.Minute)
			before := w.sent("")
			time.Sleep(time.Minute)
			if n := w.sent("") - before; n > 0 {
				t.Errorf("%d requests in the fourth minute", n)
			}
		}
	})
}

func TestMaxHoldFreesTheLock(t *testing.T) {
	const limit, margin = 20 * time.Second, longTTL / 10
	withEachKindAndLongTTL(t, func(t *testing.T, p *port) {
		for _, holder := range []struct {
			link fault
			late time.Duration
		}{{nil, 0}, {hangs, 3 * time.Second}} {
			start, lease := time.Now(), mustTry(t, p.lock(lockkeeper.WithMaxHold(limit)))
			wantErr(t, lease.Extend(t.Context(), time.Hour), nil)
			p.wire.breaks(holder.link)
			<-lease.Done()
			wantTook(t, start, limit)
			settled(margin - ms)
			wantKey(t, p.server, portKey, true)
			settled(holder.late + 2*ms)
			wantKey(t, p.server, portKey, false)
			wantErr(t, lease.Release(t.Context()), lockkeeper.ErrLost)
		}
	})
}

// The limit leaves the first lock little more of its TTL than the margin.
func TestAllWithMaxHoldKeepsItsLocksWhileItWaits(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := newClient(t, newServer().wire(), lockkeeper.Config{TTL: longTTL})
		other := mustTry(t, c.Mutex("b"))
		time.AfterFunc(20*time.Second, func() { _ = other.Release(t.Context()) })
		start := time.Now()
		<-mustAcquire(t, c.All(c.Mutex("a", lockkeeper.WithMaxHold(time.Second)), c.Mutex("b"))).Done()
		wantTook(t, start, 21*time.Second)
	})
}

func TestBackgroundRequestsCarryValues(t *testing.T) {
	withEachKindAndLongTTL(t, func(t *testing.T, p *port) {
		other, _ := p.server.process(t)
		first := mustTry(t, other.Mutex("{t}a"))
		start := time.Now()
		p.wire.breaks(func(ctx context.Context, c call, run func() (any, error)) (any, error) {
			if ctx.Value(contextKey{}) == nil {
				t.Errorf("%s has no value after %s", c.Script, time.Since(start))
			}
			if since := time.Since(start); since > 9*time.Second && since < 25*time.Second {
				return nil, errNetwork
			}
			return run()
		})
		ctx := context.WithValue(t.Context(), contextKey{}, "trace")
		impatient := p.lock(lockkeeper.WithMaxWait(3 * time.Second))
		wantErr(t, errOf(impatient.Acquire(ctx)), lockkeeper.ErrHeld)
		time.AfterFunc(2*time.Second, func() { _ = first.Release(ctx) })
		wantErr(t, p.lock().Do(ctx, func(context.Context, *lockkeeper.Lease) error {
			time.Sleep(5 * time.Second)
			return nil
		}), nil)
		wantErr(t, errOf(impatient.Acquire(ctx)), lockkeeper.ErrUnavailable)
		settled(10 * time.Second)
		wantKey(t, p.server, portKey, false)
	})
}

// These calls send no request themselves.
func TestCallsBehindAnUnansweredRequestBlameTheOutage(t *testing.T) {
	bubble(t, func(t *testing.T) {
		h := holds(t)
		h.wire.breaks(hangs)
		var calls sync.WaitGroup
		defer calls.Wait()
		calls.Go(func() { _ = h.lease.Release(t.Context()) })
		calls.Go(func() { _, _ = h.client.Mutex("free").Acquire(withTimeout(t, time.Second)) })
		settled(ms)
		for _, name := range []string{"free", "orders"} {
			wantErr(t, errOf(h.client.Mutex(name).Acquire(withTimeout(t, 300*ms))), lockkeeper.ErrUnavailable, context.DeadlineExceeded)
		}
	})
}
