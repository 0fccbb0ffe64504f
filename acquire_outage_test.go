package lockkeeper_test

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockkeeper/lockkeeper"
)

// counted is a fault that also notes how many requests it has at a time.
func counted(f fault, peak *atomic.Int32) fault {
	var now atomic.Int32
	return func(ctx context.Context, c call, run func() (any, error)) (any, error) {
		peak.Store(max(peak.Load(), now.Add(1)))
		defer now.Add(-1)
		return f(ctx, c, run)
	}
}

// tryMany asks for n free locks at once, and waits for the calls.
func tryMany(c *lockkeeper.Client, n int) {
	ctx, cancel := context.WithTimeout(context.Background(), 100*ms)
	defer cancel()
	var calls sync.WaitGroup
	for i := range n {
		calls.Go(func() { _, _ = c.Mutex(fmt.Sprint("order:", i)).Try(ctx) })
	}
	calls.Wait()
}

func TestUndosAskOneAtATimeAndCatchUp(t *testing.T) {
	bubble(t, func(t *testing.T) {
		s := newServer()
		w := s.wire()
		c := newClient(t, w, lockkeeper.Config{})
		mustRelease(t, mustTry(t, c.Mutex("first")))
		w.breaks(func(ctx context.Context, c call, run func() (any, error)) (any, error) {
			if c.Script == "acquire" {
				return losesReplies(ctx, c, run)
			}
			return hangs(ctx, c, run)
		})
		before := w.sent("release")
		tryMany(c, 300)
		time.Sleep(3 * time.Second)
		if n := w.sent("release") - before; n > 3 {
			t.Errorf("%d undos were sent in 3 s of silence", n)
		}
		wantKey(t, s, "lockkeeper:order:7", true)
		w.breaks(nil)
		time.Sleep(time.Second)
		for i := range 300 {
			wantKey(t, s, fmt.Sprint("lockkeeper:order:", i), false)
		}
	})
}

func TestUnsentRequestNeedsNoUndo(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newServer().wire()
		c := newClient(t, w, lockkeeper.Config{})
		w.breaks(fails(&net.OpError{Op: "dial", Err: errNetwork}))
		wait := lockkeeper.WithMaxWait(time.Second)
		for _, lock := range []*lockkeeper.Lock{c.Mutex("a", wait), c.Semaphore("b", 2, wait), c.All(c.Mutex("{c}1", wait), c.Mutex("{c}2"))} {
			_, err := lock.Try(t.Context())
			wantErr(t, err, lockkeeper.ErrUnavailable)
			_, err = lock.Acquire(t.Context())
			wantErr(t, err, lockkeeper.ErrUnavailable, errNetwork)
		}
		sent := w.sent("")
		w.breaks(nil)
		time.Sleep(time.Minute)
		if undos := w.sent("release") + w.sent("unshare"); undos > 0 || w.sent("") != sent {
			t.Errorf("%d undos, and %d requests after the calls", undos, w.sent("")-sent)
		}
	})
}

// It does not run beside other tests, because it counts the goroutines of the process.
func TestUndosThatDoNotFitAreCounted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, log := newServer().wire(), new(logBuffer)
		c := newClient(t, w, lockkeeper.Config{Logger: slog.New(slog.NewTextHandler(log, nil))})
		w.breaks(hangs)
		before := runtime.NumGoroutine()
		tryMany(c, 10_004)
		time.Sleep(time.Second)
		tryMany(c, 1)
		if !strings.Contains(log.String(), "the TTL frees the locks that they may have taken\" total=5") {
			t.Errorf("the log is %q", log)
		}
		synctest.Wait()
		if n := runtime.NumGoroutine() - before; n > 100 {
			t.Errorf("the undos have %d goroutines", n)
		}
	})
}

