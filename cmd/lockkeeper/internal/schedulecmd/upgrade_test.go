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

// testMixedSchedule: each tick is run once, and both versions tell the same of it.
func testMixedSchedule(t *testing.T, first, second clitest.Version) {
	const command = "shell: echo $LOCKKEEPER_NAME $LOCKKEEPER_SCHEDULED >> OUT}\n"
	const every = 5 * time.Second // longer than a busy machine holds up both processes
	jobs := "  - {name: quiet, every: 24h, " + command + "  - {name: zoned, cron: '* * * * *', timezone: Europe/Berlin, " + command
	for i := range 5 {
		jobs += fmt.Sprintf("  - {name: guarded%d, every: %s, %s  - {name: leader%d, every: %s, leader: true, %s", i, every, command, i, every, command)
	}
	f := newFleet(t, jobs)
	both := []clitest.Version{first, second}

	// The job with a time zone has run before, so that the first process finds a tick that is due.
	f.server.Do(t, "HSET", "lockkeeper:schedule:{nightly/zoned}:state", "when", "cron * * * * * Europe/Berlin",
		"last", strconv.FormatInt(time.Now().Add(-10*time.Minute).UnixMilli(), 10))
	a := first.Start(t, f.args("run", "--finish=1h")...) // a leader's run that is cut short would be repeated
	f.writes("schedule:{nightly/zoned} ")
	f.sees(a)
	f.sees(second.Start(t, f.args("run")...))
	from := time.Now()
	for i, v := range both {
		other := both[1-i]
		v.Program(t, f.args("ls")...).Assert(t, cli.ExitOK, "OK: 2 processes run 12 jobs\n", "")
		v.Program(t, f.args("pause quiet", "--reason=upgrade")...).Assert(t, cli.ExitOK, "quiet is paused until ", "")
		other.Program(t, f.args("ls")...).Assert(t, cli.ExitOK, "JOB PAUSED: quiet ", "")
		v.Program(t, f.args("trigger quiet", "--wait")...).Assert(t, cli.ExitOK, v.Wording("quiet has ended well on ", "quiet succeeded on "), "")
		other.Program(t, f.args("resume quiet")...).Assert(t, cli.ExitOK, other.Wording("quiet goes on", "quiet resumed"), "")
	}
	shared := f.runsAll(every, from)
	stopping := time.Now()
	a.Stop()
	stopped := time.Now()
	last := f.runsAll(every, stopped)

	for _, j := range f.status().Jobs {
		var ran []string
		var forfeited time.Time // the tick of a guarded job that was claimed during the shutdown, and so never runs
		for _, v := range both {
			redistest.WaitFor(t, "the history of "+j.Name+" has what was run", func() bool {
				var history []schedule.Run
				v.Read(t, &history, f.args("history "+j.Name)...)
				var told []string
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
					told = append(told, r.Scheduled.Format(time.RFC3339Nano))
				}
				ran = f.ticks(j.Name)
				return slices.Equal(told, ran)
			})
		}
		if len(slices.Compact(slices.Clone(ran))) != len(ran) {
			t.Errorf("%s has run a tick twice: %q", j.Name, ran)
		}
		for tick := shared; j.When == "every "+every.String() && !tick.After(last); tick = tick.Add(every) {
			if !slices.Contains(ran, tick.Format(time.RFC3339Nano)) && !tick.Equal(forfeited) {
				t.Errorf("%s has not run the tick at %s, but %q", j.Name, tick, ran)
			}
		}
	}
}

// runsAll waits until all jobs with an interval have run a tick after an instant, and returns that tick.
func (f *fleet) runsAll(every time.Duration, after time.Time) (tick time.Time) {
	f.t.Helper()
	f.until("all jobs have run", func(s *status) bool {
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

// ticks returns the ticks that a job has told, in their order.
func (f *fleet) ticks(job string) (list []string) {
	f.t.Helper()
	for _, line := range f.written() {
		if name, tick, _ := strings.Cut(line, " "); name == "schedule:{nightly/"+job+"}" {
			list = append(list, tick)
		}
	}
	return list
}
