package redistest

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// ReplicaSuite checks lockkeeper.WithReplicas with what open returns. WAIT counts the
// replicas that have the writes of its own connection: https://redis.io/docs/latest/commands/wait
func ReplicaSuite(t *testing.T, open func(t *testing.T, to Target) lockkeeper.Conn) {
	primary, replica := StartReplicated(t)
	conn := &fixedWait{open(t, Target{Addr: primary.Addr()}), waitTimeout}
	assertScriptSentOnce(t, primary, conn)
	locks, err := lockkeeper.New(conn, lockkeeper.Config{TTL: time.Hour})
	require.NoError(t, err)
	defer locks.Close(context.WithoutCancel(t.Context()))

	lease, err := locks.Mutex("both", lockkeeper.WithReplicas(1)).Acquire(t.Context())
	require.NoError(t, err)

	if value, _ := replica.Do(t, "GET", "lockkeeper:both").(string); !strings.Contains(value, lease.Owner()) {
		t.Errorf("got lock value %q on the replica, want it to contain the lease's owner", value)
	}

	conn.timeout = 50 * time.Millisecond
	assertTooFewReplicas(t, primary, locks.Mutex("three", lockkeeper.WithReplicas(2)), " of 2 replicas")
	replica.Pause()
	assertTooFewReplicas(t, primary, locks.Mutex("stalled", lockkeeper.WithReplicas(1)), "0 of 1 replicas")
	replica.Resume()
	assert.NoError(t, lease.Release(t.Context()))
}

// assertScriptSentOnce checks that EvalWait sends a script's source only when the server lacks it.
func assertScriptSentOnce(t *testing.T, primary *Server, conn lockkeeper.ReplicaWaiter) {
	t.Helper()
	for i, step := range []struct {
		name                  string
		flush                 bool
		wantEval, wantEvalSha int64
	}{
		{"first use", false, 1, 0},
		{"second use", false, 0, 1},
		{"after SCRIPT FLUSH", true, 1, 1},
		{"cached again", false, 0, 1},
	} {
		if step.flush {
			primary.Do(t, "SCRIPT", "FLUSH")
		}

		primary.ResetStats(t)
		reply, have, err := conn.EvalWait(t.Context(), "return redis.call('INCR', KEYS[1])", []string{"runs"}, nil, 1, waitTimeout)
		if reply != int64(i+1) || have != 1 || err != nil {
			t.Errorf("%s: got %v, %d, %v, want %d, 1, nil", step.name, reply, have, err, i+1)
		}

		if calls := primary.Commands(t); calls["eval"] != step.wantEval || calls["evalsha"] != step.wantEvalSha {
			t.Errorf("%s: got %d EVAL and %d EVALSHA, want %d and %d", step.name, calls["eval"], calls["evalsha"], step.wantEval, step.wantEvalSha)
		}
	}
}

// assertTooFewReplicas checks that the lock is refused with the reason, and is free afterwards.
func assertTooFewReplicas(t *testing.T, primary *Server, lock *lockkeeper.Lock, reason string) {
	t.Helper()
	lease, err := lock.Acquire(t.Context())
	if lease != nil || !errors.Is(err, lockkeeper.ErrUnavailable) || !strings.Contains(err.Error(), reason) {
		t.Errorf("got %v, %v; want %q", lease, err, reason)
	}

	WaitFor(t, "only the lock of before is left", func() bool { return len(primary.Do(t, "KEYS", "lockkeeper:*").([]any)) == 1 })
}

// A fixedWait overrides the WAIT timeout that the client requests.
type fixedWait struct {
	lockkeeper.Conn
	timeout time.Duration
}

func (c *fixedWait) EvalWait(ctx context.Context, src string, keys, args []string, replicas int, _ time.Duration) (any, int, error) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 2*waitTimeout)
	defer cancel()

	return c.Conn.(lockkeeper.ReplicaWaiter).EvalWait(ctx, src, keys, args, replicas, c.timeout)
}
