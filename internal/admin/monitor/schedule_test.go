package monitor

import (
	"strings"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/schedulerules"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/schedule"
)

func TestAmbiguousConfigBlamesNoScheduler(t *testing.T) {
	members := []schedule.Member{
		{Label: "a", Hash: "new", Differs: true},
		{Label: "b", Hash: "old"},
		{Label: "c", Hash: "new", Differs: true},
	}

	s := NewSchedule(ScheduleOnRedis("nightly"), schedule.Status{Differs: true, Ambiguous: true, Members: members})

	const want = "CONFIGURATION DIFFERS: can't tell which version of the jobs is current: one on a and c, one on b; " +
		"compare them with the config file: lockkeeper schedule ls -f FILE"
	assert.Equal(t, s.States[0].Line(), want)
}

func TestWaitingAndOneOffJobs(t *testing.T) {
	now := time.Date(2027, 3, 1, 12, 0, 0, 0, time.UTC)
	at := now.Add(-2 * time.Hour)
	for _, tt := range []struct {
		name                  string
		job                   schedule.JobStatus
		wantCell, wantVerdict string
		wantOK                bool
	}{
		{name: "waiting", job: schedule.JobStatus{Next: at, Semaphore: "db", Waiting: true},
			wantCell: "waiting for a slot of db", wantVerdict: "OK: launch is waiting for a slot of db", wantOK: true},
		{name: "starved", job: schedule.JobStatus{Next: at, Due: at, Semaphore: "db", Waiting: true},
			wantCell: "waiting for a slot of db", wantVerdict: "see who holds them: lockkeeper show db"},
		{name: "late", job: schedule.JobStatus{At: at, Next: at, Due: at}, wantCell: "now", wantVerdict: "JOB IS LATE: launch was due 2h"},
		{name: "done without history", job: schedule.JobStatus{At: at, Done: true}, wantCell: "done", wantVerdict: "no record of its result", wantOK: true},
		{name: "missed", job: schedule.JobStatus{At: at, Missed: now}, wantCell: "missed", wantVerdict: "lockkeeper schedule trigger shop/launch"},
		{name: "added a year late", job: schedule.JobStatus{At: at.AddDate(-1, 0, 0), Missed: now},
			wantCell: "missed", wantVerdict: "JOB MISSED", wantOK: true},
		{name: "missed and triggered", job: schedule.JobStatus{At: at, Missed: now, Request: &schedule.Request{}},
			wantCell: "triggered", wantVerdict: "OK", wantOK: true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			tt.job.Name = "launch"
			tt.job.When = schedule.At(at).String()

			s := NewSchedule(ScheduleOnRedis("shop"), schedule.Status{Time: now, Jobs: []schedule.JobStatus{tt.job}, Members: []schedule.Member{{Label: "a"}}})

			assert.Contains(t, strings.Join(s.Cells(&tt.job, time.UTC), "|"), tt.wantCell)
			assert.Contains(t, s.CheckJob("launch").Text, tt.wantVerdict)
			assert.Equal(t, s.CheckJob("launch").OK, tt.wantOK)
		})
	}
}

func TestStallAdviceDependsOnTheClocks(t *testing.T) {
	now := time.Date(2027, 3, 1, 12, 0, 0, 0, time.UTC)
	job := schedule.JobStatus{Name: "report", Due: now}
	schedulerules.FactsOf(&job).StalledUntil = now.Add(8 * time.Hour)

	for _, tt := range []struct {
		name        string
		ahead       time.Duration
		wantCommand string
	}{
		{name: "clocks agree", wantCommand: "lockkeeper schedule forget shop/report"},
		{name: "slight skew", ahead: 5 * time.Second, wantCommand: "lockkeeper schedule forget shop/report"},
		{name: "Redis may be slow, so forgetting could repeat ticks", ahead: 8 * time.Hour},
	} {
		t.Run(tt.name, func(t *testing.T) {
			members := []schedule.Member{{Label: "web-1", Ahead: tt.ahead}}

			s := NewSchedule(ScheduleFile("shop.yaml"), schedule.Status{Schedule: "shop", Time: now, Jobs: []schedule.JobStatus{job}, Members: members})

			assert.Equal(t, s.State, StateStalled)
			assert.False(t, s.CheckJob("report").OK)
			assert.NotContains(t, strings.Join(StateLines(s.States), "\n"), StateLate, "the stall explains why the job is late")
			assert.Equal(t, s.States[0].Do.Command, tt.wantCommand)
		})
	}
}

func TestManualRunOfLeaderJobIsNoLeader(t *testing.T) {
	s := NewSchedule(ScheduleFile("shop.yaml"), schedule.Status{Members: []schedule.Member{{Label: "web-1"}}})
	heldBy := func(who string) Activity {
		return s.Activity(&schedule.JobStatus{Leader: true, Holder: &schedule.Holder{Who: who, Fence: 7}})
	}

	assert.Equal(t, heldBy("web-1"), Leading)
	assert.Equal(t, heldBy("laptop"), Locked)
}
