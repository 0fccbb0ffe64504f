package lockkeeper_test

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/lockkeepertest"
)

// absentReplicas is a server whose replicas come back at a certain time.
type absentReplicas struct {
	*wire
	back time.Time
}

func (s absentReplicas) EvalWait(ctx context.Context, src string, keys, args []string, replicas int, timeout time.Duration) (any, int, error) {
	reply, err := s.Eval(ctx, src, keys, args)
	select {
	case <-time.After(time.Until(s.back)):
		return reply, replicas, err
	case <-time.After(timeout):
		return reply, 0, err
	case <-ctx.Done():
		return nil, 0, ctx.Err()
	}
}

func awayFor(d time.Duration) absentReplicas {
	return absentReplicas{newServer().wire(), time.Now().Add(d)}
}

func doNothing(context.Context, *lockkeeper.Lease) error { return nil }

func TestWaitsOutlastAbsentReplicas(t *testing.T) {
	bubble(t, func(t *testing.T) {
		start := time.Now()
		election := newClient(t, awayFor(5*time.Second), lockkeeper.Config{}).Election("orders", lockkeeper.WithReplicas(1))
		if err := election.Run(t.Context(), doNothing); err != nil {
			t.Error(err)
		}
		wantTook(t, start, 5*time.Second)
		mustAcquire(t, newClient(t, awayFor(5*time.Second), lockkeeper.Config{Replicas: 1}).Mutex("orders"))
		wantTook(t, start, 10*time.Second)
	})
}

func TestWaitForReplicasEndsWithItsContext(t *testing.T) {
	bubble(t, func(t *testing.T) {
		s := awayFor(time.Hour)
		s.breaks(on(hangs, "release"))
		ctx, cancel := context.WithCancel(t.Context())
		time.AfterFunc(300*ms, cancel)
		start := time.Now()
		_, err := newClient(t, s, lockkeeper.Config{}).Mutex("orders", lockkeeper.WithReplicas(1)).Acquire(ctx)
		wantErr(t, err, context.Canceled, lockkeeper.ErrUnavailable)
		wantTook(t, start, 300*ms)
		settled(time.Minute)
	})
}

func TestMaxHoldBeginsWhenTheReplicasHaveTheLock(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := newClient(t, awayFor(500*ms), lockkeeper.Config{})
		lease, start := mustAcquire(t, c.Mutex("orders", lockkeeper.WithReplicas(1), lockkeeper.WithMaxHold(100*ms))), time.Now()
		<-lease.Done()
		wantTook(t, start, 100*ms)
	})
}

func TestMarginAfterAHandOff(t *testing.T) {
	for _, c := range []struct{ margin, maxHold time.Duration }{{6 * time.Second, 0}, {6 * time.Second, time.Second}, {0, time.Second}} {
		synctest.Test(t, func(t *testing.T) {
			p := newParty(t)
			first, w := mustTry(t, p.holder), p.server.wire()
			w.breaks(on(fails(errNetwork), "renew"))
			next := waits(t.Context(), newClient(t, w, lockkeeper.Config{TTL: time.Minute, Margin: c.margin}).Mutex("orders", lockkeeper.WithMaxHold(c.maxHold)))
			settled(300 * ms)
			mustRelease(t, first)
			<-must(t, "the waiter", next).Done()
			time.Sleep(6*time.Second - ms)
			wantKey(t, p.server, ordersKey, true)
		})
	}
}

func TestMaxHoldOfAPassedLockEndsOnTime(t *testing.T) {
	bubble(t, func(t *testing.T) {
		p := newParty(t)
		first, c := mustTry(t, p.holder), newClient(t, p.server.wire(), lockkeeper.Config{})
		second := waits(t.Context(), c.Mutex("orders"))
		settled(ms)
		third := waits(t.Context(), c.Mutex("orders", lockkeeper.WithMaxHold(10*ms)))
		settled(ms)
		mustRelease(t, first)
		mustRelease(t, must(t, "the second", second))
		start := time.Now()
		<-must(t, "the third", third).Done()
		wantTook(t, start, 10*ms)
	})
}

func TestElectionOutlastsAFullLine(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := newClient(t, lockkeepertest.NewMemory(), lockkeeper.Config{MaxQueue: 1})
		first := mustAcquire(t, c.Mutex("orders"))
		var led atomic.Int32
		for range 3 {
			go func() {
				if c.Election("orders").Run(t.Context(), doNothing) == nil {
					led.Add(1)
				}
			}()
		}
		settled(time.Second)
		mustRelease(t, first)
		if settled(5 * time.Second); led.Load() != 3 {
			t.Errorf("%d of 3 have led", led.Load())
		}
	})
}

func TestExtendBeyondThePause(t *testing.T) {
	bubble(t, func(t *testing.T) {
		lease := mustTry(t, newClient(t, lockkeepertest.NewMemory(), lockkeeper.Config{FailoverPause: time.Minute}).Mutex("orders"))
		wantErr(t, lease.Extend(t.Context(), time.Hour), lockkeeper.ErrInvalid)
		if err := lease.Extend(t.Context(), time.Minute); err != nil {
			t.Error(err)
		}
	})
}

func TestInvalidSettingsForReplicas(t *testing.T) {
	for _, cfg := range []lockkeeper.Config{
		{Replicas: -1},
		{Sentinel: &lockkeeper.Sentinel{Name: "m"}},
		{Sentinel: &lockkeeper.Sentinel{Addrs: []string{"127.0.0.1:1"}}},
		{Sentinel: &lockkeeper.Sentinel{Name: "m", Addrs: []string{"127.0.0.1"}}},
	} {
		_, err := lockkeeper.New(lockkeepertest.NewMemory(), cfg)
		wantErr(t, err, lockkeeper.ErrInvalid)
	}
}
