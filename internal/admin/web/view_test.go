package web

import (
	"fmt"
	"html"
	"regexp"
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

func TestActivityDoesNotRepeatTheStatus(t *testing.T) {
	now := time.Date(2027, 3, 1, 9, 0, 0, 0, time.UTC)
	holder := &schedule.Holder{Who: "web-1", Fence: 1}
	running := &schedule.Run{Started: now.Add(-time.Minute), Scheduled: now}
	failed := &schedule.Run{Outcome: schedule.Failed, Started: now.Add(-time.Hour), Ended: now.Add(-time.Hour)}

	for _, tt := range []struct {
		name string
		job  schedule.JobStatus
		want string // the cell's lines, separated by bars
	}{
		{name: "running", job: schedule.JobStatus{Holder: holder, Running: running}, want: "running for 1m|on web-1"},
		{name: "waiting", job: schedule.JobStatus{Waiting: true, Semaphore: "a/b"}, want: "waiting|for a slot of a/b"},
		{
			name: "retrying",
			job:  schedule.JobStatus{Holder: holder, Latest: failed, Retry: now.Add(time.Minute)},
			want: "retrying in 1m|failed; no successful run yet|on web-1",
		},
		{
			name: "failing and running",
			job:  schedule.JobStatus{Holder: holder, Latest: failed, Running: running},
			want: "failing for 1h+|failed; no successful run yet|running for 1m on web-1",
		},
	} {
		t.Run(tt.name, func(t *testing.T) {
			tt.job.Name = "report"
			read := schedule.Status{Time: now, Jobs: []schedule.JobStatus{tt.job}, Members: []schedule.Member{{Label: "web-1"}}}
			s := monitor.NewSchedule(monitor.ScheduleOnRedis("nightly"), read)
			status := new(monitor.Collector).JobStatus(monitor.ScheduledJob{Schedule: s, Job: &s.Jobs[0]})

			cell := renderTemplate(t, "status", status) + renderTemplate(t, "activity", []any{&page{}, s, tt.job, status})

			cell = regexp.MustCompile(`<[^>]*>`).ReplaceAllString(strings.ReplaceAll(cell, "<small>", "|"), "")
			assert.Equal(t, html.UnescapeString(cell), tt.want)
		})
	}
}
