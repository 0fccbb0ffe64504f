package schedule

import (
	"context"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// Each job's state must be on the shard where other schedulers will read it.
func TestTwemproxyMustShardByHashTags(t *testing.T) {
	t.Parallel()
	shardA, shardB := redistest.Start(t), redistest.Start(t)
	jobs := numberedJobs(200, Job{When: Every(24 * time.Hour), Run: doNothing})
	for name, usesHashTags := range map[string]bool{"without hash tags": false, "with hash tags": true} {
		t.Run(name, func(t *testing.T) {
			conn := redistest.NewConn(redistest.StartTwemproxy(t, usesHashTags, shardA, shardB))
			defer conn.Close()
			locks, err := lockkeeper.New(noDeadlineConn{slowConn{conn}}, lockkeeper.Config{TTL: time.Hour})
			require.NoError(t, err)
			defer locks.Close(context.Background())
			scheduler, err := New(locks, Config{Name: testSchedule}, jobs...)
			require.NoError(t, err)

			if !usesHashTags {
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				err := scheduler.Run(ctx)
				assert.ErrorIs(t, err, lockkeeper.ErrInvalid)
				assert.ErrorContains(t, err, "hash tags")
				return
			}

			require.NoError(t, scheduler.joinAll(t.Context()))
			for _, job := range jobs {
				key := scheduler.store.Keys(job.Name).State
				exists, err := conn.Do(t.Context(), "EXISTS", key)
				require.NoError(t, err)
				require.Equal[any](t, exists, int64(1), key)
			}
		})
	}
}

// A noDeadlineConn ignores the caller's context.
type noDeadlineConn struct{ slowConn }

func (c noDeadlineConn) EvalSha(_ context.Context, sha string, keys, args []string) (any, error) {
	return c.slowConn.EvalSha(context.Background(), sha, keys, args)
}

func (c noDeadlineConn) Eval(_ context.Context, src string, keys, args []string) (any, error) {
	return c.slowConn.Eval(context.Background(), src, keys, args)
}
