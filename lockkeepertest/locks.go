package lockkeepertest

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper"
)

func lockCases() []conformanceCase {
	return []conformanceCase{
		{"lock excludes", lockExcludes},
		{"lock is renewed", lockIsRenewed},
		{"lock expires without renewals", lockExpires},
		{"waiter is woken", waiterIsWoken},
		{"fences grow", fencesGrow},
		{"plain clients", plainClients},
		{"break", breakByFence},
		{"list", listLocks},
		{"semaphore", semaphoreCounts},
		{"pass, adopt and exec", ticketIsAdopted},
		{"close waits for running work", closeWaitsForWork},
	}
}

// client makes a client that is closed at the end of the test.
func client(t *testing.T, conn lockkeeper.Conn, ttl time.Duration) *lockkeeper.Client {
	t.Helper()
	c, err := lockkeeper.New(conn, lockkeeper.Config{TTL: ttl})
	wantNoError(t, err)

	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), hangLimit)
		defer cancel()

		if err := c.Close(ctx); err != nil {
			t.Error(err)
		}
	})
	return c
}

func try(t *testing.T, c *lockkeeper.Client, name string) *lockkeeper.Lease {
	t.Helper()
	lease, err := c.Mutex(name).Try(t.Context())
	wantNoError(t, err)
	return lease
}

// reacquire acquires a lock that was just released. Try could find it held: if an earlier acquire request timed out and
// was retried, the original can still reach the server after the release, and hold the lock until its client undoes it.
func reacquire(t *testing.T, c *lockkeeper.Client, name string) *lockkeeper.Lease {
	t.Helper()
	lease, err := c.Mutex(name, lockkeeper.WithMaxWait(hangLimit)).Acquire(t.Context())
	wantNoError(t, err)
	return lease
}

func wantHeld(t *testing.T, c *lockkeeper.Client, name string) *lockkeeper.HeldError {
	t.Helper()
	_, err := c.Mutex(name).Try(t.Context())
	var held *lockkeeper.HeldError
	if !errors.As(err, &held) || !errors.Is(err, lockkeeper.ErrHeld) {
		t.Fatalf("got error %v; want a *HeldError", err)
	}

	return held
}

func lockExcludes(t *testing.T, f Fixture) {
	a, b := client(t, f.Conn, time.Hour), client(t, f.Conn, time.Hour)
	lease := try(t, a, "orders")
	held := wantHeld(t, b, "orders")
	if held.Holder.Owner != lease.Owner() || held.Holder.Fence != lease.Fence() || held.Left <= time.Hour/2 {
		t.Errorf("held error %+v does not name the holder", held)
	}

	wantNoError(t, lease.Release(t.Context()))
	wantNoError(t, reacquire(t, b, "orders").Release(t.Context()))
}

func lockIsRenewed(t *testing.T, f Fixture) {
	a, b := client(t, f.Conn, time.Hour), client(t, f.Conn, time.Hour)
	lease := try(t, a, "orders")
	wantNoError(t, lease.Extend(t.Context(), 2*time.Hour))

	if left := wantHeld(t, b, "orders").Left; left <= time.Hour {
		t.Errorf("after a renewal for two hours, the lock has %s left", left)
	}
}

func lockExpires(t *testing.T, f Fixture) {
	const ttl = 900 * time.Millisecond
	a := client(t, f.Conn, ttl)
	start := time.Now()
	lease, err := a.Mutex("orders", lockkeeper.WithMaxWait(hangLimit)).Acquire(t.Context())
	wantNoError(t, err)

	f.Swallow()
	receive(t, lease.Done(), "the lease outlived its TTL without a renewal")

	if _, ok := f.Get("lockkeeper:orders"); !ok && time.Since(start) < ttl {
		t.Error("the key expired before the lease ended")
	}

	if err := lease.Err(); !errors.Is(err, lockkeeper.ErrLost) {
		t.Errorf("got error %v; want ErrLost", err)
	}
}

func waiterIsWoken(t *testing.T, f Fixture) {
	a, b := client(t, f.Conn, time.Hour), client(t, f.Conn, time.Hour)
	lease := try(t, a, "orders")
	got := make(chan error, 1)
	go func() {
		lease, err := b.Mutex("orders").Acquire(t.Context())
		if err == nil {
			err = lease.Release(t.Context())
		}

		got <- err
	}()
	waitFor(t, "the waiter's place in the line", func() bool {
		q, err := a.Queue(t.Context(), "orders", 5)
		return err == nil && q.Held && q.Length == 1 && len(q.Waiters) == 1 && q.Waiters[0].Left > 0
	})
	wantNoError(t, lease.Release(t.Context()))
	wantNoError(t, receive(t, got, "the waiter was not woken"))
}

// waitFor waits until a condition holds.
func waitFor(t *testing.T, what string, holds func() bool) {
	t.Helper()
	for deadline := time.Now().Add(hangLimit); !holds(); {
		if time.Now().After(deadline) {
			t.Fatalf("waited %s for %s", hangLimit, what)
		}

		time.Sleep(time.Millisecond)
	}
}

