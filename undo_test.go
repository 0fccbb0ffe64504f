package lockkeeper_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockkeeper/lockkeeper"
)

const ordersKey = "lockkeeper:orders"

// The reply to an acquire is lost, so its outcome is unknown: the client gives the lock back.
func TestLostAcquireReplyIsUndone(t *testing.T) {
	bubble(t, func(t *testing.T) {
		s := newServer()
		w := s.wire()
		c := newClient(t, w, lockkeeper.Config{})
		w.breaks(on(losesReplies, "acquire"))
		ctx, cancel := context.WithTimeout(t.Context(), 100*ms)
		defer cancel()
		start := time.Now()
		_, err := c.Mutex("orders").Try(ctx)
		wantTook(t, start, 100*ms)
		wantErr(t, err, lockkeeper.ErrUnavailable, context.DeadlineExceeded)
		wantNotErr(t, err, lockkeeper.ErrHeld)
		synctest.Wait()
		wantKey(t, s, ordersKey, false)
	})
}

// The undo goes on after the caller's context has ended.
func TestUndoOutlivesTheCaller(t *testing.T) {
	bubble(t, func(t *testing.T) {
		s := newServer()
		w := s.wire()
		c := newClient(t, w, lockkeeper.Config{})
		w.breaks(losesReplies)
		ctx, cancel := context.WithTimeout(t.Context(), 100*ms)
		_, err := c.Mutex("orders").Try(ctx)
		cancel()
		wantErr(t, err, lockkeeper.ErrUnavailable)
		synctest.Wait()
		w.breaks(hangs) // the first request of the undo was sent and has worked
		time.Sleep(time.Second)
		wantKey(t, s, ordersKey, false)

		// No request arrives for 5 s: the undo goes on until one does.
		w.breaks(on(losesReplies, "acquire"))
		ctx, cancel = context.WithTimeout(t.Context(), 100*ms)
		defer cancel()
		go func() { time.Sleep(50 * ms); w.breaks(hangs) }()
		_, err = c.Mutex("orders").Try(ctx)
		wantErr(t, err, lockkeeper.ErrUnavailable)
		time.Sleep(5 * time.Second)
		wantKey(t, s, ordersKey, true)
		w.breaks(nil)
		time.Sleep(2 * time.Second)
		wantKey(t, s, ordersKey, false)
	})
}

// An undo that finds no lock goes on, because the lost request may still be on its way. If that runs
// too late, the server refuses it; if it runs in time, it is undone.
func TestLostRequestThatRunsLater(t *testing.T) {
	for _, tt := range []struct {
		name   string
		late   time.Duration // after it was sent
		during bool          // whether the key exists for a moment
	}{
		{"in time", 2900 * ms, true},
		{"at its last moment", 2999 * ms, true},
		{"too late", 3001 * ms, false},
		{"much too late", time.Minute, false},
	} {
		t.Run(tt.name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				s := newServer()
				w := s.wire()
				c := newClient(t, w, lockkeeper.Config{})
				if _, err := c.Inspect(t.Context(), "x"); err != nil { // the client does not know the server's clock yet
					t.Fatal(err)
				}
				mustRelease(t, mustTry(t, c.Mutex("other"))) // now it does
				done := make(chan struct{})
				w.breaks(on(func(ctx context.Context, _ call, run func() (any, error)) (any, error) {
					go func() {
						defer close(done)
						time.Sleep(tt.late)
						_, _ = run()
					}()
					return nil, errNetwork
				}, "acquire"))
				_, err := c.Mutex("orders").Try(t.Context())
				wantErr(t, err, lockkeeper.ErrUnavailable, errNetwork)
				<-done
				if _, there := s.Get(ordersKey); there != tt.during {
					t.Errorf("after the request has run, the key exists: %t", there)
				}
				time.Sleep(500 * ms)
				wantKey(t, s, ordersKey, false)
				n := w.sent("release")
				time.Sleep(time.Minute)
				if w.sent("release") != n {
					t.Error("the undo does not end")
				}
			})
		})
	}
}

// Before the client knows the server's clock, its requests have no time limit there. The undo keeps
// looking for two TTLs.
func TestLostRequestWithoutBound(t *testing.T) {
	bubble(t, func(t *testing.T) {
		s := newServer()
		w := s.wire()
		c := newClient(t, w, lockkeeper.Config{})
		w.breaks(on(func(_ context.Context, _ call, run func() (any, error)) (any, error) {
			go func() { time.Sleep(15 * time.Second); _, _ = run() }()
			return nil, errNetwork
		}, "acquire"))
		_, err := c.Mutex("orders").Try(t.Context())
		wantErr(t, err, lockkeeper.ErrUnavailable)
		time.Sleep(15 * time.Second)
		synctest.Wait()
		wantKey(t, s, ordersKey, true)
		time.Sleep(600 * ms)
		wantKey(t, s, ordersKey, false)
		time.Sleep(time.Minute)
		n := w.sent("")
		time.Sleep(time.Minute)
		if w.sent("") != n {
			t.Error("the undo does not end")
		}
	})
}

