package schedulecmd

import (
	"context"
	"encoding/json"
	"fmt"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/internal/admin/monitor"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
	"github.com/lockkeeper/lockkeeper/schedule"
)

// A fleet is a Redis server, the config file of the schedule nightly, and an output file that its jobs write to.
type fleet struct {
	t         *testing.T
	server    *redistest.Server
	file, out string
}

// newFleet starts Redis and writes a config file. In the YAML of jobs, OUT stands for the path of the output file.
func newFleet(t *testing.T, jobs string) *fleet {
	t.Helper()
	f := &fleet{t: t, server: redistest.Start(t), out: filepath.Join(t.TempDir(), "out")}
	f.file = f.writeConfig(jobs)
	return f
}

// writeConfig writes a new config file for the same schedule, and returns its path.
func (f *fleet) writeConfig(jobs string) string {
	f.t.Helper()
	const header = "schedule: nightly\ntimezone: UTC\njobs:\n"
	return clitest.WriteFile(f.t, "nightly.yaml", header+strings.ReplaceAll(jobs, "OUT", f.out))
}

func (f *fleet) args(verb string, more ...string) []string {
	return slices.Concat(strings.Fields("schedule "+verb), []string{"-f", f.file, "--redis", f.server.URL()}, more)
}

// schedule runs a schedule subcommand to completion.
func (f *fleet) schedule(verb string, more ...string) clitest.Result {
	f.t.Helper()
	return clitest.Run(f.t, f.args(verb, more...)...)
}

// scheduleWithoutFile is like schedule, but doesn't pass the config file.
func (f *fleet) scheduleWithoutFile(verb string, more ...string) clitest.Result {
	f.t.Helper()
	args := slices.Concat(strings.Fields("schedule "+verb), more, []string{"--redis", f.server.URL()})
	return clitest.Run(f.t, args...)
}

// start starts a scheduler.
func (f *fleet) start(env ...string) *clitest.Process {
	f.t.Helper()
	process := clitest.Start(f.t, env, f.args("run")...)
	process.WaitForLog("msg=started schedule=nightly")
	return process
}

// startAndWait starts a scheduler, and waits until it is registered in Redis.
func (f *fleet) startAndWait(env ...string) *clitest.Process {
	f.t.Helper()
	process := f.start(env...)
	f.waitForScheduler(process)
	return process
}

// waitForScheduler waits until schedule ls lists the process.
func (f *fleet) waitForScheduler(process *clitest.Process) {
	f.t.Helper()
	f.waitForStatus("the scheduler is registered", func(s *status) bool {
		return slices.ContainsFunc(s.Processes, func(other monitor.ScheduleProcess) bool {
			return strings.HasSuffix(other.Label, fmt.Sprint("/", process.Cmd.Process.Pid))
		})
	})
}

// status returns the parsed output of schedule ls.
func (f *fleet) status() *status {
	f.t.Helper()
	r := f.schedule("ls", "--json")
	r.Assert(f.t, cli.ExitOK, "", "")
	s := &status{}
	require.NoError(f.t, json.Unmarshal([]byte(r.Stdout), s))
	return s
}

func (f *fleet) waitForStatus(what string, cond func(*status) bool) {
	f.t.Helper()
	redistest.WaitFor(f.t, what, func() bool { return cond(f.status()) })
}

// outputLines returns the lines of the output file.
func (f *fleet) outputLines() []string {
	f.t.Helper()
	data, err := os.ReadFile(f.out)
	if !os.IsNotExist(err) {
		require.NoError(f.t, err)
	}
	return strings.Split(strings.TrimSuffix(string(data), "\n"), "\n")
}

// waitForOutput waits until the output file contains text.
func (f *fleet) waitForOutput(text string) {
	f.t.Helper()
	redistest.WaitFor(f.t, "a job writes "+text, func() bool {
		return strings.Contains(strings.Join(f.outputLines(), "\n"), text)
	})
}

func keyExists(t *testing.T, server *redistest.Server, key string) bool {
	t.Helper()
	return server.Do(t, "EXISTS", key).(int64) == 1
}

func assertPrefix(t *testing.T, got, prefix string) {
	t.Helper()
	if !strings.HasPrefix(got, prefix) {
		t.Errorf("got %q, want prefix %q", got, prefix)
	}
}

