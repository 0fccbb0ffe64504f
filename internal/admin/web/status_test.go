package web

import (
	"html"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/admin/monitor"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/schedule"
)

func TestEachJobHasOneStatus(t *testing.T) {
	now := time.Date(2027, 3, 1, 9, 0, 0, 0, time.UTC)
	hoursAgo := func(n int) time.Time { return now.Add(-time.Duration(n) * time.Hour) }
	const ok, failed = schedule.OK, schedule.Failed
	pause := &schedule.Pause{By: "ann", Reason: "new disk", Since: hoursAgo(2)}
	holder, running := &schedule.Holder{Who: "web-1", Fence: 1}, &schedule.Run{Started: now.Add(-time.Minute), Scheduled: now}
	h := &handler{collector: &monitor.Collector{}}

	for _, tt := range []struct {
		name        string
		job         schedule.JobStatus
		outcomes    []schedule.Outcome // of hourly runs, newest first
		noScheduler bool
		mark, want  string
	}{
		{name: "never ran", want: "no runs yet"},
		{name: "recovered", outcomes: []schedule.Outcome{ok, ok, failed, ok}, mark: "good", want: "OK for 2h"},
		{name: "as long as the history", outcomes: []schedule.Outcome{ok, ok, ok}, mark: "good", want: "OK for 3h+"},
		{name: "failing", outcomes: []schedule.Outcome{failed, failed, ok}, mark: "bad", want: "failing for 2h|failed; last success 3h ago"},
		{name: "failing and paused", job: schedule.JobStatus{Paused: pause}, outcomes: []schedule.Outcome{failed}, mark: "bad",
			want: "failing for 1h+|failed; no successful run yet; paused by ann: new disk"},
		{name: "failing and running", job: schedule.JobStatus{Holder: holder, Running: running}, outcomes: []schedule.Outcome{failed},
			mark: "bad", want: "failing for 1h+|failed; no successful run yet|running for 1m on web-1"},
		{name: "interrupted", job: schedule.JobStatus{Interrupted: &schedule.Run{ID: "lost", Started: now.Add(-time.Minute)}},
			outcomes: []schedule.Outcome{ok}, mark: "bad", want: "failing for 1m|its scheduler died"},
		{name: "paused", job: schedule.JobStatus{Paused: pause}, mark: "note", want: "paused 2h ago|by ann: new disk"},
		{name: "late", job: schedule.JobStatus{Due: now}, outcomes: []schedule.Outcome{ok}, mark: "bad", want: "late|last success 1h ago"},
		{name: "missed", job: schedule.JobStatus{At: hoursAgo(2), Missed: hoursAgo(2)}, mark: "bad", want: "missed 2h ago"},
		{name: "added a year late", job: schedule.JobStatus{At: now.AddDate(-1, 0, 0), Missed: now}, mark: "note", want: "missed"},
		{name: "running", job: schedule.JobStatus{Holder: holder, Running: running}, outcomes: []schedule.Outcome{ok},
			mark: "run", want: "running for 1m|OK for 1h+|on web-1"},
		{name: "retrying", job: schedule.JobStatus{Holder: holder, Retry: now.Add(time.Minute)}, outcomes: []schedule.Outcome{failed, ok},
			mark: "note", want: "retrying in 1m|failed; last success 2h ago|on web-1"},
		{name: "waiting", job: schedule.JobStatus{Waiting: true, Semaphore: "a/b"}, mark: "run", want: "waiting|for a slot of a/b"},
		{name: "foreign lock", job: schedule.JobStatus{Holder: &schedule.Holder{}}, mark: "bad", want: "blocked|another program"},
		{name: "no scheduler", job: schedule.JobStatus{Seen: hoursAgo(1)}, outcomes: []schedule.Outcome{ok}, noScheduler: true,
			mark: "bad", want: "no scheduler for 1h"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			var runs []schedule.Run
			for i, outcome := range tt.outcomes {
				run := schedule.Run{Outcome: outcome, Started: hoursAgo(i + 1), Ended: hoursAgo(i + 1)}
				runs = append(runs, run)
				if i == 0 {
					tt.job.Latest = &run
				}
				if outcome == ok && tt.job.Succeeded == nil {
					tt.job.Succeeded = &run
				}
			}
			tt.job.Name = "report"
			read := schedule.Status{Time: now, Jobs: []schedule.JobStatus{tt.job, {Name: "late", Due: now}}}
			if !tt.noScheduler {
				read.Members = []schedule.Member{{Label: "web-1"}}
			}
			s := monitor.NewSchedule(monitor.ScheduleOnRedis("nightly"), read)

			got := h.jobStatus(monitor.ScheduledJob{Schedule: s, Job: &s.Jobs[0]}, withInterrupted(&tt.job, runs))

			cell := renderTemplate(t, "status", got) + renderTemplate(t, "activity", []any{&page{}, s, tt.job, got})
			cell = regexp.MustCompile(`<[^>]*>`).ReplaceAllString(strings.ReplaceAll(cell, "<small>", "|"), "")
			assert.Equal(t, got.Mark, tt.mark)
			assert.True(t, strings.HasPrefix(html.UnescapeString(cell), tt.want), cell, "want prefix", tt.want)
		})
	}
}

func TestHealthyAgeEndsAtTheLastProblem(t *testing.T) {
	now := time.Date(2027, 3, 1, 9, 0, 0, 0, time.UTC)
	run := schedule.Run{Outcome: schedule.OK, Started: now.Add(-time.Hour), Ended: now.Add(-time.Hour)}
	s := monitor.NewSchedule(monitor.ScheduleOnRedis("nightly"), schedule.Status{Time: now})
	wholeHistory := monitor.Age{Duration: time.Hour, IsMinimum: true}

	for _, tt := range []struct {
		name       string
		seen, want monitor.Age
	}{
		{name: "late a minute ago", seen: monitor.Age{Duration: time.Minute}, want: monitor.Age{Duration: time.Minute}},
		{name: "watched for a minute", seen: monitor.Age{Duration: time.Minute, IsMinimum: true}, want: wholeHistory},
		{name: "not watched", want: wholeHistory},
	} {
		t.Run(tt.name, func(t *testing.T) {
			facts := jobFacts{monitor.ScheduledJob{Schedule: s}, monitor.Condition{Age: tt.seen}, []schedule.Run{run}}

			assert.Equal(t, facts.healthyAge(), tt.want)
		})
	}
}

func TestFailingFlushJobShowsItsPause(t *testing.T) {
	var pause monitor.FlushPause
	pause.By = "ann"
	pause.Reason = "new disk"
	f := &monitor.Flush{Pauses: []monitor.FlushPause{pause}}
	parked := monitor.Condition{State: monitor.State{Name: monitor.StateParked, Fails: true}}

	assert.Equal(t, flushStatus(f, parked).Detail, "paused by ann: new disk")
}