// The server's clock jumps: after a long jump, the server refuses an acquire once, and the client asks again with
// the right time.
func TestServerClockSteps(t *testing.T) {
	for step, requests := range map[time.Duration]int{time.Hour: 2, 2 * time.Second: 1, -time.Hour: 1} {
		t.Run(step.String(), func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				s := newServer()
				w := s.wire()
				c := newClient(t, w, lockkeeper.Config{})
				first := mustTry(t, c.Mutex("orders"))
				mustRelease(t, first)
				s.StepClock(step)
				n := w.sent("acquire")
				second := mustTry(t, c.Mutex("orders"))
				if second.Fence() <= first.Fence() {
					t.Errorf("fence %s after %s", second.Fence(), first.Fence())
				}
				if n = w.sent("acquire") - n; n != requests {
					t.Errorf("%d requests, want %d", n, requests)
				}
				mustRelease(t, second)
			})
		})
	}
}

// If the server's clock never fits, the client stops asking.
func TestServerClockRunsAway(t *testing.T) {
	bubble(t, func(t *testing.T) {
		s := newServer()
		w := s.wire()
		c := newClient(t, w, lockkeeper.Config{})
		mustRelease(t, mustTry(t, c.Mutex("orders")))
		w.breaks(on(func(_ context.Context, _ call, run func() (any, error)) (any, error) {
			s.StepClock(time.Hour)
			return run()
		}, "acquire"))
		n := w.sent("acquire")
		_, err := c.Mutex("orders").Try(t.Context())
		wantErr(t, err, lockkeeper.ErrUnavailable)
		if n = w.sent("acquire") - n; n != 4 {
			t.Errorf("%d requests, want 4", n)
		}
		wantKey(t, s, ordersKey, false)
	})
}

// If an error proves that the server did nothing, no undo is needed.
func TestNoUndoWithoutEffect(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newServer().wire()
		c := newClient(t, w, lockkeeper.Config{})
		for _, line := range []string{"LOADING x", "READONLY x", "OOM x", "NOAUTH x", "ERR max number of clients reached"} {
			w.breaks(fails(replies(line)))
			_, err := c.Mutex("orders").Try(t.Context())
			wantErr(t, err, lockkeeper.ErrUnavailable)
		}
		synctest.Wait()
		if n := w.sent("release"); n != 0 {
			t.Errorf("%d undos", n)
		}
		w.breaks(on(fails(replies("NOPERM x")), "acquire"))
		_, err := c.Mutex("orders").Try(t.Context())
		wantErr(t, err, lockkeeper.ErrUnavailable)
		synctest.Wait()
		if n := w.sent("release"); n != 1 {
			t.Errorf("%d undos after an error that may come from the middle of the script, want 1", n)
		}
	})
}

// The client gives back the lock after a malformed grant.
func TestOddGrants(t *testing.T) {
	for name, odd := range map[string]any{
		"nil": nil, "zero": int64(0), "string": "x", "number": int64(5), "short": []any{"5"}, "no digits": []any{"x", "5"},
		"long": []any{"held", "x"}, "six": []any{"held", "x", int64(1), "5", "6", "7"}, "nil fence": []any{nil, "5"},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				s := newServer()
				w := s.wire()
				c := newClient(t, w, lockkeeper.Config{})
				w.breaks(on(answers(odd, true), "acquire"))
				_, err := c.Mutex("orders").Acquire(t.Context())
				wantErr(t, err, lockkeeper.ErrUnavailable)
				synctest.Wait()
				wantKey(t, s, ordersKey, false)
			})
		})
	}
}

// If a driver sends a request twice, both replies have the same grant.
func TestAcquireIsIdempotent(t *testing.T) {
	bubble(t, func(t *testing.T) {
		s := newServer()
		w := s.wire()
		c := newClient(t, w, lockkeeper.Config{})
		w.breaks(on(func(_ context.Context, _ call, run func() (any, error)) (any, error) {
			_, _ = run()
			return run()
		}, "acquire"))
		lease := mustTry(t, c.Mutex("orders"))
		value, _ := s.Get(ordersKey)
		if held := wantHeld(t, c.Mutex("orders")); held.Holder.Fence != lease.Fence() || held.Holder.Owner != lease.Owner() {
			t.Errorf("the value is %q, the lease has fence %s", value, lease.Fence())
		}
		mustRelease(t, lease)
	})
}