func assertSuffix(t *testing.T, got, suffix string) {
	t.Helper()
	if !strings.HasSuffix(got, suffix) {
		t.Errorf("got %q, want suffix %q", got, suffix)
	}
}

// assertNoRepeats checks that an ordered list of runs has no duplicates.
func assertNoRepeats(t *testing.T, runs []string, notes ...any) {
	t.Helper()
	assert.SliceEqual(t, runs, slices.Compact(slices.Clone(runs)), notes...)
}

func skipWithoutSetsid(t *testing.T) {
	t.Helper()
	if _, err := exec.LookPath("setsid"); err != nil {
		t.Skip("this system has no setsid")
	}
}

const quietJob = "  - {name: quiet, every: 24h, run: [\"true\"]}\n"

func TestScheduleRejectsInvalidUsage(t *testing.T) {
	t.Parallel()
	f := newFleet(t, quietJob)

	for _, tt := range []struct{ args, want string }{
		{"history", "missing job name; usage: lockkeeper schedule history -f FILE JOB"},
		{"trigger quiet loud", `takes one job; unexpected argument "loud"`},
		{"trigger loud", f.file + ` has no job "loud"; available jobs: quiet`},
		{"pause quiet", "a pause needs a reason, which is shown in the status: add --reason TEXT"},
		{"pause loud --reason x", `has no job "loud"`},
		{"logs", "to follow a run, use lockkeeper schedule logs SCHEDULE/JOB --follow"},
		{"stop quiet --timeout -1s", "must not be negative"},
		{"resume loud", `has no job "loud"`},
		{"history quiet --runs 0", "--runs 0: must be at least 1"},
		{"trigger quiet --timeout 1s", "--timeout requires --wait"},
		{"trigger quiet --wait --timeout -1s", "must not be negative"},
		{"run --spread -1s", "--spread -1s: must not be negative"},
		{"ls quiet", "lockkeeper schedule ls takes either one schedule name or -f FILE"},
		{"lst", `unknown command "lst" for lockkeeper schedule; did you mean ls?`},
	} {
		t.Run(tt.args, func(t *testing.T) {
			r := clitest.Run(t, f.args(tt.args)...)

			r.Assert(t, cli.ExitUsage, "", tt.want)
			assert.Equal(t, r.Stdout, "")
			assertPrefix(t, r.Stderr, "lockkeeper: ")
			assert.Equal(t, strings.Count(r.Stderr, "\n"), 1, r.Stderr)
		})
	}

	noFile := "no schedule config file specified; use lockkeeper schedule run -f FILE"
	clitest.Run(t, "schedule", "run").Assert(t, cli.ExitUsage, "", noFile)

	bad := clitest.WriteFile(t, "bad.yaml", "schedule: s\njobs:\n  - {name: a, evry: 1s, run: [x]}\n")
	typo := "lockkeeper: 1 error; nothing was changed\n" + bad + ":3:15: unknown key \"evry\"; did you mean \"every\"?\n"
	for _, verb := range []string{"run", "check", "ls", "history a", "trigger a", "pause a --reason x", "resume a"} {
		clitest.Run(t, append(strings.Fields("schedule "+verb), "-f", bad)...).Assert(t, cli.ExitUsage, "", typo)
	}

	assert.Equal(t, f.server.Do(t, "DBSIZE").(int64), 0, "a rejected command must not write keys")
	clitest.Run(t, "__complete", "schedule", "trigger", "-f", f.file, "").Assert(t, cli.ExitOK, "quiet\n", "")
}

func TestOnlyScheduleRunWaitsForUnreachableRedis(t *testing.T) {
	t.Parallel()
	f := newFleet(t, "  - {name: often, every: 100ms, shell: echo ran >> OUT}\n")
	f.server.Kill()

	for _, verb := range []string{"ls", "history often", "trigger often", "pause often --reason x", "resume often"} {
		want := "lockkeeper: no answer from Redis at " + f.server.Addr() + ": "
		f.schedule(verb).Assert(t, cli.ExitUnavailable, "", want)
	}

	process := f.start()
	process.WaitForLog("waiting for it")
	f.server.Restart()
	f.waitForOutput("ran")
	log := process.Stderr()
	outages := strings.Count(log, "waiting for it")
	assert.Equal(t, strings.Count(log, "connection refused"), outages, "an outage must be logged only once", log)
	process.Stop()
	process.AssertLogged(t, "msg=stopped schedule=nightly")

	f.server.Do(t, "ACL", "SETUSER", "restricted", "on", ">pw", "~*", "&*", "+@all", "-hgetall")
	restricted := clitest.Run(t, "schedule", "run", "-f", f.file, "--redis", "redis://restricted:pw@"+f.server.Addr())
	rejected := "lockkeeper: the Redis server at " + f.server.Addr() + " rejected the request: "
	restricted.Assert(t, cli.ExitUnavailable, "", rejected)
}

