package schedulecmd

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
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

// A fleet is a Redis server, the file of a schedule, and a file into which its jobs write.
type fleet struct {
	t         *testing.T
	server    *redistest.Server
	file, out string
}

// newFleet makes a fleet with these jobs, in which OUT is the file to write to.
func newFleet(t *testing.T, jobs string) *fleet {
	t.Helper()
	f := &fleet{t: t, server: redistest.Start(t), out: filepath.Join(t.TempDir(), "out")}
	f.file = f.with(jobs)
	return f
}

// with writes another file of the same schedule.
func (f *fleet) with(jobs string) string {
	f.t.Helper()
	return clitest.WriteFile(f.t, "nightly.yaml", "schedule: nightly\ntimezone: UTC\njobs:\n"+strings.ReplaceAll(jobs, "OUT", f.out))
}

func (f *fleet) args(verb string, more ...string) []string {
	return append(append([]string{"schedule"}, strings.Fields(verb)...), append([]string{"-f", f.file, "--redis", f.server.URL()}, more...)...)
}

// schedule runs a verb to its end.
func (f *fleet) schedule(verb string, more ...string) clitest.Result {
	f.t.Helper()
	return clitest.Run(f.t, f.args(verb, more...)...)
}

// starts starts a process.
func (f *fleet) starts(env ...string) *clitest.Process {
	f.t.Helper()
	process := clitest.Start(f.t, env, f.args("run")...)
	process.WaitForLog("msg=started schedule=nightly")
	return process
}

// runs starts a process, and waits until others see it.
func (f *fleet) runs(env ...string) *clitest.Process {
	f.t.Helper()
	process := f.starts(env...)
	f.sees(process)
	return process
}

// sees waits until a process is there for others.
func (f *fleet) sees(process *clitest.Process) {
	f.t.Helper()
	f.until("the process is there", func(s *status) bool {
		return slices.ContainsFunc(s.Processes, func(other monitor.ScheduleProcess) bool {
			return strings.HasSuffix(other.Label, fmt.Sprint("/", process.Cmd.Process.Pid))
		})
	})
}

// status returns what schedule ls says.
func (f *fleet) status() *status {
	f.t.Helper()
	r := f.schedule("ls", "--json")
	r.Assert(f.t, cli.ExitOK, "", "")
	s := &status{}
	require.NoError(f.t, json.Unmarshal([]byte(r.Stdout), s))
	return s
}

// until waits for a status.
func (f *fleet) until(what string, cond func(*status) bool) {
	f.t.Helper()
	redistest.WaitFor(f.t, what, func() bool { return cond(f.status()) })
}

// written returns the lines that the jobs have written.
func (f *fleet) written() []string {
	f.t.Helper()
	data, err := os.ReadFile(f.out)
	if err != nil && !os.IsNotExist(err) {
		f.t.Fatal(err)
	}
	return strings.Split(strings.TrimSuffix(string(data), "\n"), "\n")
}

// writes waits until jobs have written a line that has a text.
func (f *fleet) writes(text string) {
	f.t.Helper()
	redistest.WaitFor(f.t, "a job writes "+text, func() bool { return strings.Contains(strings.Join(f.written(), "\n"), text) })
}

const quiet = "  - {name: quiet, every: 24h, run: [\"true\"]}\n"

