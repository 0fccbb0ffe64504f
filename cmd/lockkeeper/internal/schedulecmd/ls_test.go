package schedulecmd

import (
	"strings"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/config"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/text"
	"github.com/lockkeeper/lockkeeper/schedule"
)

const nightly = `schedule: nightly
timezone: Europe/Berlin
jobs:
  - name: report
    cron: "30 2 * * MON-FRI"
    run: [/usr/bin/report, --all, "last month"]
    timeout: 30m
    min_hold: 1m
    jitter: 10s
    catch_up: none
  - name: sync
    every: 5m
    leader: true
    shell: rsync -a in/ out/ | tail -1
  - name: moon
    cron: "0 9 * * *"
    timezone: Asia/Tokyo
    run: [moon]
    max_hold: 1h
    retries: 3
    retry_pause: 5m
    on_failure: [mail, -s, no moon, ann]
    ping: https://hc-ping.com/secret
`

func nightlyTable(t *testing.T) scheduleFile {
	t.Helper()
	f, err := config.ParseSchedule([]byte(nightly), "nightly.yaml")
	require.NoError(t, err)
	return scheduleFile{f}
}

// goodSchedule is a schedule of which nothing has to be said: one process leads, one stands by.
func goodSchedule() schedule.Status {
	ago := func(d time.Duration) time.Time { return clitest.Now.Add(-d) }
	return schedule.Status{
		Schedule: "nightly",
		Time:     clitest.Now,
		Jobs: []schedule.JobStatus{
			{Name: "report", Next: clitest.Now.Add(13*time.Hour + 30*time.Minute), Latest: &schedule.Run{Who: "web-1/12", Outcome: schedule.OK, Started: ago(11 * time.Hour), Ended: ago(10 * time.Hour)}},
			{Name: "sync", Leader: true, Next: clitest.Now.Add(5 * time.Minute), Holder: &schedule.Holder{Who: "web-2/77", Fence: 7, Since: ago(time.Hour)}},
			{Name: "moon", Next: clitest.Now.Add(12 * time.Hour)},
		},
		Members: []schedule.Member{
			{ID: "A", Label: "web-1/12", Since: ago(3 * time.Hour), Ahead: -30 * time.Millisecond},
			{ID: "B", Label: "web-2/77", Since: ago(50 * time.Hour), Ahead: 400 * time.Millisecond},
		},
	}
}