// Commands are terminated before another scheduler could acquire their locks.
func TestSchedulerStopsJobsDuringOutageAndRecovers(t *testing.T) {
	testcost.Long(t, "the tests that wait for a whole TTL")
	t.Parallel()
	const script = "trap 'echo told >> OUT; exit 9' TERM; echo began >> OUT; " + forever
	f := newFleet(t, `  - {name: long, every: 24h, leader: true, shell: "`+script+`"}
  - {name: deaf, every: 24h, grace: 10m, shell: "trap '' TERM; echo deaf >> OUT; `+forever+`"}
ttl: 20s
`)
	process := f.startAndWait()
	f.schedule("trigger deaf").Assert(t, cli.ExitOK, "", "")
	f.waitForOutput("deaf")
	triggered := "triggered long; see lockkeeper schedule ls -f " + f.file + " --redis " + f.server.URL() + "\n"
	f.schedule("trigger long").Assert(t, cli.ExitOK, triggered, "")
	f.waitForOutput("began")

	f.server.Kill()
	f.waitForOutput("told")
	const killed = "its lock was lost: killed with SIGKILL because it did not exit in time: "
	process.WaitForLog(`outcome=lost error="` + killed) // long before its grace period is over

	f.server.Restart()
	f.waitForStatus("it leads again", func(s *status) bool { return s.Jobs[0].Holder != nil && len(s.Processes) == 1 })
	f.schedule("trigger long").Assert(t, cli.ExitOK, "", "")
	f.waitForOutput("began\ntold\nbegan")
}

