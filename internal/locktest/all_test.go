package locktest_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper"
)

// https://github.com/redisson/redisson/issues/467 and 4050
func TestAllHasNoDeadlockOnACluster(t *testing.T) {
	bubble(t, func(t *testing.T) {
		s := newServer()
		var busy [5]atomic.Bool
		var refused atomic.Int32
		var calls sync.WaitGroup
		for i := range 6 {
			c, w := s.process(t)
			w.breaks(clustered(refusals["the server says it"].fault, &refused))
			random := rand.New(rand.NewPCG(uint64(i), 1))
			calls.Go(func() {
				for range 20 {
					accounts := random.Perm(len(busy))[:2+random.IntN(2)]
					var locks []*lockkeeper.Lock
					for _, n := range accounts {
						locks = append(locks, c.Mutex(fmt.Sprint("account:", n), lockkeeper.WithMaxWait(time.Second)))
					}
					err := c.All(locks...).Do(t.Context(), func(context.Context, *lockkeeper.Lease) error {
						for _, n := range accounts {
							if busy[n].Swap(true) {
								t.Errorf("account %d has two holders", n)
							}
							defer busy[n].Store(false)
						}
						time.Sleep(ms)
						return nil
					})
					if err != nil {
						t.Error(err)
					}
				}
			})
		}
		calls.Wait()
		s.wantOnlyCounters(t)
	})
}

// https://github.com/redisson/redisson/issues/4456
func TestAllKeepsNothingAfterAnError(t *testing.T) {
	bubble(t, func(t *testing.T) {
		s := newServer()
		blocker := mustTry(t, s.client(t).Mutex("c"))
		c := s.client(t)
		all := c.All(c.Mutex("c"), c.Semaphore("b", 2), c.Mutex("a", lockkeeper.WithMaxWait(time.Minute)))
		wantFree := func() {
			t.Helper()
			wantKey(t, s, "lockkeeper:a", false)
			wantKey(t, s, "lockkeeper:b", false)
		}
		if held := wantHeld(t, all); held.Name != "c" {
			t.Errorf("the error names %q", held.Name)
		}
		wantFree()

		ctx, cancel := context.WithCancel(t.Context())
		waiter := linesUp(ctx, all)
		cancel()
		wantErr(t, (<-waiter).err, lockkeeper.ErrHeld, context.Canceled)
		wantFree()

		start := time.Now()
		wantErr(t, all.Do(t.Context(), func(context.Context, *lockkeeper.Lease) error { return nil }), lockkeeper.ErrHeld, context.DeadlineExceeded)
		wantTook(t, start, time.Minute)
		wantFree()

		done := goes(func() error {
			return all.Do(t.Context(), func(context.Context, *lockkeeper.Lease) error { return nil })
		})
		settled(ms)
		closes(t, c)
		wantErr(t, <-done, lockkeeper.ErrClosed)
		mustRelease(t, blocker)
		s.wantOnlyCounters(t)
	})
}

func TestAllBeginsAgainAfterALoss(t *testing.T) {
	bubble(t, func(t *testing.T) {
		s := newServer()
		other, c := s.client(t), s.client(t)
		b := mustTry(t, other.Mutex("b"))
		waiter := linesUp(t.Context(), c.All(c.Mutex("a"), c.Mutex("b")))
		s.Del("lockkeeper:a")
		a := mustTry(t, other.Mutex("a"))
		settled(5 * time.Second)
		mustRelease(t, b)
		none(t, "the waiter", waiter)
		mustRelease(t, mustTry(t, other.Mutex("b"))) // it does not hold b while it waits for a
		mustRelease(t, a)
		if lease := must(t, "the waiter", waiter); lease.Of("a").Fence() <= a.Fence() {
			t.Errorf("it has %v", lease.Of("a"))
		}
	})
}

func TestLeaseOfAll(t *testing.T) {
	bubble(t, func(t *testing.T) {
		s := newServer()
		c, ctx := s.client(t), t.Context()
		lease := mustTry(t, c.All(c.Shared("b"), c.All(c.Shared("a"), c.Mutex("c", lockkeeper.WithTTL(5*time.Second))), c.Mutex("a"), c.Semaphore("a", 2)))
		if lease.Name() != "a, b, c" || lease.Fence().Valid() || lease.Of("d") != nil || lease.Of("a").IsReader() || !lease.Of("b").IsReader() ||
			!lease.Of("c").Fence().Valid() || lease.Deadline() != lease.Of("c").Deadline() {
			t.Errorf("got %v with %v, %v and %v", lease, lease.Of("a"), lease.Of("b"), lease.Of("c"))
		}
		wantHeld(t, c.Semaphore("a", 2))
		wantErr(t, lease.RaiseFence(ctx, 5), lockkeeper.ErrInvalid)
		if err := lease.Extend(ctx, time.Minute); err != nil || s.TTL("lockkeeper:b") != time.Minute || s.TTL("lockkeeper:c") != time.Minute {
			t.Errorf("Extend: %v", err)
		}
		bound, cancel := lease.Bind(ctx)
		defer cancel()
		s.Del("lockkeeper:b")
		<-bound.Done()
		<-lease.Done()
		wantErr(t, context.Cause(bound), lockkeeper.ErrLost)
		wantErr(t, lease.Release(ctx), lockkeeper.ErrLost)
		s.wantOnlyCounters(t)
	})
}

// Unlike a semaphore with one slot, the mutex excludes readers.
func TestMutexCountsBeforeOneSlot(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := newServer().client(t)
		mustTry(t, c.All(c.Semaphore("a", 1), c.Mutex("a")))
		wantHeld(t, c.Shared("a"))
	})
}

func TestInvalidAll(t *testing.T) {
	bubble(t, func(t *testing.T) {
		s := newServer()
		c, w := s.process(t)
		many := make([]*lockkeeper.Lock, 1001)
		for i := range many {
			many[i] = c.Mutex(fmt.Sprint(i))
		}
		a := c.Mutex("a")
		for _, lock := range []*lockkeeper.Lock{c.All(), c.All(a, nil), c.All(a, c.Mutex("")), c.All(a, c.All()), c.All(a, s.client(t).Mutex("b")), c.All(many...)} {
			_, err := lock.Try(t.Context())
			wantErr(t, err, lockkeeper.ErrInvalid)
		}
		if n := w.sent(""); n != 0 {
			t.Errorf("%d requests were sent", n)
		}
	})
}
