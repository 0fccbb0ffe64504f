package monitor

import (
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/schedule"
)

func TestEachJobHasOneStatus(t *testing.T) {
	hoursAgo := func(n int) time.Time { return now.Add(-time.Duration(n) * time.Hour) }
	const ok, failed = schedule.OK, schedule.Failed
	pause := &schedule.Pause{By: "ann", Reason: "new disk", Since: hoursAgo(2)}
	holder := &schedule.Holder{Who: "web-1", Fence: 1}
	running := &schedule.Run{ID: "current", Started: now.Add(-time.Minute), Scheduled: now}

	for _, tt := range []struct {
		name        string
		job         schedule.JobStatus
		outcomes    []schedule.Outcome // of hourly runs, newest first
		noScheduler bool
		want        Status
	}{
		{
			name: "never ran",
			want: Status{Word: "no runs yet"},
		},
		{
			name:     "recovered",
			outcomes: []schedule.Outcome{ok, ok, failed, ok},
			want:     Status{Mark: MarkGood, Word: "OK", Since: "for 2h"},
		},
		{
			name:     "as long as the history",
			outcomes: []schedule.Outcome{ok, ok, ok},
			want:     Status{Mark: MarkGood, Word: "OK", Since: "for 3h+"},
		},
		{
			name:     "failing",
			outcomes: []schedule.Outcome{failed, failed, ok},
			want:     Status{Mark: MarkBad, Word: "failing", Since: "for 2h", Detail: "failed; last success 3h ago"},
		},
		{
			name:     "failing and paused",
			job:      schedule.JobStatus{Paused: pause},
			outcomes: []schedule.Outcome{failed},
			want:     Status{Mark: MarkBad, Word: "failing", Since: "for 1h+", Detail: "failed; no successful run yet; paused by ann: new disk"},
		},
		{
			name:     "failing and running",
			job:      schedule.JobStatus{Holder: holder, Running: running},
			outcomes: []schedule.Outcome{failed},
			want:     Status{Mark: MarkBad, Word: "failing", Since: "for 1h+", Detail: "failed; no successful run yet"},
		},
		{
			name:     "interrupted",
			job:      schedule.JobStatus{Interrupted: running},
			outcomes: []schedule.Outcome{ok},
			want:     Status{Mark: MarkBad, Word: "failing", Since: "for 1m", Detail: "its scheduler died or lost the lock; last success 1h ago"},
		},
		{
			name: "paused",
			job:  schedule.JobStatus{Paused: pause},
			want: Status{Mark: MarkNote, Word: "paused", Since: "2h ago", Detail: "by ann: new disk"},
		},
		{
			name:     "late",
			job:      schedule.JobStatus{Due: now},
			outcomes: []schedule.Outcome{ok},
			want:     Status{Mark: MarkBad, Word: "late", Detail: "last success 1h ago"},
		},
		{
			name: "missed",
			job:  schedule.JobStatus{At: hoursAgo(2), Missed: hoursAgo(2)},
			want: Status{Mark: MarkBad, Word: "missed", Since: "2h ago", Detail: "was due Tue 1 Dec 10:00 UTC"},
		},
		{
			name: "added a year late",
			job:  schedule.JobStatus{At: now.AddDate(-1, 0, 0), Missed: now},
			want: Status{Mark: MarkNote, Word: "missed", Since: "365d0h ago", Detail: "was due Mon 1 Dec 2025 12:00 UTC"},
		},
		{
			name:     "running",
			job:      schedule.JobStatus{Holder: holder, Running: running},
			outcomes: []schedule.Outcome{ok},
			want:     Status{Mark: MarkRun, Word: "running", Since: "for 1m", Detail: "OK for 1h+"},
		},
		{
			name:     "retrying",
			job:      schedule.JobStatus{Holder: holder, Retry: now.Add(time.Minute)},
			outcomes: []schedule.Outcome{failed, ok},
			want:     Status{Mark: MarkNote, Word: "retrying", Since: "in 1m", Detail: "failed; last success 2h ago"},
		},
		{
			name: "waiting",
			job:  schedule.JobStatus{Waiting: true, Semaphore: "a/b"},
			want: Status{Mark: MarkRun, Word: "waiting"},
		},
		{
			name: "foreign lock",
			job:  schedule.JobStatus{Holder: &schedule.Holder{}},
			want: Status{Mark: MarkBad, Word: "held by another program"},
		},
		{
			name:        "no scheduler",
			job:         schedule.JobStatus{Seen: hoursAgo(1)},
			outcomes:    []schedule.Outcome{ok},
			noScheduler: true,
			want:        Status{Mark: MarkBad, Word: "no scheduler", Since: "for 1h"},
		},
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
			s := NewSchedule(ScheduleOnRedis("nightly"), read)
			j := ScheduledJob{Schedule: s, Job: &s.Jobs[0]}

			got := j.status(s.mainState("report"), history{runs: j.WithInterrupted(runs)}, Age{})

			tt.want.State = s.mainState("report").Name
			assert.Equal(t, got, tt.want)
			assert.Equal(t, j.BriefStatus().Word, tt.want.Word, "without a history")
		})
	}
}

func TestFailureIsDescribedWithoutColorCodes(t *testing.T) {
	failed := &schedule.Run{Outcome: schedule.Failed, Who: "web-1", Ended: now, Error: "\x1b[31mDENIED\x1b[0m\x1b[2J\nmore"}
	s := NewSchedule(ScheduleOnRedis("nightly"), schedule.Status{
		Time:    now,
		Jobs:    []schedule.JobStatus{{Name: "report", Latest: failed}},
		Members: []schedule.Member{{Label: "web-1"}},
	})

	assert.Equal(t, s.States[0].Text, `report: failed 0.0s ago on web-1: DENIED\x1b[2J`)
}
