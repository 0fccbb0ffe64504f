package lockkeeper_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper"
)

// mutexOrSemaphore returns the lock "orders", which is a mutex for 0 slots.
func mutexOrSemaphore(c *lockkeeper.Client, slots int, opts ...lockkeeper.Option) *lockkeeper.Lock {
	if slots == 0 {
		return c.Mutex("orders", opts...)
	}
	return c.Semaphore("orders", slots, opts...)
}

// A call with a long TTL gives up at each moment around its grant. The next call has a short one, and a call of
// another process has come after both.
func TestCallInheritsNoLongerTTL(t *testing.T) {
	for _, slots := range []int{0, 1} {
		for _, isOwn := range []bool{false, true} {
			for after := -45 * ms; after < 40*ms; after += 10 * ms {
				t.Run(fmt.Sprint(slots, " slots, own holder ", isOwn, ", ", after), func(t *testing.T) {
					bubble(t, func(t *testing.T) { giveUpAroundTheGrant(t, slots, isOwn, after) })
				})
			}
		}
	}
}

func giveUpAroundTheGrant(t *testing.T, slots int, isOwn bool, after time.Duration) {
	s := newServer()
	c, w := s.process(t)
	first := s.client(t)
	if isOwn {
		first = c
	}
	holder := mustTry(t, mutexOrSemaphore(first, slots))
	ctx, cancel := context.WithCancel(t.Context())
	long := linesUp(ctx, mutexOrSemaphore(c, slots, lockkeeper.WithTTL(10*time.Minute)))
	short := linesUp(t.Context(), mutexOrSemaphore(c, slots, lockkeeper.WithTTL(2*time.Second)))
	other := s.client(t)
	linesUpLater := func() { settled(ms); linesUp(t.Context(), mutexOrSemaphore(other, slots)) }
	if !isOwn { // after a hold of its own, a process goes to the end of the line
		linesUpLater()
	}
	w.breaks(slow(20*ms, 20*ms))
	time.AfterFunc(50*ms+after, cancel)
	time.Sleep(50 * ms)
	mustRelease(t, holder)
	got := <-long
	if got.err == nil { // it has not given up in time
		mustRelease(t, got.lease)
		closes(t, other)
	}
	var lease *lockkeeper.Lease
	select {
	case got = <-short:
		lease = got.lease
	case <-time.After(500 * ms):
	}
	if lease == nil {
		t.Fatalf("the next call has no lease: %v", got.err)
	}
	for range 3 {
		if left := s.TTL("lockkeeper:orders"); left > 2*time.Second {
			t.Errorf("the server keeps the lock for %s", left)
		}
		time.Sleep(time.Second)
	}
	mustRelease(t, lease)
	settled(time.Second)
}

func TestTurnInheritsNoExtendedTTL(t *testing.T) {
	bubble(t, func(t *testing.T) {
		s := newServer()
		lock := s.client(t).Mutex("orders", lockkeeper.WithTTL(2*time.Second))
		lease := mustTry(t, lock)
		second, third := linesUp(t.Context(), lock), linesUp(t.Context(), lock)
		mustRelease(t, lease)
		lease = must(t, "the second call", second) // its hold has fences for further turns
		for _, ttl := range []time.Duration{10 * time.Minute, 2 * time.Second} {
			if err := lease.Extend(t.Context(), ttl); err != nil {
				t.Fatal(err)
			}
		}
		mustRelease(t, lease)
		must(t, "the third call", third)
		if left := s.TTL("lockkeeper:orders"); left > 2*time.Second {
			t.Errorf("the server keeps the lock for %s", left)
		}
	})
}
