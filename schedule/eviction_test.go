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

func TestSchedulerWarnsOnceOfEviction(t *testing.T) {
	tests := []struct {
		name, info   string
		wantWarnings int
	}{
		{name: "keys with a TTL", info: "maxmemory:100\r\nmaxmemory_policy:volatile-lru\r\n", wantWarnings: 1},
		{name: "no eviction", info: "maxmemory:100\r\nmaxmemory_policy:noeviction\r\n"},
		{name: "hidden policy"},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				redis := lockkeepertest.NewMemory()
				redis.SetHook(func(_ context.Context, call lockkeepertest.Call, run func() (any, error)) (any, error) {
					if call.Script == "memoryinfo" {
						return tt.info, nil
					}
					return run()
				})
				var logs logBuffer
				locks, err := lockkeeper.New(redis, lockkeeper.Config{Logger: logs.logger()})
				require.NoError(t, err)
				job := Job{Name: "report", When: Every(time.Hour), Run: doNothing}
				scheduler, err := New(locks, Config{Name: testSchedule}, job)
				require.NoError(t, err)

				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				assert.ErrorIs(t, scheduler.Run(ctx), context.DeadlineExceeded)
				require.NoError(t, locks.Close(t.Context()))

				assert.Equal(t, strings.Count(logs.String(), "Redis may evict keys"), tt.wantWarnings)
			})
		})
	}
}
