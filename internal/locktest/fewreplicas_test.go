package locktest_test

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
