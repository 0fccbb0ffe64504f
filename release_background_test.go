package lockkeeper_test

import (
	"context"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper"
)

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