// A wait is cancelled while its request is on its way. It returns at once, and a lock that the request
// takes is given back.
func TestCancelWhileARequestIsOut(t *testing.T) {
	bubble(t, func(t *testing.T) {
		s := newServer()
		holder := newClient(t, s.wire(), lockkeeper.Config{})
		w := s.wire()
		c := newClient(t, w, lockkeeper.Config{})
		mustTry(t, holder.Mutex("orders"))
		ctx, cancel := context.WithCancel(t.Context())
		result := goes(func() error { _, err := c.Mutex("orders").Acquire(ctx); return err })
		synctest.Wait()
		w.breaks(on(slow(time.Second, time.Second), "acquire"))
		s.Del(ordersKey)
		s.BreakSubscriptions()
		time.Sleep(400 * ms) // the waiter asks
		start := time.Now()
		cancel()
		err := <-result
		wantTook(t, start, 0)
		wantErr(t, err, context.Canceled, lockkeeper.ErrHeld)
		time.Sleep(700 * ms)
		wantKey(t, s, ordersKey, true) // the request ran after its caller had returned
		time.Sleep(500 * ms)
		wantKey(t, s, ordersKey, false)
	})
}

// The undo of a cancelled request runs before the request, and neither has a time limit. When the
// request is answered after all, its lock is given back at once.
func TestOvertakenRequest(t *testing.T) {
	bubble(t, func(t *testing.T) {
		s := newServer()
		w := s.wire()
		c := newClient(t, w, lockkeeper.Config{})
		w.breaks(fails(errNetwork))
		ctx, cancel := context.WithCancel(t.Context())
		result := waits(ctx, c.Mutex("orders"))
		time.Sleep(5 * ms)
		w.breaks(on(slow(2900*ms, 0), "acquire")) // the second request, after a pause
		time.Sleep(100 * ms)
		cancel()
		wantErr(t, (<-result).err, context.Canceled)
		time.Sleep(2700 * ms)
		wantKey(t, s, ordersKey, false)
		for range 200 { // the request runs during these
			time.Sleep(ms)
			synctest.Wait()
			wantKey(t, s, ordersKey, false)
		}
		wantKey(t, s, "{lockkeeper:orders}:lk-fence", true) // the request has run
	})
}

// While the server is down, a waiter collects the undos instead of sending them again and again.
func TestNoStormWhileRedisIsDown(t *testing.T) {
	for name, f := range map[string]fault{"refuses": fails(errNetwork), "hangs": hangs, "full": fails(replies("ERR max number of clients reached"))} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				w := newServer().wire()
				c := newClient(t, w, lockkeeper.Config{})
				mustRelease(t, mustTry(t, c.Mutex("orders")))
				w.breaks(f)
				n := w.sent("")
				result := goes(func() error { _, err := c.Mutex("orders").Acquire(t.Context()); return err })
				time.Sleep(10 * time.Minute)
				if n = w.sent("") - n; n > 650 || n < 100 {
					t.Errorf("%d requests in 10 minutes", n)
				}
				w.breaks(nil)
				start := time.Now()
				if err := <-result; err != nil {
					t.Error(err)
				}
				if took := time.Since(start); took > 5*time.Second {
					t.Errorf("it took %s once the server answered", took)
				}
			})
		})
	}
}

// ... and then undoes them: its own lost grant does not keep it waiting.
func TestLostReplyOfAWaiter(t *testing.T) {
	bubble(t, func(t *testing.T) {
		s := newServer()
		w := s.wire()
		c := newClient(t, w, lockkeeper.Config{})
		w.breaks(once(losesReplies))
		start := time.Now()
		lease := mustAcquire(t, c.Mutex("orders"))
		if took := time.Since(start); took > 800*ms { // 500 for the lost reply
			t.Errorf("it took %s", took)
		}
		mustRelease(t, lease)
		wantKey(t, s, ordersKey, false)
	})
}

// Try asks again, too, and gets the lock that it has already taken.
func TestLostReplyOfATry(t *testing.T) {
	bubble(t, func(t *testing.T) {
		s := newServer()
		w := s.wire()
		c := newClient(t, w, lockkeeper.Config{})
		w.breaks(once(losesReplies))
		start := time.Now()
		lease := mustTry(t, c.Mutex("orders"))
		wantTook(t, start, 500*ms)
		mustRelease(t, lease)
		wantKey(t, s, ordersKey, false)
		w.breaks(hangs)
		_, err := c.Mutex("orders").Try(t.Context())
		wantErr(t, err, lockkeeper.ErrUnavailable)
		wantTook(t, start, 3500*ms)
	})
}

// Callers use errors.Is to find out whose context has ended. The bound of a request is no caller's context.
func TestBoundOfARequestIsNoContextOfTheCaller(t *testing.T) {
	bubble(t, func(t *testing.T) {
		s := newServer()
		w := s.wire()
		c := newClient(t, w, lockkeeper.Config{})
		w.breaks(hangs)
		_, err := c.Mutex("orders").Try(context.Background())
		wantErr(t, err, lockkeeper.ErrUnavailable)
		wantNotErr(t, err, context.DeadlineExceeded, context.Canceled)

		ctx, cancel := context.WithCancel(context.Background())
		time.AfterFunc(5*time.Second, cancel)
		_, err = c.Mutex("orders").Acquire(ctx)
		wantErr(t, err, lockkeeper.ErrUnavailable, context.Canceled)
		wantNotErr(t, err, context.DeadlineExceeded)
	})
}