func TestWaitersAskOneAtATimeInAnOutage(t *testing.T) {
	for name, f := range map[string]fault{"refuses": fails(errNetwork), "hangs": hangs} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				w := newServer().wire()
				c := newClient(t, w, lockkeeper.Config{})
				w.breaks(f)
				var calls sync.WaitGroup
				for i := range 300 {
					calls.Go(func() { mustAcquire(t, c.Mutex(fmt.Sprint("order:", i))) })
				}
				time.Sleep(5 * time.Second)
				var peak atomic.Int32
				w.breaks(counted(f, &peak))
				before := w.sent("")
				time.Sleep(10 * time.Second)
				if n := w.sent("") - before; n > 401 || peak.Load() != 1 {
					t.Errorf("%d requests in 10 s, %d at a time", n, peak.Load())
				}
				w.breaks(nil)
				back := time.Now()
				calls.Wait()
				if took := time.Since(back); took > 3*time.Second {
					t.Errorf("the last call has got its lock %s after the outage", took)
				}
			})
		})
	}
}

// A context that ends before a healthy Redis can answer is no failure of Redis.
func TestWaitersLogTheOutage(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w, log := newServer().wire(), new(logBuffer)
		c := newClient(t, w, lockkeeper.Config{Logger: slog.New(slog.NewTextHandler(log, nil))})
		w.breaks(fails(errNetwork))
		var calls sync.WaitGroup
		for i := range 20 {
			calls.Go(func() { mustAcquire(t, c.Mutex(fmt.Sprint("order:", i))) })
		}
		time.Sleep(45 * time.Second)
		w.breaks(nil)
		calls.Wait()
		if got := log.String(); strings.Count(got, "Redis is unavailable") != 2 || !strings.Contains(got, errNetwork.Error()) {
			t.Errorf("the log is %q", got)
		}
	})
}

func TestShortWaitIsNoOutage(t *testing.T) {
	for name, ask := range map[string]func(context.Context, *lockkeeper.Client) error{
		"Try":       func(ctx context.Context, c *lockkeeper.Client) error { return errOf(c.Mutex("a").Try(ctx)) },
		"Acquire":   func(ctx context.Context, c *lockkeeper.Client) error { return errOf(c.Mutex("a").Acquire(ctx)) },
		"Semaphore": func(ctx context.Context, c *lockkeeper.Client) error { return errOf(c.Semaphore("a", 2).Acquire(ctx)) },
		"Inspect":   func(ctx context.Context, c *lockkeeper.Client) error { return errOf(c.Inspect(ctx, "a")) },
		"All": func(ctx context.Context, c *lockkeeper.Client) error {
			return errOf(c.All(c.Mutex("a"), c.Mutex("b")).Acquire(ctx))
		},
		"All in one request": func(ctx context.Context, c *lockkeeper.Client) error {
			return errOf(c.All(c.Mutex("{t}a"), c.Mutex("{t}b")).Acquire(ctx))
		},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				w := newServer().wire()
				c := newClient(t, w, lockkeeper.Config{})
				w.breaks(slow(10*ms, 10*ms))
				short, cancel := context.WithTimeout(t.Context(), 15*ms)
				defer cancel()
				err := ask(short, c)
				wantErr(t, err, context.DeadlineExceeded)
				wantNotErr(t, err, lockkeeper.ErrUnavailable)
				time.Sleep(time.Minute)

				w.breaks(hangs)
				long, cancel := context.WithTimeout(t.Context(), 200*ms)
				defer cancel()
				wantErr(t, ask(long, c), context.DeadlineExceeded, lockkeeper.ErrUnavailable)
			})
		})
	}
}

func errOf[T any](_ T, err error) error { return err }

func TestCancelledAcquireIsNoOutage(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newServer().wire()
		c := newClient(t, w, lockkeeper.Config{})
		w.breaks(slow(10*ms, 10*ms))
		ctx, cancel := context.WithCancel(t.Context())
		time.AfterFunc(5*ms, cancel)
		_, err := c.Mutex("a").Acquire(ctx)
		wantErr(t, err, context.Canceled)
		wantNotErr(t, err, lockkeeper.ErrUnavailable)
		time.Sleep(time.Second)
	})
}
