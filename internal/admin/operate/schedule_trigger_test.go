package operate

import (
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/admin/monitor"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/schedule"
)

func TestTriggerWarnsIfOneOffJobWillRunTwice(t *testing.T) {
	now := time.Date(2027, 3, 1, 9, 0, 0, 0, time.UTC)
	past := now.Add(-time.Hour)
	future := now.Add(time.Hour)
	never := time.Date(9999, 12, 31, 0, 0, 0, 0, time.UTC)

	for _, tt := range []struct {
		name string
		job  schedule.JobStatus
		want string
	}{
		{name: "before its time", job: schedule.JobStatus{At: future, Next: future}, want: "still scheduled"},
		{name: "waiting for a slot", job: schedule.JobStatus{At: past, Next: past, Waiting: true}, want: "still scheduled"},
		{name: "running", job: schedule.JobStatus{At: past, Running: &schedule.Run{}}, want: "already started"},
		{name: "paused", job: schedule.JobStatus{At: future, Paused: &schedule.Pause{}}, want: "if it is resumed"},
		{name: "skipped by a pause", job: schedule.JobStatus{At: past, Paused: &schedule.Pause{}}},
		{name: "missed", job: schedule.JobStatus{At: past, Missed: past}},
		{name: "done", job: schedule.JobStatus{At: past, Done: true}},
		{name: "placeholder date", job: schedule.JobStatus{At: never, Next: never}},
		{name: "recurring", job: schedule.JobStatus{Next: future}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			tt.job.Name = "mail"
			status := schedule.Status{Time: now, Jobs: []schedule.JobStatus{tt.job}}

			warning := warnOfSecondRun(monitor.NewSchedule(monitor.ScheduleOnRedis("shop"), status), "mail")

			assert.Contains(t, warning, tt.want)
			assert.Equal(t, warning == "", tt.want == "", warning)
		})
	}
}
