package schedule_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/lockkeepertest"
	"github.com/lockkeeper/lockkeeper/schedule"
)

// This file tests the recipes in docs/guides/schedule.md.

func TestOneOffJobFinishesDuringShutdown(t *testing.T) {
	for kind, isLeader := range map[string]bool{"guarded": false, "leader": true} {
		t.Run(kind, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				locks, err := lockkeeper.New(lockkeepertest.NewMemory(), lockkeeper.Config{})
				require.NoError(t, err)
				defer locks.Close(context.Background())

				var results []error
				export := func(ctx context.Context) error {
					time.Sleep(time.Minute)
					results = append(results, ctx.Err())
					return ctx.Err()
				}
				job := schedule.Job{Name: "export", When: schedule.At(time.Now().Add(time.Second)), Leader: isLeader}
				job.Run = func(ctx context.Context, tick schedule.Tick) error {
					ctx, unbind := tick.Lease.Bind(context.WithoutCancel(ctx))
					defer unbind()
					ctx, cancel := context.WithTimeout(ctx, 5*time.Minute)
					defer cancel()
					return export(ctx)
				}

				for range 2 { // a restart must not repeat the job
					scheduler, err := schedule.New(locks, schedule.Config{Name: "shop"}, job)
					require.NoError(t, err)
					ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
					err = scheduler.Run(ctx)
					cancel()
					require.ErrorIs(t, err, context.DeadlineExceeded)
				}

				require.Len(t, results, 1)
				assert.NoError(t, results[0])
			})
		})
	}
}
