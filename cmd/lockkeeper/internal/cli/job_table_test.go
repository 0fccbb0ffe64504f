package cli

import (
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/admin/monitor"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestJobTableShrinksBeforeItUsesRecords(t *testing.T) {
	jobs := []JobRow{
		{
			Cells:  []string{"report", "Wed 2 Dec 02:30 CET", "5m0s", "running on a/1 for 5s", "not yet"},
			Status: monitor.Status{Mark: monitor.MarkRun, Word: "running"},
		},
		{
			Cells:  []string{"sync", "paused", "-", "-", "not yet"},
			Status: monitor.Status{Mark: monitor.MarkBad, Word: "can't run"},
		},
	}
	for _, tt := range []struct {
		name  string
		width int
		want  string
	}{
		{name: "pipe", want: `
JOB     NEXT                 IN    NOW                    LAST RUN
report  Wed 2 Dec 02:30 CET  5m0s  running on a/1 for 5s  not yet
sync    paused               -     -                      not yet`},
		{name: "all columns", width: 80, want: `
JOB     STATUS     NEXT                 IN    NOW                    LAST RUN
report  running    Wed 2 Dec 02:30 CET  5m0s  running on a/1 for 5s  not yet
sync    can't run  paused               -     -                      not yet`},
		{name: "activity below its row", width: 60, want: `
JOB     STATUS     NEXT                 IN    LAST RUN
report  running    Wed 2 Dec 02:30 CET  5m0s  not yet
  now  running on a/1 for 5s
sync    can't run  paused               -     not yet`},
		{name: "only the absolute time", width: 50, want: `
JOB     STATUS     NEXT                 LAST RUN
report  running    Wed 2 Dec 02:30 CET  not yet
  now  running on a/1 for 5s
sync    can't run  paused               not yet`},
		{name: "only the relative time", width: 40, want: `
JOB     STATUS     NEXT     LAST RUN
report  running    in 5m0s  not yet
  now  running on a/1 for 5s
sync    can't run  paused   not yet`},
		{name: "a problem below its row", width: 30, want: `
JOB     NEXT     LAST RUN
report  in 5m0s  not yet
  now  running on a/1 for 5s
sync    paused   not yet
  status  can't run`},
	} {
		t.Run(tt.name, func(t *testing.T) {
			r := Report{Width: tt.width}

			r.AddScheduledJobs(monitor.JobColumns(), jobs)

			assert.Equal(t, strings.Join(r.Lines, "\n"), tt.want)
		})
	}
}

func TestRecordsHaveTheStatus(t *testing.T) {
	job := JobRow{Cells: []string{strings.Repeat("x", 70), "paused", "-", "-", "not yet"}, Status: monitor.Status{Word: "failing"}}
	r := Report{Width: 80}

	r.AddScheduledJobs(monitor.JobColumns(), []JobRow{job})

	assert.Contains(t, strings.Join(r.Lines, "\n"), "\n  status    failing\n")
}
