package web

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/admin/monitor"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/contract"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/statetest"
	"github.com/lockkeeper/lockkeeper/schedule"
)

func renderTemplate(t *testing.T, name string, data any) string {
	t.Helper()
	var html strings.Builder
	require.NoError(t, templates().ExecuteTemplate(&html, name, data))
	return html.String()
}

func TestStatesMatchGoldenFile(t *testing.T) {
	var html strings.Builder
	for _, example := range statetest.Examples() {
		fmt.Fprintf(&html, "<!-- %s -->\n", example.Name)
		for _, state := range example.States {
			fmt.Fprint(&html, renderTemplate(t, "state", []any{&page{}, state}))
			fmt.Fprintln(&html, renderTemplate(t, "decision", state.Decision))
		}
	}

	contract.Golden(t, "states.html", html.String())
}

func TestTimeUntilNextRun(t *testing.T) {
	s := monitor.NewSchedule(monitor.ScheduleOnRedis("shop"), schedule.Status{Time: time.Now()})
	for name, tt := range map[string]struct {
		job  schedule.JobStatus
		want string
	}{
		"later": {job: schedule.JobStatus{Next: s.At.Add(5 * time.Minute)}, want: "in 5m"},
		"due":   {job: schedule.JobStatus{Next: s.At}, want: "now"},
		"due during a run": {
			job:  schedule.JobStatus{Next: s.At, Running: &schedule.Run{}},
			want: "after the current run",
		},
	} {
		t.Run(name, func(t *testing.T) {
			assert.Contains(t, renderTemplate(t, "next", []any{s, tt.job}), ">"+tt.want+"</span>")
		})
	}
}