func TestJobGetsEnvironmentAndRecordsOutputAndOutcome(t *testing.T) {
	t.Parallel()
	f := newFleet(t, `  - name: report
    every: 24h
    dir: /
    env: {WHO: ann, LOCKKEEPER_NAME: nobody}
    shell: |
      set -e
      echo "$WHO in $(pwd) for $LOCKKEEPER_SCHEDULED $LOCKKEEPER_NAME $LOCKKEEPER_FENCE $LOCKKEEPER_OWNER" > OUT
      printf 'to out\r\nno end'
      echo "to err" >&2
      exit 3
  - {name: none, every: 24h, run: [/no/such/program]}
  - {name: behind, every: 24h, shell: "sleep 600 & echo begun"}
  - {name: endless, every: 24h, run: [sleep, "600"]}
  - {name: slow, every: 24h, timeout: 300ms, grace: 300ms, shell: "trap '' TERM; while :; do sleep 0.1; done"}
`)

	for _, format := range []string{"text", "json"} {
		cmd := clitest.Command(t, nil, f.args("run", "--log-format", format)...)
		lines := clitest.ReadLines(t, cmd.StdoutPipe)
		logs := clitest.ReadLines(t, cmd.StderrPipe)
		require.NoError(t, cmd.Start())
		logs.WaitForLine("started")
		f.waitForScheduler(&clitest.Process{Cmd: cmd})

		r := f.schedule("trigger report", "--wait", "--by", "ann")
		r.Assert(t, cli.ExitFailed, "", "lockkeeper: report ended on ")
		r.Assert(t, cli.ExitFailed, "", ": failed: exit code 3\n    ")
		for _, line := range []string{"to out", "no end", "to err"} { // the two streams come in any order
			r.Assert(t, cli.ExitFailed, "", "\n    "+line+"\n")
		}

		if format == "text" {
			lines.WaitForLine("report | to out")
			lines.WaitForLine("report | no end")
			logs.WaitForLine("report | to err")
		} else {
			for _, want := range []string{`"msg":"to err"`, `"msg":"run ended"`} {
				var record map[string]any
				assert.NoError(t, json.Unmarshal([]byte(logs.WaitForLine(want)), &record))
				assert.Equal(t, record["job"], "report", record)
			}
		}

		_ = cmd.Process.Signal(syscall.SIGTERM)
		lines.Drain()
		logs.Drain()
		assert.NoError(t, cmd.Wait())
	}

	var who, dir, at, name, fence, owner string
	_, err := fmt.Sscanf(f.outputLines()[0], "%s in %s for %s %s %s %s", &who, &dir, &at, &name, &fence, &owner)
	require.NoError(t, err)
	_, err = time.Parse(time.RFC3339Nano, at)
	assert.NoError(t, err)
	assert.Equal(t, who, "ann")
	assert.Equal(t, dir, "/")
	assert.Equal(t, name, "schedule:{nightly/report}")
	assert.Equal(t, len(fence), 16, "a fencing token has as many digits as a Unix time in microseconds", fence)
	assert.NotEqual(t, owner, "")
	f.schedule("history report").Assert(t, cli.ExitOK, "exit code 3\n", "")
	f.schedule("history report").Assert(t, cli.ExitOK, "    no end\n", "")

	process := f.startAndWait()
	process.WaitForLog("this host can't run a job and leaves it to others\" schedule=nightly job=none ")
	f.waitForStatus("the status shows the missing program", func(s *status) bool { return s.State == monitor.StateUnable })
	f.schedule("trigger none", "--wait").Assert(t, cli.ExitFailed, "", "no host in schedule nightly can run none: ")

	f.schedule("trigger slow", "--wait").Assert(t, cli.ExitFailed, "", ": timeout: exceeded its timeout of 300ms")

	f.schedule("trigger behind", "--wait").Assert(t, cli.ExitOK, "behind succeeded ", "")
	killedNote := "    done, but the command left processes in the background, which were killed: sleep\n"
	f.schedule("history behind").Assert(t, cli.ExitOK, killedNote, "")
	killedState := "PROCESSES KILLED: behind left processes in the background, which were killed when its last run ended on "
	f.schedule("ls").Assert(t, cli.ExitOK, killedState, "")

	timedOut := "endless did not finish within 10ms, and the run has not been canceled"
	f.schedule("trigger endless", "--wait", "--timeout", "10ms").Assert(t, cli.ExitTimeout, "", timedOut)
	process.SignalAndWait(syscall.SIGTERM)

	r := f.schedule("history slow", "--json")
	var runs []schedule.Run
	err = json.Unmarshal([]byte(r.Stdout), &runs)
	require.NoError(t, err, r.Stdout)
	require.NotEqual(t, len(runs), 0, r.Stdout)
	assert.True(t, runs[0].Triggered, r.Stdout)
	assert.NotEqual(t, runs[0].Fence, 0, r.Stdout)
}

// The leader's command gets time to exit. The standby then takes over immediately, and repeats the run.
func TestStandbyTakesOverWhenLeaderShutsDown(t *testing.T) {
	t.Parallel()
	const script = "trap 'sleep 0.2; echo told $PPID >> OUT; exit 1' TERM; echo began $PPID >> OUT; " + forever
	f := newFleet(t, `  - {name: led, every: 1s, leader: true, shell: "`+script+`"}`+"\n")
	leader := f.startAndWait()
	f.waitForOutput(fmt.Sprint("began ", leader.Cmd.Process.Pid))
	standby := f.startAndWait()

	leader.Stop()

	f.waitForOutput(fmt.Sprintf("told %d\nbegan %d", leader.Cmd.Process.Pid, standby.Cmd.Process.Pid))
	f.schedule("history led").Assert(t, cli.ExitOK, "  stopped  ", "")
}

