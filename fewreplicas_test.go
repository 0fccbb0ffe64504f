package lockkeeper_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/lockkeepertest"
)

// twoReplicas is a server with two replicas. Like Redis, it answers WAIT a little after the timeout.
type twoReplicas struct{ *lockkeepertest.Memory }

func (twoReplicas) EvalWait(ctx context.Context, _ string, _, _ []string, _ int, timeout time.Duration) (any, int, error) {
	select {
	case <-time.After(timeout + 100*time.Millisecond):
		return int64(1), 2, nil
	case <-ctx.Done():
		return nil, 0, ctx.Err()
	}
}

// silentReplicas is a server that runs each write, and whose replicas confirm none.
type silentReplicas struct{ *wire }

func (s silentReplicas) EvalWait(ctx context.Context, src string, keys, args []string, _ int, timeout time.Duration) (any, int, error) {
	reply, err := s.Eval(ctx, src, keys, args)
	time.Sleep(timeout)
	return reply, 0, err
}

func TestWaitBehindUnconfirmedGrantsNamesTheReplicas(t *testing.T) {
	for _, slots := range []int{0, 1, 4} {
		for _, wait := range []time.Duration{300 * ms, 2 * time.Second} {
			t.Run(fmt.Sprint(slots, " slots, ", wait), func(t *testing.T) {
				bubble(t, func(t *testing.T) {
					s := newServer()
					c := newClient(t, silentReplicas{s.wire()}, lockkeeper.Config{Replicas: 1})
					lock := mutexOrSemaphore(c, slots, lockkeeper.WithMaxWait(wait))
					var waiters []<-chan outcome
					for range 100 {
						waiters = append(waiters, waits(t.Context(), lock))
						time.Sleep(23 * ms)
					}
					for i, waiter := range waiters {
						if err := (<-waiter).err; !errors.Is(err, lockkeeper.ErrUnavailable) || !strings.Contains(err.Error(), "replicas") {
							t.Errorf("call %d: %v", i, err)
						}
					}

					// A real holder counts, although the replicas have just cost a grant.
					first := waits(t.Context(), lock)
					settled(100 * ms)
					other := linesUp(t.Context(), s.client(t).Mutex("orders"))
					linesUp(t.Context(), mutexOrSemaphore(c, slots, lockkeeper.WithMaxWait(time.Minute)))
					<-first
					settled(ms)
					_, err := mutexOrSemaphore(c, slots, lockkeeper.WithMaxWait(50*ms)).Acquire(t.Context())
					wantErr(t, err, lockkeeper.ErrHeld)
					mustRelease(t, must(t, "the other process", other))
					settled(2 * time.Minute)
				})
			})
		}
	}
}

func TestEndOfAWaitNamesTheMissingReplicas(t *testing.T) {
	for wait := 4 * time.Second; wait < 5*time.Second; wait += 70 * time.Millisecond {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), wait)
			defer cancel()
			_, err := newClient(t, twoReplicas{lockkeepertest.NewMemory()}, lockkeeper.Config{Replicas: 3}).Mutex("a").Acquire(ctx)
			if !errors.Is(err, context.DeadlineExceeded) || !strings.Contains(err.Error(), "2 of 3 replicas") {
				t.Errorf("after %s: %v", wait, err)
			}
		})
	}
}