func fencesGrow(t *testing.T, f Fixture) {
	c := client(t, f.Conn, time.Hour)
	var last lockkeeper.Fence
	for range 50 {
		lease := reacquire(t, c, "orders")
		if lease.Fence() <= last {
			t.Fatalf("fence %s after %s", lease.Fence(), last)
		}

		last = lease.Fence()
		wantNoError(t, lease.Release(t.Context()))
	}
}

func plainClients(t *testing.T, f Fixture) {
	c := client(t, f.Conn, time.Hour)
	f.Set("lockkeeper:orders", "somebody", time.Minute)
	if held := wantHeld(t, c, "orders"); !held.Holder.Foreign {
		t.Errorf("holder %+v is not called foreign", held.Holder)
	}

	if value, _ := f.Get("lockkeeper:orders"); value != "somebody" {
		t.Errorf("a foreign value became %q", value)
	}

	f.Del("lockkeeper:orders")
	lease := try(t, c, "orders")
	f.Set("lockkeeper:orders", "thief", time.Minute)
	if err := lease.Release(t.Context()); !errors.Is(err, lockkeeper.ErrLost) {
		t.Errorf("release of a stolen lock: got %v; want ErrLost", err)
	}

	if value, _ := f.Get("lockkeeper:orders"); value != "thief" {
		t.Errorf("a release changed the value of another client to %q", value)
	}
}

func breakByFence(t *testing.T, f Fixture) {
	c := client(t, f.Conn, time.Hour)
	lease := try(t, c, "orders")
	if err := c.Break(t.Context(), "orders", lease.Fence()+1); !errors.Is(err, lockkeeper.ErrHeld) {
		t.Errorf("break by another fence: got %v; want ErrHeld", err)
	}

	wantNoError(t, c.Break(t.Context(), "orders", lease.Fence()))

	if err := c.Break(t.Context(), "orders", lease.Fence()); !errors.Is(err, lockkeeper.ErrNotHeld) {
		t.Errorf("break of a free lock: got %v; want ErrNotHeld", err)
	}

	if err := lease.Extend(t.Context(), time.Hour); !errors.Is(err, lockkeeper.ErrLost) || lease.Err() == nil {
		t.Errorf("renewal of a broken lease: got %v; want ErrLost, and the end of the lease", err)
	}
}

func listLocks(t *testing.T, f Fixture) {
	c := client(t, f.Conn, time.Hour)
	for _, name := range []string{"a:1", "a:2", "b:1"} {
		try(t, c, name)
	}

	found := make(map[string]lockkeeper.State)
	for s, err := range c.List(t.Context(), "a:*") {
		wantNoError(t, err)
		found[s.Name] = s
	}

	if len(found) != 2 || !found["a:1"].Held || !found["a:2"].Held {
		t.Errorf("found %v; want a:1 and a:2", found)
	}
}

func semaphoreCounts(t *testing.T, f Fixture) {
	c := client(t, f.Conn, time.Hour)
	lock := c.Semaphore("exports", 3)
	var leases []*lockkeeper.Lease
	for slot := range 3 {
		lease, err := lock.Try(t.Context())
		if err != nil || lease.Slot() != slot {
			t.Fatalf("slot %d: got %v, %v", slot, lease, err)
		}

		leases = append(leases, lease)
	}

	if _, err := lock.Try(t.Context()); !errors.Is(err, lockkeeper.ErrHeld) {
		t.Errorf("a fourth holder: got %v, want ErrHeld", err)
	}

	if q, err := c.Queue(t.Context(), "exports", 0); err != nil || len(q.Holds) != 3 {
		t.Errorf("got the holds %v, %v", q.Holds, err)
	}

	for _, lease := range leases {
		wantHeld(t, c, "exports")
		wantNoError(t, errors.Join(lease.Extend(t.Context(), 2*time.Hour), lease.Release(t.Context())))
	}

	reacquire(t, c, "exports")
}

func ticketIsAdopted(t *testing.T, f Fixture) {
	a, b := client(t, f.Conn, time.Hour), client(t, f.Conn, time.Hour)
	ticket, err := try(t, a, "{cart}").Pass(t.Context(), time.Hour)
	wantNoError(t, err)

	lease, err := b.Adopt(t.Context(), ticket)
	wantNoError(t, err)

	if _, err := a.Adopt(t.Context(), ticket); !errors.Is(err, lockkeeper.ErrLost) {
		t.Errorf("a second Adopt: got %v, want ErrLost", err)
	}

	for _, want := range []any{"OK", nil} {
		if reply, err := lease.Exec(t.Context(), "SET", "{cart}:state", "paid", "NX", "PX", "60000"); reply != want || err != nil {
			t.Errorf("Exec: got %v, %v; want %v", reply, err, want)
		}
	}
}

func closeWaitsForWork(t *testing.T, f Fixture) {
	leaving, next := client(t, f.Conn, time.Hour), client(t, f.Conn, time.Hour)
	try(t, leaving, "idle")
	work, cancel := try(t, leaving, "orders").Bind(t.Context())
	defer cancel()

	closed := make(chan error, 1)
	go func() { closed <- leaving.Close(t.Context()) }()
	<-work.Done()
	waitFor(t, "the release of the lease without work", func() bool {
		_, isHeld := f.Get("lockkeeper:idle")
		return !isHeld
	})
	wantHeld(t, next, "orders")
	cancel()
	wantNoError(t, <-closed)

	try(t, next, "orders")
}