func TestFinishKeepsCommandAndLockDuringShutdown(t *testing.T) {
	t.Parallel()
	const script = "echo began >> OUT; while [ ! -e OUT.go ]; do sleep 0.1; done; echo done >> OUT"
	f := newFleet(t, `  - {name: led, every: 24h, leader: true, shell: "`+script+`"}`+"\n")
	leader := clitest.Start(t, nil, f.args("run", "--finish", "1h")...)
	f.waitForScheduler(leader)
	f.schedule("trigger led").Assert(t, cli.ExitOK, "", "")
	f.waitForOutput("began")
	f.startAndWait()

	leader.SendSignal(syscall.SIGTERM)
	who := f.status().Jobs[0].Holder.Who
	left := int64(math.MaxInt64)
	redistest.WaitFor(t, "the lock is renewed", func() bool {
		before := left
		left = f.server.Do(t, "PTTL", "lockkeeper:schedule:{nightly/led}").(int64)
		return left > before
	})

	job := f.status().Jobs[0]
	require.NotEqual(t, job.Running, nil)
	assert.Equal(t, job.Holder.Who, who)
	f.schedule("history led").Assert(t, cli.ExitOK, "  not yet  "+who+"  ", "")
	f.schedule("history led", "--json").Assert(t, cli.ExitOK, "[]\n", "")

	f.touch(".go")
	f.waitForOutput("began\ndone")
	<-leader.Exited
	leader.AssertLogged(t, "outcome=ok")
}

func TestMustTerminateOnTimeoutOrLossDespiteFinish(t *testing.T) {
	t.Parallel()
	closedIf := func(isClosed bool) chan struct{} {
		c := make(chan struct{})
		if isClosed {
			close(c)
		}
		return c
	}
	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	timedOut, cancel := context.WithTimeout(t.Context(), time.Nanosecond)
	defer cancel()
	<-timedOut.Done()

	for name, tt := range map[string]struct {
		ctx                    context.Context
		stopping, lost, exited bool
		finish                 time.Duration
		want                   bool
	}{
		"lock lost":              {ctx: canceled, lost: true, finish: time.Hour, want: true},
		"shutdown":               {ctx: canceled, stopping: true, want: true},
		"shutdown and lock lost": {ctx: canceled, stopping: true, lost: true, finish: time.Hour, want: true},
		"shutdown and timeout":   {ctx: timedOut, stopping: true, finish: time.Hour, want: true},
		"shutdown and exit":      {ctx: canceled, stopping: true, exited: true, finish: time.Hour, want: false},
		"exit":                   {ctx: t.Context(), exited: true, want: false},
	} {
		t.Run(name, func(t *testing.T) {
			runner := &jobRunner{stopping: closedIf(tt.stopping), finish: tt.finish}
			commandCtx := t.Context()
			if tt.exited {
				commandCtx = canceled
			}

			assert.Equal(t, runner.mustTerminate(tt.ctx, commandCtx, closedIf(tt.lost), nil), tt.want)
		})
	}
}

func TestSchedulePauseAndResume(t *testing.T) {
	t.Parallel()
	f := newFleet(t, quietJob)

	noScheduler := "no scheduler is running nightly, so quiet can't run; start one: lockkeeper schedule run -f " + f.file
	f.schedule("trigger quiet").Assert(t, cli.ExitFailed, "", noScheduler)
	f.schedule("ls").Assert(t, cli.ExitOK, "NO PROCESS: no scheduler is running nightly", "")
	f.schedule("history quiet").Assert(t, cli.ExitOK, "quiet has not run yet\n", "")

	f.startAndWait()
	resume := "lockkeeper schedule resume quiet -f " + f.file + " --redis " + f.server.URL()
	r := f.schedule("pause quiet", "--reason", "a\nmigration", "--by", "ann")
	r.Assert(t, cli.ExitOK, "quiet is paused until you run "+resume+"\n", "")
	f.schedule("ls").Assert(t, cli.ExitOK, "JOB PAUSED: quiet was paused by ann ", "")
	previous := " (previously paused by ann: a migration) until "
	f.schedule("pause quiet", "--reason", "other").Assert(t, cli.ExitOK, previous, "")
	f.schedule("trigger quiet", "--wait").Assert(t, cli.ExitOK, "quiet succeeded on ", "")

	f.schedule("resume quiet").Assert(t, cli.ExitOK, "quiet resumed\n", "")
	f.schedule("resume quiet").Assert(t, cli.ExitOK, "quiet was not paused\n", "")
}

