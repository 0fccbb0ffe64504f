package web

import (
	"strings"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/admin/monitor"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/schedule"
)

func TestJobRowMarksProblemsAndLinksSemaphore(t *testing.T) {
	now := time.Date(2027, 3, 1, 9, 0, 0, 0, time.UTC)
	due := now.Add(-2 * time.Hour)
	const bad, note = `#mark-bad"/></svg>`, `#mark-note"/></svg>`

	for _, tt := range []struct {
		name string
		job  schedule.JobStatus
		want string
	}{
		{name: "healthy", job: schedule.JobStatus{Next: now}, want: `"Status" class="no">idle<`},
		{name: "late", job: schedule.JobStatus{Due: due}, want: bad + "late"},
		{name: "missed", job: schedule.JobStatus{At: due, Missed: due}, want: bad + "missed"},
		{name: "added a year late", job: schedule.JobStatus{At: due.AddDate(-1, 0, 0), Missed: due}, want: note + "missed"},
		{name: "waiting", job: schedule.JobStatus{Waiting: true, Semaphore: "a/b"}, want: `"../locks/-?name=a%2Fb">a/b</a>`},
	} {
		t.Run(tt.name, func(t *testing.T) {
			tt.job.Name = "report"
			jobs := []schedule.JobStatus{{Name: "other", Due: due}, tt.job}
			s := monitor.NewSchedule(monitor.ScheduleOnRedis("nightly"), schedule.Status{Time: now, Jobs: jobs})

			var row strings.Builder
			require.NoError(t, templates().ExecuteTemplate(&row, "job-row", []any{&page{Root: "../"}, s, tt.job}))

			assert.Contains(t, row.String(), tt.want)
		})
	}
}
