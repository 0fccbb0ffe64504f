package gocronlock

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/go-co-op/gocron/v2"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/lockkeepertest"
)

// This checks a limitation in the package documentation, and both of its remedies. One of two schedulers is busy with a
// long job while a short one is due every second.
func TestOnlyLockerWithLimitModeWaitRepeatsTicks(t *testing.T) {
	withLocker := func(_ *testing.T, locks *lockkeeper.Client) gocron.SchedulerOption {
		return gocron.WithDistributedLocker(NewLocker(locks))
	}
	withElector := func(t *testing.T, locks *lockkeeper.Client) gocron.SchedulerOption {
		elector := NewElector(locks, "jobs")
		t.Cleanup(elector.Close)
		return gocron.WithDistributedElector(elector)
	}

	for name, tt := range map[string]struct {
		distribute  func(*testing.T, *lockkeeper.Client) gocron.SchedulerOption
		mode        gocron.LimitMode
		wantRepeats bool
	}{
		"Locker, LimitModeWait":       {distribute: withLocker, mode: gocron.LimitModeWait, wantRepeats: true},
		"Locker, LimitModeReschedule": {distribute: withLocker, mode: gocron.LimitModeReschedule},
		"Elector, LimitModeWait":      {distribute: withElector, mode: gocron.LimitModeWait},
	} {
		t.Run(name, func(t *testing.T) {
			inMemory(t, func(t *testing.T, memory *lockkeepertest.Memory) {
				const ticks = 20
				var runs atomic.Int32
				for range 2 {
					scheduler := newScheduler(t, tt.distribute(t, newClient(t, memory)), gocron.WithLimitConcurrentJobs(1, tt.mode))
					_, err := scheduler.NewJob(gocron.DurationJob(time.Second), gocron.NewTask(func() { runs.Add(1) }), gocron.WithName("short"))
					require.NoError(t, err)
					once := gocron.OneTimeJob(gocron.OneTimeJobStartDateTime(time.Now().Add(2300 * time.Millisecond)))
					_, err = scheduler.NewJob(once, gocron.NewTask(func() { time.Sleep(6 * time.Second) }), gocron.WithName("long"))
					require.NoError(t, err)
					scheduler.Start()
				}

				time.Sleep(ticks*time.Second + 500*time.Millisecond)

				assert.Greater(t, runs.Load(), ticks/2)
				assert.Equal(t, runs.Load() > ticks, tt.wantRepeats, "runs:", runs.Load())
			})
		})
	}
}