func TestLsReportsConfigMismatchAndClockSkew(t *testing.T) {
	t.Parallel()
	f := newFleet(t, quietJob)
	f.startAndWait(clitest.ClockAhead + "=5m")
	other := *f
	other.file = f.writeConfig(strings.ReplaceAll(quietJob, "true", "false"))
	other.startAndWait().WaitForLog("other schedulers have different jobs or settings")

	r := f.schedule("ls")
	r.Assert(t, cli.ExitOK, "CONFIGURATION DIFFERS: the jobs of ", "")
	r.Assert(t, cli.ExitOK, "also CLOCK IS WRONG: the clock on ", "")
	r.Assert(t, cli.ExitOK, "s ahead", "")
	r.Assert(t, cli.ExitOK, "jobs differ\n", "")
}

func TestTriggerWaitDoesNotReadWholeHistory(t *testing.T) {
	t.Parallel()
	f := newFleet(t, quietJob)
	f.startAndWait()
	const fill = "for i = 1, 2000 do redis.call('RPUSH', KEYS[1], ARGV[1]) end"
	record := "7 tick 1000 5 6 failed host/1\n" + strings.Repeat("x", 1000)
	f.server.Do(t, "EVAL", fill, "1", "lockkeeper:schedule:{nightly/quiet}:runs", record)
	f.file = f.writeConfig(quietJob + "history: 2000\n")
	f.server.Do(t, "CONFIG", "RESETSTAT")

	f.schedule("trigger", "quiet", "--wait").Assert(t, cli.ExitOK, "quiet succeeded", "")

	stats := fmt.Sprint(f.server.Do(t, "INFO", "stats"))
	sent := regexp.MustCompile(`total_net_output_bytes:(\d+)`).FindStringSubmatch(stats)
	require.Len(t, sent, 2)
	bytesSent, err := strconv.Atoi(sent[1])
	require.NoError(t, err)
	assert.Less(t, bytesSent, 1_000_000, "the whole history is 2 MB")
}

func TestLsReportsTimeZoneMismatchBeforeJobRuns(t *testing.T) {
	t.Parallel()
	f := newFleet(t, quietJob+"  - {name: report, cron: \"30 2 * * *\", timezone: Europe/Berlin, run: [\"true\"]}\n")
	f.startAndWait()
	// RFC 8536: no transitions, and one local time type, X, five hours ahead of UTC.
	data := "TZif" + strings.Repeat("\x00", 35) + "\x01\x00\x00\x00\x02" + "\x00\x00\x46\x50\x00\x00" + "X\x00"
	zones := t.TempDir()
	require.NoError(t, os.Mkdir(filepath.Join(zones, "Europe"), 0o755))
	overwrite(t, filepath.Join(zones, "Europe", "Berlin"), data)

	f.startAndWait("ZONEINFO=" + zones).WaitForLog("their time zone databases differ")

	f.schedule("ls").Assert(t, cli.ExitOK, "TIME ZONES DIFFER: hosts disagree on when report is due: at ", "")
	s := f.status()
	require.NotEqual(t, s.Jobs[1].Instants, nil)
	require.Len(t, *s.Jobs[1].Instants, 2)
	assert.Equal(t, s.Jobs[0].Instants, nil)
}

// This happens after Ctrl-S on the scheduler's terminal, for example.
func TestBlockedOutputDelaysNeitherJobsNorShutdown(t *testing.T) {
	testcost.Long(t, "the shutdown with blocked output")
	t.Parallel()
	f := newFleet(t, `  - {name: loud, every: 500ms, shell: "seq 1 30000; seq 1 30000 >&2; echo loud >> OUT"}
  - {name: led, every: 500ms, leader: true, shell: "echo led >> OUT; echo message"}
`)
	reader, writer, err := os.Pipe()
	require.NoError(t, err)
	defer reader.Close()
	cmd := clitest.Command(t, nil, f.args("run")...)
	cmd.Stdout, cmd.Stderr = writer, writer
	process := clitest.StartCommand(t, cmd)
	_ = writer.Close()

	redistest.WaitFor(t, "both jobs keep running", func() bool {
		ran := strings.Join(f.outputLines(), "\n")
		return strings.Count(ran, "loud") > 2 && strings.Count(ran, "led") > 4
	})
	process.Stop()
}