// TestScheduleStates: what is the case, in words, with what to do, the most urgent first.
func TestScheduleStates(t *testing.T) {
	t.Parallel()
	table := nightlyTable(t)
	run := func(o schedule.Outcome, why string) *schedule.Run {
		return &schedule.Run{Who: "web-1/12", Outcome: o, Error: why, Started: clitest.Now.Add(-time.Hour), Ended: clitest.Now.Add(-time.Minute)}
	}
	for _, tt := range []struct {
		name   string
		change func(s *schedule.Status)
		want   []string
	}{
		{"good", func(*schedule.Status) {}, []string{"OK: 2 processes run 3 jobs"}},
		{"nobody", func(s *schedule.Status) { s.Members = nil }, []string{"NO PROCESS: no scheduler is running nightly; start one: lockkeeper schedule run -f nightly.yaml"}},
		{"another file", func(s *schedule.Status) { s.Members[1].Differs = true },
			[]string{"CONFIGURATION DIFFERS: the jobs of web-2/77 differ from those of nightly.yaml; deploy the same config file to every host and restart"}},
		{"a replaced run", func(s *schedule.Status) {
			s.Jobs[1].Latest = run(schedule.Stopped, "its scheduler was shut down")
			s.Jobs[1].Replaced = true
		}, []string{"OK: 2 processes run 3 jobs"}},
		{"a program", func(s *schedule.Status) { s.Members[0].Unable = map[string]string{"moon": "no \x1bmoon"} },
			[]string{"JOB CAN'T RUN: moon: web-1/12 can't run it, so it runs on other schedulers: no \\x1bmoon"}},
		{"a program nowhere", func(s *schedule.Status) {
			s.Members[0].Unable = map[string]string{"moon": "no moon"}
			s.Members[1].Unable = s.Members[0].Unable
		}, []string{"JOB CAN'T RUN: moon: no scheduler can run it: no moon; fix the cause; no restart is needed"}},
		{"a clock", func(s *schedule.Status) { s.Members[0].Ahead = -90 * time.Second },
			[]string{"CLOCK IS WRONG: the clock on web-1/12 is 1m30s behind the Redis server's; synchronize the clocks"}},
		{"time zones", func(s *schedule.Status) {
			at := time.Date(2026, 12, 2, 0, 30, 0, 0, time.UTC)
			s.Jobs[0].Instants = &[]schedule.Instant{{At: at, Who: []string{"web-1/12"}}, {At: at.Add(time.Hour), Who: []string{"web-2/77"}}, {Who: []string{"web-3/9"}}}
			s.Jobs[2].Instants = &[]schedule.Instant{{At: at.Add(time.Hour), Who: []string{"web-1/12"}}, {At: at.Add(2 * time.Hour), Who: []string{"web-2/77"}}}
		}, []string{"TIME ZONES DIFFER: hosts disagree on when report is due: at 2026-12-02 00:30 UTC on web-1/12, at 2026-12-02 01:30 UTC on web-2/77, at an unknown time on web-3/9; 1 other job has the same problem; update tzdata or set ZONEINFO on every host, then restart the schedulers"}},
		{"failed", func(s *schedule.Status) { s.Jobs[0].Latest = run(schedule.Failed, "exit code 3\nno \x1b[31mdisk") },
			[]string{"RUN FAILED: report: failed 1m0s ago on web-1/12: exit code 3; see lockkeeper schedule history report -f nightly.yaml"}},
		{"late, since all attempts fail", func(s *schedule.Status) {
			s.Jobs[0].Latest, s.Jobs[0].Retry, s.Jobs[0].Due = run(schedule.Failed, "exit code 3"), clitest.Now.Add(time.Minute), clitest.Now
		}, []string{"RUN FAILED: report: failed 1m0s ago on web-1/12: exit code 3; next retry in 1m0s; see lockkeeper schedule history report -f nightly.yaml"}},
		{"died, and the next run has found that out", func(s *schedule.Status) { s.Jobs[1].Latest = run(schedule.Lost, "") },
			[]string{"RUN FAILED: sync: web-1/12 died or lost the lock during a run that started 1h0m0s ago; see lockkeeper schedule history sync -f nightly.yaml"}},
		{"killed by a release", func(s *schedule.Status) {
			s.Jobs[0].Latest = run(schedule.OK, "done, but what it had left running was ended: sleep")
		},
			[]string{"PROCESSES KILLED: report left processes in the background, which were killed when its last run ended on web-1/12: sleep; if they must finish, end the command with wait"}},
		{"died", func(s *schedule.Status) { s.Jobs[1].Interrupted = run("", "") },
			[]string{"RUN FAILED: sync: web-1/12 died or lost the lock during a run that started 1h0m0s ago"}},
		{"paused", func(s *schedule.Status) {
			s.Jobs[0].Paused = &schedule.Pause{By: "ann", Reason: "a\nmigration", Since: clitest.Now.Add(-time.Minute)}
		},
			[]string{"JOB PAUSED: report was paused by ann 1m0s ago: a migration; to resume it: lockkeeper schedule resume report -f nightly.yaml"}},
		{"a first run", func(s *schedule.Status) {
			s.Jobs[2].Running, s.Jobs[2].Overruns = &schedule.Run{Who: "web-1/12", Started: clitest.Now.Add(-9 * time.Hour)}, true
			s.Jobs[0].Running, s.Jobs[0].Overruns, s.Jobs[0].Succeeded = s.Jobs[2].Running, true, s.Jobs[0].Latest
		}, []string{"RUN TAKES LONG: moon has not succeeded yet, and web-1/12 has been running it for 9h0m0s, longer than the interval between runs; if it is stuck, stop it: lockkeeper schedule stop moon -f nightly.yaml"}},
		{"a late run on a release", func(s *schedule.Status) {
			s.Jobs[2].Running, s.Jobs[2].Due, s.Jobs[2].Unstoppable = &schedule.Run{Who: "web-1/12", Started: clitest.Now.Add(-time.Hour)}, clitest.Now, true
		}, []string{"JOB IS LATE: moon has not succeeded yet, although at least two runs were due; web-1/12 has been running it for 1h0m0s; " +
			"if it is stuck, kill it on that host, whose Lockkeeper version doesn't support stop requests"}},
		{"a stop", func(s *schedule.Status) {
			s.Jobs[2].Running, s.Jobs[2].Stop = &schedule.Run{Who: "web-1/12"}, &schedule.Stop{By: "ann", Reason: "it\x1bhangs", At: clitest.Now.Add(-time.Minute)}
		}, []string{"STOPPING: moon is still running on web-1/12, 1m0s after ann asked to stop it (it hangs)"}},
		{"foreign", func(s *schedule.Status) { s.Jobs[2].Holder = &schedule.Holder{} },
			[]string{"HELD BY ANOTHER PROGRAM: moon can't run because its lock key was not set by Lockkeeper; find out which program set the key"}},
		{"all at once", func(s *schedule.Status) {
			s.Jobs[0].Latest, s.Jobs[1].Paused = run(schedule.TimedOut, "x"), &schedule.Pause{}
			s.Members[0].Differs, s.Members[0].Ahead = true, 3*time.Second
		}, []string{"CONFIGURATION DIFFERS: ", "CLOCK IS WRONG: the clock on web-1/12 is 3.0s ahead of ", "RUN FAILED: report: timeout", "JOB PAUSED: sync was paused by an unknown user"}},
	} {
		s := goodSchedule()
		tt.change(&s)
		status := newStatus(table, s, text.CommandBuilder{})
		var got []string
		for _, state := range status.States {
			got = append(got, state.Line())
		}
		ok := len(got) == len(tt.want) && status.State == status.States[0].Name
		for i := range min(len(got), len(tt.want)) {
			ok = ok && (len(got) > 1 && strings.HasPrefix(got[i], tt.want[i]) || got[i] == tt.want[i])
		}
		if !ok {
			t.Errorf("%s: %s\n%s\nwant\n%s", tt.name, status.State, strings.Join(got, "\n"), strings.Join(tt.want, "\n"))
		}
	}
}

