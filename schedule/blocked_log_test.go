package schedule_test

import (
	"context"
	"io"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/hosttest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/lockkeepertest"
	"github.com/lockkeeper/lockkeeper/schedule"
)

func TestBlockedLoggerStopsNeitherJobsNorShutdown(t *testing.T) {
	for name, isLeader := range map[string]bool{"guarded": false, "leader": true} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				gate := hosttest.NewGate(t)
				gate.Block()
				locks, err := lockkeeper.New(lockkeepertest.NewMemory(), lockkeeper.Config{Logger: gate.Logger()})
				require.NoError(t, err)
				defer locks.Close(context.Background())
				var runs atomic.Int32
				fail := func(context.Context, schedule.Tick) error {
					runs.Add(1)
					return io.EOF
				}
				job := schedule.Job{Name: "sync", When: schedule.Every(time.Second), Leader: isLeader, Run: fail}
				scheduler, err := schedule.New(locks, schedule.Config{Name: "s"}, job)
				require.NoError(t, err)
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()

				assert.ErrorIs(t, scheduler.Run(ctx), context.DeadlineExceeded)

				assert.Greater(t, gate.Blocked(), 0)
				assert.Greater(t, runs.Load(), 50)
				state, err := locks.Inspect(t.Context(), schedule.LockName("s", "sync"))
				require.NoError(t, err)
				assert.False(t, state.Held)
			})
		})
	}
}