// A host that lacks a job's program leaves the job to others until the program is back, even if it was the leader.
func TestScheduleLeavesJobToOthers(t *testing.T) {
	t.Parallel()
	f := newFleet(t, `  - {name: led, every: 300ms, leader: true, run: [backup]}
  - {name: guarded, every: 300ms, run: [backup]}
`)
	script := func(name string) string {
		path := filepath.Join(t.TempDir(), "backup")
		err := os.WriteFile(path, []byte("#!/bin/sh\necho "+name+" $LOCKKEEPER_NAME >> "+f.out+"\n"), 0o700)
		require.NoError(t, err)
		return path
	}
	first, second := script("first"), script("second")
	path := func(program string) string { return "PATH=" + filepath.Dir(program) + ":" + os.Getenv("PATH") }

	a := f.startAndWait(path(first))
	f.waitForOutput("first schedule:{nightly/led}")
	b := f.startAndWait(path(second))

	require.NoError(t, os.Remove(first))
	f.waitForOutput("second schedule:{nightly/led}")
	a.WaitForLog("leaves it to others\" schedule=nightly job=led ")
	f.waitForStatus("the status shows the missing program", func(s *status) bool {
		return len(s.Processes) == 2 && len(s.Processes[0].CannotRun)+len(s.Processes[1].CannotRun) == 2
	})
	f.schedule("ls").Assert(t, cli.ExitOK, "JOB CAN'T RUN: led: ", "")
	f.schedule("ls").Assert(t, cli.ExitOK, "can't run guarded, led\n", "")

	before := len(f.outputLines())
	redistest.WaitFor(t, "the second host keeps running the jobs", func() bool { return len(f.outputLines()) > before+6 })
	assert.NotContains(t, strings.Join(f.outputLines()[before:], "\n"), "first")

	require.NoError(t, os.WriteFile(first, []byte("#!/bin/sh\necho again >> "+f.out+"\n"), 0o700))
	a.WaitForLog("this host can now run a job")
	b.SignalAndWait(syscall.SIGTERM)
	f.waitForOutput("again")
}

// A task that setsid has started can print after its run has ended.
func TestScheduleKeepsADetachedTask(t *testing.T) {
	skipWithoutSetsid(t)
	t.Parallel()
	const task = "echo begun >> OUT; while [ -e OUT -a ! -e OUT.go ]; do sleep 0.2; done; echo halfway; echo done >> OUT"
	f := newFleet(t, `  - name: export
    every: 100000h
    shell: setsid sh -c '`+task+`' & until [ -s OUT ]; do sleep 0.1; done
  - {name: go, every: 100000h, shell: touch OUT.go}
`)
	f.startAndWait()

	f.schedule("trigger", "export", "--wait").Assert(t, cli.ExitOK, "", "")
	f.schedule("trigger", "go").Assert(t, cli.ExitOK, "", "")

	f.waitForOutput("done")
}

func TestFinishDoesNotWaitForADaemon(t *testing.T) {
	testcost.Long(t, "the run waits for the daemon's output")
	skipWithoutSetsid(t)
	t.Parallel()
	f := newFleet(t, `  - name: tunnel
    every: 100000h
    shell: setsid sh -c 'echo begun >> OUT; while [ -e OUT ]; do sleep 0.2; done' & until [ -s OUT ]; do sleep 0.1; done
`)
	process := f.startAndWait("LOCKKEEPER_SCHEDULE_RUN_FINISH=1h")

	f.schedule("trigger", "tunnel", "--wait").Assert(t, cli.ExitOK, "", "")
	process.Stop()
}

// The daemon holds the output pipes, which keeps the run open for a few seconds after its command has exited.
func TestShutdownDoesNotFailACommandThatHasExited(t *testing.T) {
	testcost.Long(t, "the run waits for the daemon's output")
	skipWithoutSetsid(t)
	t.Parallel()
	f := newFleet(t, `  - name: tunnel
    every: 100000h
    shell: |
      set -e
      setsid sh -c '
        echo begun >> OUT
        while kill -0 $0; do sleep 0.1; done
        sleep 1
        echo exited >> OUT
        while [ -e OUT ]; do sleep 0.2; done' $$ &
      until [ -s OUT ]; do sleep 0.1; done
`)
	process := f.startAndWait()
	f.schedule("trigger", "tunnel").Assert(t, cli.ExitOK, "", "")
	f.waitForOutput("exited")

	process.Stop()

	f.schedule("history", "tunnel").Assert(t, cli.ExitOK, " ok ", "")
}