// TestScheduleLines shows a schedule with everything that there can be.
func TestScheduleLines(t *testing.T) {
	t.Parallel()
	s := goodSchedule()
	s.Jobs[0].Holder = &schedule.Holder{Who: "web-1/12", Fence: 9}
	s.Jobs[0].Running = &schedule.Run{Started: clitest.Now.Add(-90 * time.Second)}
	s.Jobs[2].Paused = &schedule.Pause{By: "ann", Reason: "new moon", Since: clitest.Now.Add(-72 * time.Hour)}
	s.Jobs[2].Latest = &schedule.Run{Who: "web-3/9", Outcome: schedule.Failed, Error: "exit code 1", Ended: clitest.Now.Add(-80 * time.Hour)}
	s.Jobs[1].Latest = &schedule.Run{Who: "web-2/77", Outcome: schedule.Failed, Error: "attempt 1 of 4: exit code 1", Ended: clitest.Now.Add(-15 * time.Second)}
	s.Jobs[1].Retry = clitest.Now.Add(45 * time.Second)
	s.Members[1].Differs = true
	clitest.AssertGolden(t, "schedule-ls.txt", strings.Join(newStatus(nightlyTable(t), s, text.CommandBuilder{}).lines(), "\n")+"\n")
}

func TestScheduleHistoryLines(t *testing.T) {
	t.Parallel()
	at := func(d time.Duration) time.Time { return clitest.Now.Add(d) }
	runs := []schedule.Run{
		{Scheduled: at(0), Triggered: true, Started: at(30 * time.Millisecond), Ended: at(2 * time.Second), Outcome: schedule.Failed, Who: "web-1/12", Fence: 1797487937504263, ID: "1796126400030063", Error: "exit code 3\ncan't open \x1b[31mx\n  line 2"},
		{Scheduled: at(-10*time.Hour - 30*time.Minute), Started: at(-10*time.Hour - 30*time.Minute - time.Second), Ended: at(-10 * time.Hour), Outcome: schedule.OK, Who: "web-2/77", Fence: 1797487937504262, ID: "1796126400030062"},
		{Scheduled: at(-34*time.Hour - 30*time.Minute), Started: at(-30 * time.Hour), Ended: at(-29 * time.Hour), Outcome: schedule.Lost, Who: "web-2/77", Fence: 1797487937504261, ID: "1796126400030061"},
	}
	table := nightlyTable(t)
	clitest.AssertGolden(t, "schedule-history.txt", strings.Join(table.historyLines("report", runs, clitest.Now), "\n")+"\n")
	got := table.historyLines("report", nil, clitest.Now)
	require.Len(t, got, 1)
	assert.Equal(t, got[0], "report has not run yet")
	next := schedule.Run{Started: at(0), Fence: 1797487937504264, ID: "1796126400030064"}
	for _, tt := range []struct {
		job  schedule.JobStatus
		want schedule.Outcome // of the first run
	}{
		{schedule.JobStatus{}, schedule.Failed},
		{schedule.JobStatus{Running: &next}, "not yet"},
		{schedule.JobStatus{Interrupted: &next}, schedule.Lost},
		{schedule.JobStatus{Running: &schedule.Run{ID: runs[0].ID}}, schedule.Failed},              // it has ended since
		{schedule.JobStatus{Running: &schedule.Run{Fence: runs[0].Fence, ID: next.ID}}, "not yet"}, // a leader has one fence for all runs
	} {
		got := withUnfinished(runs, &tt.job, at(time.Minute))
		assert.Equal(t, got[0].Outcome, tt.want)
		assert.Equal(t, got[len(got)-1], runs[2])
	}
}

