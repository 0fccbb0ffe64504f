package cli

import (
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/admin/monitor"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestJobTableShrinksBeforeItUsesRecords(t *testing.T) {
	jobs := [][]string{
		{"report", "Wed 2 Dec 02:30 CET", "5m0s", "running on a/1 for 5s", "not yet"},
		{"sync", "paused", "-", "-", "not yet"},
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
		{name: "activity below its row", width: 60, want: `
JOB     NEXT                 IN    LAST RUN
report  Wed 2 Dec 02:30 CET  5m0s  not yet
  now  running on a/1 for 5s
sync    paused               -     not yet`},
		{name: "only the absolute time", width: 40, want: `
JOB     NEXT                 LAST RUN
report  Wed 2 Dec 02:30 CET  not yet
  now  running on a/1 for 5s
sync    paused               not yet`},
		{name: "only the relative time", width: 30, want: `
JOB     NEXT     LAST RUN
report  in 5m0s  not yet
  now  running on a/1 for 5s
sync    paused   not yet`},
	} {
		t.Run(tt.name, func(t *testing.T) {
			lines := Layout{Width: tt.width}.JobTable(monitor.JobColumns(), jobs)

			assert.Equal(t, strings.Join(lines, "\n"), tt.want)
		})
	}
}
