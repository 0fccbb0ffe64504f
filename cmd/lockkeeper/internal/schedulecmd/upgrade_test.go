package schedulecmd

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/schedule"
)

func TestUpgradeSchedule(t *testing.T) { clitest.Upgrade(t, testMixedSchedule) }

// Each job runs once per scheduled time, and both versions report the same history.
func testMixedSchedule(t *testing.T, first, second clitest.Version) {
	const command = "shell: echo $LOCKKEEPER_NAME $LOCKKEEPER_SCHEDULED >> OUT}\n"
	const every = 5 * time.Second // longer than a loaded host stalls both schedulers
	jobs := "  - {name: quiet, every: 24h, " + command
	jobs += "  - {name: zoned, cron: '* * * * *', timezone: Europe/Berlin, " + command
	for i := range 5 {
		jobs += fmt.Sprintf("  - {name: guarded%d, every: %s, %s", i, every, command)
		jobs += fmt.Sprintf("  - {name: leader%d, every: %s, leader: true, %s", i, every, command)
	}
	f := newFleet(t, jobs)
	both := []clitest.Version{first, second}

	// The job with a time zone has run before, so the first scheduler finds it overdue.
	f.server.Do(t, "HSET", "lockkeeper:schedule:{nightly/zoned}:state", "when", "cron * * * * * Europe/Berlin",
		"last", strconv.FormatInt(time.Now().Add(-10*time.Minute).UnixMilli(), 10))
	leader := first.Start(t, f.args("run", "--finish=1h")...) // an interrupted leader run would be repeated
	f.waitForOutput("schedule:{nightly/zoned} ")
	f.waitForScheduler(leader)
	f.waitForScheduler(second.Start(t, f.args("run")...))

	from := time.Now()
	for i, v := range both {
		other := both[1-i]
		v.Program(t, f.args("ls")...).Assert(t, cli.ExitOK, "OK: 2 processes run 12 jobs\n", "")
		v.Program(t, f.args("pause quiet", "--reason=upgrade")...).Assert(t, cli.ExitOK, "quiet is paused until ", "")
		other.Program(t, f.args("ls")...).Assert(t, cli.ExitOK, "JOB PAUSED: quiet ", "")
		v.Program(t, f.args("trigger quiet", "--wait")...).Assert(t, cli.ExitOK, "quiet succeeded on ", "")
		other.Program(t, f.args("resume quiet")...).Assert(t, cli.ExitOK, "quiet resumed", "")
	}

	shared := f.waitForAllJobs(every, from)
	stopping := time.Now()
	leader.Stop()
	stopped := time.Now()
	last := f.waitForAllJobs(every, stopped)

	for _, j := range f.status().Jobs {
		var ran []string
		var forfeited time.Time // the tick of a guarded job that was claimed during the shutdown, and so never runs
		for _, v := range both {
			redistest.WaitFor(t, "the history of "+j.Name+" matches its output", func() bool {
				var history []schedule.Run
				v.Read(t, &history, f.args("history "+j.Name)...)
				var recorded []string
				for _, r := range slices.Backward(history) {
					// With --finish, a shutdown interrupts only an attempt whose command hasn't started. That attempt
					// is lost if the scheduler didn't wait for the reply to its claim.
					isInterrupted := r.Outcome == schedule.Stopped || (r.Outcome == schedule.Lost && r.Ended.After(stopping))
					if isInterrupted && r.Scheduled.Before(stopped) {
						if !j.Leader {
							forfeited = r.Scheduled
						}
						continue
					}
					recorded = append(recorded, r.Scheduled.Format(time.RFC3339Nano))
				}
				ran = f.scheduledTimes(j.Name)
				return slices.Equal(recorded, ran)
			})
		}

		assertNoRepeats(t, ran, j.Name)
		for tick := shared; j.When == "every "+every.String() && !tick.After(last); tick = tick.Add(every) {
			if !slices.Contains(ran, tick.Format(time.RFC3339Nano)) && !tick.Equal(forfeited) {
				t.Errorf("%s: got runs %q, want one at %s", j.Name, ran, tick)
			}
		}
	}
}

// waitForAllJobs waits until every job with this interval has finished a run that was due after the given time. It
// returns that run's scheduled time.
func (f *fleet) waitForAllJobs(every time.Duration, after time.Time) (tick time.Time) {
	f.t.Helper()
	f.waitForStatus("all jobs have run", func(s *status) bool {
		return !slices.ContainsFunc(s.Jobs, func(j schedule.JobStatus) bool {
			if j.When != "every "+every.String() {
				return false
			}
			if j.Running != nil || j.Latest == nil || !j.Latest.Scheduled.After(after) {
				return true
			}
			tick = j.Latest.Scheduled
			return false
		})
	})
	return tick
}

// scheduledTimes returns the scheduled times that a job has written to the output file, in order.
func (f *fleet) scheduledTimes(job string) (list []string) {
	f.t.Helper()
	for _, line := range f.outputLines() {
		if name, tick, _ := strings.Cut(line, " "); name == "schedule:{nightly/"+job+"}" {
			list = append(list, tick)
		}
	}
	return list
}
