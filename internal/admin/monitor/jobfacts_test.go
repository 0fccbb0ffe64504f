package monitor_test

import (
	"context"
	"fmt"
	"io"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/admin/monitor"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/schedule"
)

// These tests use a real scheduler, so that they fail if its stored formats change.

// awaitSuccess returns the job nightly/report after its first run, and a new collector that has read its history.
func awaitSuccess(t *testing.T, locks *lockkeeper.Client) (c *monitor.Collector, j monitor.ScheduledJob) {
	t.Helper()
	redistest.WaitFor(t, "the job has succeeded", func() bool {
		c = newCollector(t, locks)
		c.SetTimeout(time.Hour)
		s := c.Job(t.Context(), "nightly", "report").Value
		if s == nil || len(s.Processes) == 0 {
			return false
		}

		j = monitor.ScheduledJob{Schedule: s, Job: &s.Jobs[0]}
		return j.Job.Succeeded != nil && j.Job.Running == nil
	})

	c.ReadRecentRuns(t.Context(), []monitor.ScheduledJob{j})
	return c, j
}

func TestStreakEndsAtGapsThatTheSchedulerDoesNotExplain(t *testing.T) {
	t.Parallel()
	const day = 24 * time.Hour
	for _, tt := range []struct {
		name      string
		minHold   time.Duration
		wasPaused bool
		isKept    bool
	}{
		{name: "outage"},
		{name: "min_hold", minHold: 10 * day, isKept: true},
		{name: "pause", minHold: 10 * day, wasPaused: true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			server := redistest.Start(t)
			locks := newLocks(t, server, "app:")
			tenDaysAgo := time.Now().Add(-10 * day)
			earlierRun := fmt.Sprintf("1 tick %d %[2]d %[2]d ok web-1", tenDaysAgo.UnixMilli(), tenDaysAgo.UnixMicro())
			server.Do(t, "LPUSH", "app:schedule:{nightly/report}:runs", earlierRun)
			job := dailyJob("report", nil)
			job.MinHold = tt.minHold
			startScheduler(t, locks, "nightly", job)
			redistest.WaitFor(t, "the job has run again", func() bool {
				return server.Do(t, "LLEN", "app:schedule:{nightly/report}:runs") != int64(1)
			})

			if tt.wasPaused {
				observer, err := schedule.NewObserver(locks, "nightly", "report")
				require.NoError(t, err)
				require.NoError(t, observer.Pause(t.Context(), "report", schedule.Pause{Reason: "audit"}))
				require.NoError(t, observer.Resume(t.Context(), "report"))
			}

			c, j := awaitSuccess(t, locks)

			status := c.JobStatus(j)
			assert.Equal(t, status.Word, "OK")
			assert.Equal(t, status.Since == "for 10d0h+", tt.isKept, status.Since)
		})
	}
}

func TestStoredOutputListsRunsThatPrintedSomething(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		name, output string
		want         bool
	}{
		{name: "with output", output: "done\n", want: true},
		{name: "silent"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			locks := newLocks(t, redistest.Start(t), "app:")
			job := dailyJob("report", nil)
			job.Run = func(_ context.Context, tick schedule.Tick) error {
				_, err := io.WriteString(tick.Output, tt.output)
				return err
			}
			startScheduler(t, locks, "nightly", job)
			c, j := awaitSuccess(t, locks)

			stored := c.StoredOutput(t.Context(), []monitor.ScheduledJob{j})

			assert.Equal(t, stored.MayHave(j, j.Job.Succeeded.ID), tt.want)
		})
	}
}
