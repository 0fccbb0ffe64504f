package schedule

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/lockkeepertest"
)

// A laggingServer has a replica that acknowledges locks immediately, but no claim before caughtUpAt.
type laggingServer struct {
	*lockkeepertest.Memory
	caughtUpAt time.Time
}

func (s laggingServer) EvalWait(
	ctx context.Context, src string, keys, args []string, replicas int, _ time.Duration,
) (any, int, error) {
	if strings.Contains(src, "-- claim:") && time.Now().Before(s.caughtUpAt) {
		replicas = 0
	}
	reply, err := s.Eval(ctx, src, keys, args)
	return reply, replicas, err
}

func TestRunStartsOnlyAfterClaimIsReplicated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const caughtUp = 80 * time.Second // after the first tick
		sleepUntil(30 * time.Second)
		server := laggingServer{Memory: lockkeepertest.NewMemory(), caughtUpAt: clockStart.Add(caughtUp)}
		locks, err := lockkeeper.New(server, lockkeeper.Config{Replicas: 1})
		require.NoError(t, err)
		defer locks.Close(context.Background())

		var starts []time.Duration
		job := Job{Name: "pay", When: Every(time.Minute), Run: func(context.Context, Tick) error {
			starts = append(starts, time.Since(clockStart))
			return nil
		}}
		scheduler, err := New(locks, Config{Name: testSchedule}, job)
		require.NoError(t, err)

		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		_ = scheduler.Run(ctx)

		require.Len(t, starts, 1)
		assert.GreaterOrEqual(t, starts[0], caughtUp)
	})
}

func TestFailoverPauseIsLoggedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := lockkeepertest.NewMemory()
		server.SetHook(func(_ context.Context, call lockkeepertest.Call, run func() (any, error)) (any, error) {
			if call.Script == "acquire" {
				return []any{"paused", "", time.Hour.Milliseconds(), time.Now().UnixMicro()}, nil
			}
			return run()
		})
		locks, err := lockkeeper.New(server, lockkeeper.Config{})
		require.NoError(t, err)
		defer locks.Close(context.Background())

		logs := new(logBuffer)
		job := Job{Name: "pay", When: Every(10 * time.Second), Run: doNothing}
		scheduler, err := New(locks, Config{Name: testSchedule, Logger: logs.logger()}, job)
		require.NoError(t, err)

		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
		defer cancel()
		_ = scheduler.Run(ctx)

		assert.Equal(t, strings.Count(logs.String(), "failover pause"), 1, logs)
	})
}
