package lockkeeper_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/lockkeepertest"
)

// slowReplicas is a server whose replicas have a write after a delay. The adapters' TestReplicas uses
// real ones.
type slowReplicas struct {
	*lockkeepertest.Memory
	delay time.Duration
	waits int
}

func (s *slowReplicas) EvalWait(ctx context.Context, src string, keys, args []string, replicas int, timeout time.Duration) (any, int, error) {
	s.waits++
	reply, err := s.Eval(ctx, src, keys, args)
	if s.delay > timeout {
		time.Sleep(timeout)
		return reply, replicas - 1, err
	}
	time.Sleep(s.delay)
	return reply, replicas, err
}

func TestReplicasHaveTheLock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &slowReplicas{Memory: lockkeepertest.NewMemory(), delay: 900 * ms}
		c := newClient(t, s, lockkeeper.Config{})
		lock := c.Mutex("job", lockkeeper.WithReplicas(2))
		start := time.Now()
		lease, err := lock.Acquire(t.Context())
		if err != nil || time.Since(start) != s.delay {
			t.Fatalf("after %s: %v", time.Since(start), err)
		}
		next := make(chan error)
		const turns = 3
		for range turns {
			go func() { next <- lock.Do(t.Context(), func(context.Context, *lockkeeper.Lease) error { return nil }) }()
		}
		synctest.Wait()
		if err := lease.Release(t.Context()); err != nil {
			t.Error(err)
		}
		for range turns {
			if err := <-next; err != nil {
				t.Error(err)
			}
		}
		if s.waits != 2 { // the first hold, and the one that all others share in turns
			t.Errorf("%d waits for replicas", s.waits)
		}

		s.delay = 2 * time.Second
		_, err = lock.Acquire(t.Context())
		if !errors.Is(err, lockkeeper.ErrUnavailable) || !strings.Contains(err.Error(), "1 of 2 replicas have the lock after 1s") {
			t.Error(err)
		}
		if _, held := s.Get("lockkeeper:job"); held {
			t.Error("the lock is still held after the error")
		}
	})
}

func TestReplicasThatCanNotBeAskedFor(t *testing.T) {
	for reason, lock := range map[string]*lockkeeper.Lock{
		"negative":                newClient(t, lockkeepertest.NewMemory(), lockkeeper.Config{}).Mutex("job", lockkeeper.WithReplicas(-1)),
		"can't wait for replicas": newClient(t, yes{lockkeepertest.NewMemory()}, lockkeeper.Config{}).Mutex("job", lockkeeper.WithReplicas(1)),
	} {
		if _, err := lock.Try(t.Context()); !errors.Is(err, lockkeeper.ErrInvalid) || !strings.Contains(err.Error(), reason) {
			t.Errorf("%v, want %q", err, reason)
		}
	}
}