func TestScheduleCheck(t *testing.T) {
	t.Parallel()
	clitest.AssertGolden(t, "schedule-check.txt", strings.Join(nightlyTable(t).describe(clitest.Now), "\n")+"\n")
	clitest.Run(t, "schedule", "check", "-f", clitest.WriteFile(t, "nightly.yaml", nightly)).Assert(t, cli.ExitOK, "report: cron 30 2 * * MON-FRI Europe/Berlin", "")
	rare := strings.Replace(nightly, "0 9 * * *", "0 0 29 2 *", 1)
	clitest.Run(t, "schedule", "check", "-f", clitest.WriteFile(t, "rare.yaml", rare)).Assert(t, cli.ExitOK, " 29 Feb 20", "")
}

// TestScheduleVerdict: one line, and the exit code that goes with it.
func TestScheduleVerdict(t *testing.T) {
	t.Parallel()
	late := goodSchedule()
	late.Jobs[0].Due, late.Jobs[0].Succeeded = clitest.Now.Add(-time.Hour), &schedule.Run{Ended: clitest.Now.Add(-48 * time.Hour)}
	paused := goodSchedule()
	paused.Jobs[0].Paused = &schedule.Pause{By: "ann", Reason: "a migration"}
	long := goodSchedule()
	long.Jobs[0].Running, long.Jobs[0].Overruns = &schedule.Run{}, true
	alone := goodSchedule()
	alone.Members = nil
	for _, tt := range []struct {
		s    schedule.Status
		ok   bool
		want string
		job  string // of report alone
	}{
		{goodSchedule(), true, "OK: 2 processes run 3 jobs", "OK: report has not run yet"},
		{late, false, "JOB IS LATE: report last succeeded 2d0h ago, although at least two runs were due since then; see ", "JOB IS LATE: report"},
		{paused, true, "JOB PAUSED: report was paused by ann: a migration; to resume it: ", "JOB PAUSED: report"},
		{long, true, "RUN TAKES LONG: report has not succeeded yet", "RUN TAKES LONG: report"},
		{alone, false, "NO PROCESS: no scheduler is running nightly", "NO PROCESS"},
	} {
		s := newStatus(nightlyTable(t), tt.s, text.CommandBuilder{})
		if v := s.Check(); v.OK != tt.ok || !strings.HasPrefix(v.Text, tt.want) {
			t.Errorf("%+v, want %q", v, tt.want)
		}
		if v := s.CheckJob("report"); v.OK != tt.ok || !strings.HasPrefix(v.Text, tt.job) {
			t.Errorf("report: %+v, want %q", v, tt.job)
		}
		v := s.CheckJob("moon")
		assert.Equal(t, v.OK, tt.s.Members != nil, v)
	}
	server, file := redistest.Start(t), clitest.WriteFile(t, "nightly.yaml", nightly)
	clitest.Run(t, "schedule", "ls", "-f", file, "--redis", server.URL(), "--check").Assert(t, cli.ExitFailed, "NO PROCESS: no scheduler is running nightly; start one: ", "")
	clitest.Run(t, "schedule", "ls", "-f", file, "--redis", server.URL(), "--check", "--json").Assert(t, cli.ExitUsage, "", "--check or --json, not both")
}

// TestJobsWithoutAFile: the commands for one job need only its name and that of the schedule.
func TestJobsWithoutAFile(t *testing.T) {
	t.Parallel()
	f := newFleet(t, `  - {name: report, cron: "30 2 * * *", timezone: Asia/Tokyo, shell: "echo No space left; exit 3"}`+"\n")
	f.runs()
	f.until("Redis knows the job", func(*status) bool { return f.server.Do(t, "EXISTS", clitest.JobState) == int64(1) })
	do := func(verb, job string, more ...string) clitest.Result {
		return clitest.Run(t, append([]string{"schedule", verb, job, "--redis", f.server.URL()}, more...)...)
	}
	do("history", "nightly/report").Assert(t, cli.ExitOK, "report has not run yet\n", "")
	do("trigger", "nightly/report", "--wait").Assert(t, cli.ExitFailed, "", "failed: exit code 3\n    No space left\n")
	do("history", "nightly/report").Assert(t, cli.ExitOK, " JST  ", "")
	do("pause", "nightly/report", "--reason", "test").Assert(t, cli.ExitOK, "report is paused until you run lockkeeper schedule resume nightly/report --redis "+f.server.URL()+"\n", "")
	f.schedule("ls").Assert(t, cli.ExitOK, "also JOB PAUSED: report was paused by ", "")
	do("resume", "nightly/report").Assert(t, cli.ExitOK, "report resumed\n", "")

	do("history", "report").Assert(t, cli.ExitUsage, "", "missing schedule; use SCHEDULE/report, or pass the config file with -f FILE report")
	do("history", "nightly/reprt").Assert(t, cli.ExitUsage, "", `job "reprt" of schedule "nightly" not found in Redis`)
	do("history", "a{b/c").Assert(t, cli.ExitUsage, "", "schedule: name")
}
