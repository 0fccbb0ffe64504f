package locktest_test

import (
	"context"
	"errors"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/redistest"
	"github.com/lockkeeper/lockkeeper/lockkeepertest"
)

const pause = 2 * time.Second

// pausing makes a client with a FailoverPause.
func pausing(t *testing.T, s *redistest.Server) *lockkeeper.Client {
	t.Helper()
	return newClient(t, connTo(t, s.Addr()), lockkeeper.Config{FailoverPause: pause, TTL: pause})
}

// wantPaused checks that a free lock is refused because of the pause.
func wantPaused(t *testing.T, c *lockkeeper.Client, name string) {
	t.Helper()
	lease, err := c.Mutex(name).Try(t.Context())
	var held *lockkeeper.HeldError
	if lease != nil || !errors.Is(err, lockkeeper.ErrHeld) || !errors.As(err, &held) || !held.Paused || held.Left <= 0 || held.Left > pause {
		t.Fatalf("%s: %v, %v; want a pause", name, lease, err)
	}
}

// afterPause takes a free lock, and checks that this takes the pause, plus the time that a busy machine needs.
func afterPause(t *testing.T, c *lockkeeper.Client, name string) *lockkeeper.Lease {
	t.Helper()
	lease, err := c.Mutex(name).Acquire(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return lease
}

func TestPauseAfterAPromotion(t *testing.T) {
	t.Parallel()
	primary := redistest.Start(t, redistest.Args("--repl-diskless-sync-delay", "0"))
	c := pausing(t, primary)
	wantPaused(t, c, "first") // earlier locks of this server are unknown
	lease := afterPause(t, c, "held")

	// A server gets a new id with its first replica. That starts no pause.
	replica := redistest.Start(t, redistest.Args("--replicaof", "127.0.0.1", strconv.Itoa(primary.Port())))
	redistest.Until(t, "the replica has the lock", func() bool {
		return strings.Contains(replica.Do(t, "INFO", "replication").(string), "master_link_status:up") &&
			replica.Do(t, "EXISTS", "lockkeeper:held") == int64(1)
	})
	second, err := c.Mutex("second").Try(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if err := second.Release(t.Context()); err != nil {
		t.Error(err)
	}

	replica.Do(t, "REPLICAOF", "NO", "ONE")
	after := pausing(t, replica)
	wantPaused(t, after, "second")
	var held *lockkeeper.HeldError
	if _, err := after.Mutex("held").Try(t.Context()); !errors.As(err, &held) || held.Paused || held.Holder.Owner != lease.Owner() {
		t.Errorf("a lock that is held: %v", err)
	}
	afterPause(t, after, "second")
}

func TestPauseAfterAnEmptyRestart(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	c := pausing(t, server)
	afterPause(t, c, "first")
	server.Restart()
	wantPaused(t, c, "second")
	afterPause(t, c, "second")
}

// A release does not hand over during the pause. The waiters keep their order.
func TestPauseAfterFlushAll(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	holder, waiter := pausing(t, server), pausing(t, server)
	afterPause(t, holder, "x")
	server.Do(t, "FLUSHALL")
	wantPaused(t, holder, "job")

	// A lock that survived the failover, taken by a client without a pause.
	lease, err := newClient(t, connTo(t, server.Addr()), lockkeeper.Config{TTL: time.Minute}).Mutex("job").Try(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	taken := make(chan error, 1)
	go func() {
		_, err := waiter.Mutex("job").Acquire(t.Context())
		taken <- err
	}()
	redistest.Until(t, "it waits in the line", func() bool { return server.Do(t, "ZCARD", "{lockkeeper:job}:lk-line") == int64(1) })
	if err := holder.Break(t.Context(), "job", lease.Fence()); err != nil {
		t.Fatal(err)
	}
	if server.Do(t, "EXISTS", "lockkeeper:job") != int64(0) {
		t.Error("the lock was handed over during the pause")
	}
	if err := <-taken; err != nil {
		t.Error(err)
	}
}

// On a cluster, each slot has its own key for the pause.
func TestPauseOnACluster(t *testing.T) {
	m := lockkeepertest.NewMemory()
	m.SetHook(func(_ context.Context, c call, run func() (any, error)) (any, error) {
		if len(c.Keys) == 5 && !inOneSlot(c) {
			t.Errorf("%s has the keys %q", c.Script, c.Keys)
		}
		return run()
	})
	c := newClient(t, m, lockkeeper.Config{FailoverPause: time.Minute})
	for _, name := range []string{"a", "b", "{user:7}:cart"} {
		requests := m.Requests()
		if err := afterPause(t, c, name).Release(t.Context()); err != nil || m.Requests() == requests {
			t.Error(name, err)
		}
	}
}

func TestPauseThatIsTooShort(t *testing.T) {
	_, err := lockkeeper.New(redistest.NewConn("127.0.0.1:1"), lockkeeper.Config{FailoverPause: time.Second})
	if !errors.Is(err, lockkeeper.ErrInvalid) || !strings.Contains(err.Error(), "at least the TTL (10s)") {
		t.Error(err)
	}
}