func TestScheduleUsage(t *testing.T) {
	t.Parallel()
	f := newFleet(t, quiet)
	for _, tt := range []struct {
		args string
		want string
	}{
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
		{"ls quiet", "lockkeeper schedule ls takes no arguments"},
		{"lst", `unknown command "lst" for lockkeeper schedule; did you mean ls?`},
	} {
		r := f.schedule(tt.args)
		r.Assert(t, cli.ExitUsage, "", tt.want)
		if r.Stdout != "" || !strings.HasPrefix(r.Stderr, "lockkeeper: ") || strings.Count(r.Stderr, "\n") != 1 {
			t.Errorf("%s: not one line on standard error: %q, %q", tt.args, r.Stdout, r.Stderr)
		}
	}
	clitest.Run(t, "schedule", "run").Assert(t, cli.ExitUsage, "", "no schedule config file specified; use lockkeeper schedule run -f FILE")
	bad := clitest.WriteFile(t, "bad.yaml", "schedule: s\njobs:\n  - {name: a, evry: 1s, run: [x]}\n")
	for _, verb := range []string{"run", "check", "ls", "history a", "trigger a", "pause a --reason x", "resume a"} {
		r := clitest.Run(t, append(append([]string{"schedule"}, strings.Fields(verb)...), "-f", bad)...)
		r.Assert(t, cli.ExitUsage, "", "lockkeeper: 1 error; nothing was changed\n"+bad+":3:15: unknown key \"evry\"; did you mean \"every\"?\n")
	}
	if keys := f.server.Do(t, "DBSIZE"); keys != int64(0) {
		t.Errorf("they have left %v keys", keys)
	}
	clitest.Run(t, "__complete", "schedule", "trigger", "-f", f.file, "").Assert(t, cli.ExitOK, "quiet\n", "")
}

// Each verb reports an unreachable Redis; only schedule run waits for it.
func TestScheduleWithoutRedis(t *testing.T) {
	t.Parallel()
	f := newFleet(t, "  - {name: often, every: 100ms, shell: echo ran >> OUT}\n")
	f.server.Kill()
	for _, verb := range []string{"ls", "history often", "trigger often", "pause often --reason x", "resume often"} {
		f.schedule(verb).Assert(t, cli.ExitUnavailable, "", "lockkeeper: no answer from Redis at "+f.server.Addr()+": ")
	}
	process := f.starts()
	process.WaitForLog("waiting for it")
	f.server.Restart()
	f.writes("ran")
	log := process.Stderr()
	assert.Equal(t, strings.Count(log, "connection refused"), strings.Count(log, "waiting for it"), "more than one line for an outage", log)
	process.Stop()
	process.AssertLogged(t, "msg=stopped schedule=nightly")

	f.server.Do(t, "ACL", "SETUSER", "poor", "on", ">pw", "~*", "&*", "+@all", "-hgetall")
	poor := clitest.Run(t, "schedule", "run", "-f", f.file, "--redis", "redis://poor:pw@"+f.server.Addr())
	poor.Assert(t, cli.ExitUnavailable, "", "lockkeeper: the Redis server at "+f.server.Addr()+" rejected the request: ")
}

// When Redis is lost, a running command ends before another process can get its lock. Everything
// continues when Redis is back.
func TestScheduleLosesRedis(t *testing.T) {
	testcost.Long(t, "the tests that wait for a whole TTL")
	t.Parallel()
	f := newFleet(t, `  - {name: long, every: 24h, leader: true, shell: "trap 'echo told >> OUT; exit 9' TERM; echo began >> OUT; while :; do sleep 0.1; done"}
  - {name: deaf, every: 24h, grace: 10m, shell: "trap '' TERM; echo deaf >> OUT; while :; do sleep 0.1; done"}
ttl: 20s
`)
	process := f.runs()
	f.schedule("trigger deaf").Assert(t, cli.ExitOK, "", "")
	f.writes("deaf")
	f.schedule("trigger long").Assert(t, cli.ExitOK, "triggered long; see lockkeeper schedule ls -f "+f.file+" --redis "+f.server.URL()+"\n", "")
	f.writes("began")
	f.server.Kill()
	f.writes("told")
	process.WaitForLog("outcome=lost error=\"its lock was lost: killed with SIGKILL because it did not exit in time after SIGTERM: ") // long before its grace is over
	f.server.Restart()
	f.until("it leads again", func(s *status) bool { return s.Jobs[0].Holder != nil && len(s.Processes) == 1 })
	f.schedule("trigger long").Assert(t, cli.ExitOK, "", "")
	f.writes("began\ntold\nbegan")
}

// The environment of a command, its output, and its history.
func TestScheduleCommand(t *testing.T) {
	t.Parallel()
	f := newFleet(t, `  - name: report
    every: 24h
    dir: /
    env: {WHO: ann, LOCKKEEPER_NAME: nobody}
    shell: |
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
		f.sees(&clitest.Process{Cmd: cmd})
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
				if err := json.Unmarshal([]byte(logs.WaitForLine(want)), &record); err != nil || record["job"] != "report" {
					t.Errorf("%v, %v", record, err)
				}
			}
		}
		_ = cmd.Process.Signal(syscall.SIGTERM)
		lines.Drain()
		logs.Drain()
		assert.NoError(t, cmd.Wait())
	}
	var who, dir, at, name, fence, owner string
	_, err := fmt.Sscanf(f.written()[0], "%s in %s for %s %s %s %s", &who, &dir, &at, &name, &fence, &owner)
	require.NoError(t, err)
	if _, err := time.Parse(time.RFC3339Nano, at); err != nil || who != "ann" || dir != "/" || name != "schedule:{nightly/report}" || len(fence) != 16 || owner == "" {
		t.Errorf("%q, %v", f.written(), err)
	}
	f.schedule("history report").Assert(t, cli.ExitOK, "exit code 3\n", "")
	f.schedule("history report").Assert(t, cli.ExitOK, "    no end\n", "")

	process := f.runs()
	process.WaitForLog("this host can't run a job and leaves it to others\" schedule=nightly job=none ")
	f.until("all can see that", func(s *status) bool { return s.State == monitor.StateUnable })
	f.schedule("trigger none", "--wait").Assert(t, cli.ExitFailed, "", "no host in schedule nightly can run none: ")
	f.schedule("trigger slow", "--wait").Assert(t, cli.ExitFailed, "", ": timeout: exceeded its timeout of 300ms")
	f.schedule("trigger behind", "--wait").Assert(t, cli.ExitOK, "behind succeeded ", "")
	f.schedule("history behind").Assert(t, cli.ExitOK, "    done, but the command left processes in the background, which were killed: sleep\n", "")
	f.schedule("ls").Assert(t, cli.ExitOK, "PROCESSES KILLED: behind left processes in the background, which were killed when its last run ended on ", "")
	f.schedule("trigger endless", "--wait", "--timeout", "10ms").Assert(t, cli.ExitTimeout, "", "endless did not finish within 10ms, and the run has not been canceled")
	process.SignalAndWait(syscall.SIGTERM)
	r := f.schedule("history slow", "--json")
	var runs []schedule.Run
	err = json.Unmarshal([]byte(r.Stdout), &runs)
	require.NoError(t, err, r.Stdout)
	require.NotEqual(t, len(runs), 0, r.Stdout)
	assert.True(t, runs[0].Triggered, r.Stdout)
	assert.NotEqual(t, runs[0].Fence, 0, r.Stdout)
}

// Two processes: the leader is told to stop in the middle of a run, which is given time to end,
// and the other one takes over at once and runs the tick again.
func TestScheduleTakeover(t *testing.T) {
	t.Parallel()
	f := newFleet(t, `  - {name: led, every: 1s, leader: true, shell: "trap 'sleep 0.2; echo told $PPID >> OUT; exit 1' TERM; echo began $PPID >> OUT; while :; do sleep 0.1; done"}`+"\n")
	a := f.runs()
	f.writes(fmt.Sprint("began ", a.Cmd.Process.Pid))
	b := f.runs()
	a.Stop()
	f.writes(fmt.Sprintf("told %d\nbegan %d", a.Cmd.Process.Pid, b.Cmd.Process.Pid))
	f.schedule("history led").Assert(t, cli.ExitOK, "  stopped  ", "")
}

// With --finish a command goes on after the signal, and keeps its job.
func TestScheduleFinish(t *testing.T) {
	t.Parallel()
	f := newFleet(t, `  - {name: led, every: 24h, leader: true, shell: "echo began >> OUT; while [ ! -e OUT.go ]; do sleep 0.1; done; echo done >> OUT"}
`)
	a := clitest.Start(t, nil, f.args("run", "--finish", "1h")...)
	f.sees(a)
	f.schedule("trigger led").Assert(t, cli.ExitOK, "", "")
	f.writes("began")
	f.runs()
	a.SendSignal(syscall.SIGTERM)
	who := f.status().Jobs[0].Holder.Who
	left := int64(math.MaxInt64)
	redistest.WaitFor(t, "the lock is renewed", func() bool {
		before := left
		left = f.server.Do(t, "PTTL", "lockkeeper:schedule:{nightly/led}").(int64)
		return left > before
	})
	if s := f.status(); s.Jobs[0].Running == nil || s.Jobs[0].Holder.Who != who {
		t.Errorf("the run has lost its job: %+v", s.Jobs[0])
	}
	f.schedule("history led").Assert(t, cli.ExitOK, "  not yet  "+who+"  ", "")
	f.schedule("history led", "--json").Assert(t, cli.ExitOK, "[]\n", "")
	require.NoError(t, os.WriteFile(f.out+".go", nil, 0o600))
	f.writes("began\ndone")
	<-a.Exited
	a.AssertLogged(t, "outcome=ok")
}

// A command that may go on is told to end all the same when its time is over, or its lock lost.
func TestMustEnd(t *testing.T) {
	t.Parallel()
	closed, open := make(chan struct{}), make(chan struct{})
	close(closed)
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	late, cancel := context.WithTimeout(t.Context(), time.Nanosecond)
	defer cancel()
	<-late.Done()
	for _, tt := range []struct {
		name           string
		ctx, over      context.Context
		stopping, lost chan struct{}
		finish         time.Duration
		want           bool
	}{
		{"the lock is lost", ended, t.Context(), open, closed, time.Hour, true},
		{"it is to stop", ended, t.Context(), closed, open, 0, true},
		{"it is to stop, and the lock is lost", ended, t.Context(), closed, closed, time.Hour, true},
		{"it is to stop, and the timeout is over", late, t.Context(), closed, open, time.Hour, true},
		{"it is to stop, and the command has ended", ended, ended, closed, open, time.Hour, false},
		{"the command has ended", t.Context(), ended, open, open, 0, false},
	} {
		c := &jobRunner{stopping: tt.stopping, finish: tt.finish}
		assert.Equal(t, c.mustTerminate(tt.ctx, tt.over, tt.lost, nil), tt.want, tt.name)
	}
}

func TestSchedulePauseAndResume(t *testing.T) {
	t.Parallel()
	f := newFleet(t, quiet)
	f.schedule("trigger quiet").Assert(t, cli.ExitFailed, "", "no scheduler is running nightly, so quiet can't run; start one: lockkeeper schedule run -f "+f.file)
	f.schedule("ls").Assert(t, cli.ExitOK, "NO PROCESS: no scheduler is running nightly", "")
	f.schedule("history quiet").Assert(t, cli.ExitOK, "quiet has not run yet\n", "")
	f.runs()
	f.schedule("pause quiet", "--reason", "a\nmigration", "--by", "ann").Assert(t, cli.ExitOK, "quiet is paused until you run lockkeeper schedule resume quiet -f "+f.file+" --redis "+f.server.URL()+"\n", "")
	f.schedule("ls").Assert(t, cli.ExitOK, "JOB PAUSED: quiet was paused by ann ", "")
	f.schedule("pause quiet", "--reason", "other").Assert(t, cli.ExitOK, " (previously paused by ann: a migration) until ", "")
	f.schedule("trigger quiet", "--wait").Assert(t, cli.ExitOK, "quiet succeeded on ", "")
	f.schedule("resume quiet").Assert(t, cli.ExitOK, "quiet resumed\n", "")
	f.schedule("resume quiet").Assert(t, cli.ExitOK, "quiet was not paused\n", "")
}

// A process with another file, and one whose clock is wrong, are told.
func TestScheduleDiffers(t *testing.T) {
	t.Parallel()
	f := newFleet(t, quiet)
	f.runs(clitest.ClockAhead + "=5m")
	other := *f
	other.file = f.with(strings.ReplaceAll(quiet, "true", "false"))
	b := other.runs()
	b.WaitForLog("other schedulers have different jobs or settings")
	r := f.schedule("ls")
	r.Assert(t, cli.ExitOK, "CONFIGURATION DIFFERS: the jobs of ", "")
	r.Assert(t, cli.ExitOK, "also CLOCK IS WRONG: the clock on ", "")
	r.Assert(t, cli.ExitOK, "s ahead", "")
	r.Assert(t, cli.ExitOK, "jobs differ from the config file\n", "")
}

// TestTriggerReadsFewRuns: waiting for a run does not read the whole of a long history again and again.
func TestTriggerReadsFewRuns(t *testing.T) {
	t.Parallel()
	f := newFleet(t, quiet)
	f.runs()
	f.server.Do(t, "EVAL", "for i = 1, 2000 do redis.call('RPUSH', KEYS[1], ARGV[1]) end", "1", "lockkeeper:schedule:{nightly/quiet}:runs", "7 tick 1000 5 6 failed host/1\n"+strings.Repeat("x", 1000))
	f.file = clitest.WriteFile(t, "nightly.yaml", "history: 2000\nschedule: nightly\ntimezone: UTC\njobs:\n"+quiet)
	f.server.Do(t, "CONFIG", "RESETSTAT")
	f.schedule("trigger", "quiet", "--wait").Assert(t, cli.ExitOK, "quiet succeeded", "")
	stats := fmt.Sprint(f.server.Do(t, "INFO", "stats"))
	sent := regexp.MustCompile(`total_net_output_bytes:(\d+)`).FindStringSubmatch(stats)
	require.Len(t, sent, 2)
	assert.LessOrEqual(t, len(sent[1]), 6)
}

// TestScheduleZonesDiffer: a machine whose time zone database has another time for a job is told of,
// before any of them runs it.
func TestScheduleZonesDiffer(t *testing.T) {
	t.Parallel()
	f := newFleet(t, quiet+"  - {name: report, cron: \"30 2 * * *\", timezone: Europe/Berlin, run: [\"true\"]}\n")
	f.runs()
	// RFC 8536: no change of the clocks, and one type of time, X, five hours ahead of UTC.
	data := "TZif" + strings.Repeat("\x00", 35) + "\x01\x00\x00\x00\x02" + "\x00\x00\x46\x50\x00\x00" + "X\x00"
	zones := t.TempDir()
	err := errors.Join(os.Mkdir(filepath.Join(zones, "Europe"), 0o755), os.WriteFile(filepath.Join(zones, "Europe", "Berlin"), []byte(data), 0o644))
	require.NoError(t, err)
	f.runs("ZONEINFO=" + zones).WaitForLog("their time zone databases differ")
	f.schedule("ls").Assert(t, cli.ExitOK, "TIME ZONES DIFFER: hosts disagree on when report is due: at ", "")
	s := f.status()
	require.NotEqual(t, s.Jobs[1].Instants, nil)
	require.Len(t, *s.Jobs[1].Instants, 2)
	assert.Equal(t, s.Jobs[0].Instants, nil)
}

// If nobody reads the output of a process, as after Ctrl-S on its terminal, its jobs go on, and it ends
// when it is told to.
func TestScheduleWithoutReader(t *testing.T) {
	t.Parallel()
	f := newFleet(t, `  - {name: loud, every: 500ms, shell: "seq 1 30000; seq 1 30000 >&2; echo loud >> OUT"}
  - {name: led, every: 500ms, leader: true, shell: "echo led >> OUT; echo said"}
`)
	reader, writer, err := os.Pipe()
	require.NoError(t, err)
	defer reader.Close()
	cmd := clitest.Command(t, nil, f.args("run")...)
	cmd.Stdout, cmd.Stderr = writer, writer
	process := clitest.StartCommand(t, cmd)
	_ = writer.Close()
	redistest.WaitFor(t, "both jobs go on", func() bool {
		ran := strings.Join(f.written(), "\n")
		return strings.Count(ran, "loud") > 2 && strings.Count(ran, "led") > 4
	})
	process.Stop()
}

// A machine without the program of a job leaves the job to others, also one that leads it, until
// it has the program.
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
	a := f.runs(path(first))
	f.writes("first schedule:{nightly/led}")
	b := f.runs(path(second))
	require.NoError(t, os.Remove(first))
	f.writes("second schedule:{nightly/led}")
	a.WaitForLog("leaves it to others\" schedule=nightly job=led ")
	f.until("all can see that", func(s *status) bool {
		return len(s.Processes) == 2 && len(s.Processes[0].CannotRun)+len(s.Processes[1].CannotRun) == 2
	})
	f.schedule("ls").Assert(t, cli.ExitOK, "JOB CAN'T RUN: led: ", "")
	f.schedule("ls").Assert(t, cli.ExitOK, "can't run guarded, led\n", "")
	before := len(f.written())
	redistest.WaitFor(t, "the other one goes on", func() bool { return len(f.written()) > before+6 })
	assert.NotContains(t, strings.Join(f.written()[before:], "\n"), "first", "it still runs it")
	require.NoError(t, os.WriteFile(first, []byte("#!/bin/sh\necho again >> "+f.out+"\n"), 0o700))
	a.WaitForLog("this host can now run a job")
	b.SignalAndWait(syscall.SIGTERM)
	f.writes("again")
}

// A task that setsid has started can print after its run has ended.
func TestScheduleKeepsADetachedTask(t *testing.T) {
	if _, err := exec.LookPath("setsid"); err != nil {
		t.Skip("this system has no setsid")
	}
	t.Parallel()
	f := newFleet(t, `  - name: export
    every: 100000h
    shell: setsid sh -c 'echo begun >> OUT; while [ -e OUT -a ! -e OUT.go ]; do sleep 0.2; done; echo halfway; echo done >> OUT' & until [ -s OUT ]; do sleep 0.1; done
  - {name: go, every: 100000h, shell: touch OUT.go}
`)
	f.runs()
	f.schedule("trigger", "export", "--wait").Assert(t, 0, "", "")
	f.schedule("trigger", "go").Assert(t, 0, "", "")
	f.writes("done")
}

func TestFinishDoesNotWaitForADaemon(t *testing.T) {
	testcost.Long(t, "the run waits for the daemon's output")
	if _, err := exec.LookPath("setsid"); err != nil {
		t.Skip("this system has no setsid")
	}
	t.Parallel()
	f := newFleet(t, `  - name: tunnel
    every: 100000h
    shell: setsid sh -c 'echo begun >> OUT; while [ -e OUT ]; do sleep 0.2; done' & until [ -s OUT ]; do sleep 0.1; done
`)
	process := f.runs("LOCKKEEPER_SCHEDULE_RUN_FINISH=1h")
	f.schedule("trigger", "tunnel", "--wait").Assert(t, 0, "", "")
	process.Stop()
}

// The daemon holds the output pipes, which keeps the run open for a few seconds after its command has exited.
func TestShutdownDoesNotFailACommandThatHasExited(t *testing.T) {
	testcost.Long(t, "the run waits for the daemon's output")
	if _, err := exec.LookPath("setsid"); err != nil {
		t.Skip("this system has no setsid")
	}
	t.Parallel()
	f := newFleet(t, `  - name: tunnel
    every: 100000h
    shell: |
      setsid sh -c '
        echo begun >> OUT
        while kill -0 $0; do sleep 0.1; done
        sleep 1
        echo exited >> OUT
        while [ -e OUT ]; do sleep 0.2; done' $$ &
      until [ -s OUT ]; do sleep 0.1; done
`)
	process := f.runs()
	f.schedule("trigger", "tunnel").Assert(t, 0, "", "")
	f.writes("exited")
	process.Stop()
	f.schedule("history", "tunnel").Assert(t, 0, " ok ", "")
}
