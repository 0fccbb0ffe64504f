package schedulecmd

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
)

// touch creates the file OUT+suffix, which a job is waiting for.
func (f *fleet) touch(suffix string) {
	f.t.Helper()
	require.NoError(f.t, os.WriteFile(f.out+suffix, nil, 0o600))
}

const forever = "while :; do sleep 0.1; done"

func TestStopEndsRunsAndCancelsRetries(t *testing.T) {
	t.Parallel()
	const polite = "trap 'echo told >> OUT; exit 0' TERM; echo polite >> OUT; " + forever
	f := newFleet(t, `  - {name: polite, every: 24h, retries: 3, retry_pause: 0s, grace: 1h, shell: "`+polite+`"}
  - {name: deaf, every: 24h, grace: 100ms, shell: "trap '' TERM; echo deaf >> OUT; `+forever+`"}
  - {name: fails, every: 24h, retries: 1, retry_pause: 1h, shell: "echo no disk; exit 3"}
  - {name: drains, every: 24h, shell: "echo drains >> OUT; `+forever+`"}
`)
	process := clitest.Start(t, nil, f.args("run", "--finish", "1h")...)
	f.waitForScheduler(process)

	f.schedule("stop polite").Assert(t, cli.ExitFailed, "", "polite is not running, so nothing was stopped")
	f.schedule("stop polite", "--run", "").Assert(t, cli.ExitUsage, "", "must be a run ID")

	for _, job := range []string{"polite", "deaf", "drains", "fails"} {
		f.schedule("trigger "+job).Assert(t, cli.ExitOK, "", "")
		if job != "fails" {
			f.waitForOutput(job)
		}
	}

	wrongRun := "run 5 of polite is not in progress, so nothing was stopped"
	f.schedule("stop polite", "--run", "5").Assert(t, cli.ExitFailed, "", wrongRun)
	r := f.scheduleWithoutFile("stop nightly/polite --by ann", "--reason", "it\nhangs")
	r.Assert(t, cli.ExitOK, "polite is stopped\n", "")
	stoppedByAnn := "    attempt 1 of 4: ann asked to stop it (it hangs): ended with exit code 0\n"
	f.schedule("history polite").Assert(t, cli.ExitOK, stoppedByAnn, "")
	f.schedule("ls", "--check").Assert(t, cli.ExitFailed, "ann asked to stop it (it hangs)", "")

	f.schedule("stop deaf").Assert(t, cli.ExitOK, "deaf is stopped\n", "")
	killed := " asked to stop it: killed with SIGKILL after its grace period of 100ms\n"
	f.schedule("history deaf").Assert(t, cli.ExitOK, killed, "")

	f.waitForStatus("a retry is planned", func(s *status) bool { return !s.Jobs[2].Retry.IsZero() })
	f.schedule("stop fails", "--by", "bob").Assert(t, cli.ExitOK, "the retry of fails on ", "")
	f.schedule("history fails").Assert(t, cli.ExitOK, "    bob asked to stop it before attempt 2 of 2\n", "")
	hint := "If the job has an on_failure command, stop does not affect it"
	f.schedule("stop fails").Assert(t, cli.ExitFailed, "", hint)
	f.schedule("logs deaf").Assert(t, cli.ExitOK, "", "because it printed nothing\n")
	f.schedule("logs fails").Assert(t, cli.ExitOK, "no disk\n", "failed: attempt 1 of 2: exit code 3")

	process.SendSignal(syscall.SIGTERM)
	f.waitForStatus("the process shuts down", func(s *status) bool { return len(s.Processes) == 0 })
	f.schedule("stop drains").Assert(t, cli.ExitOK, "drains is stopped\n", "")
	process.WaitForLog("msg=stopped")
	assert.SliceEqual(t, f.outputLines(), []string{"polite", "deaf", "drains", "told"})
}

// Without a confirmation from the scheduler, stop doesn't report success, and no command invents an end time.
func TestStopFailsIfSchedulerIsFrozen(t *testing.T) {
	t.Parallel()
	const script = "[ -e OUT.good ] && exit; echo begun >> OUT; " + forever
	f := newFleet(t, `  - {name: hangs, every: 24h, shell: "`+script+`"}`+"\nttl: 1h\n")
	frozen := f.startAndWait()
	f.schedule("trigger hangs").Assert(t, cli.ExitOK, "", "")
	f.waitForOutput("begun")
	frozen.SendSignal(syscall.SIGSTOP)
	defer frozen.SignalAndWait(syscall.SIGKILL)

	result := make(chan clitest.Result, 1)
	go func() { result <- f.schedule("stop hangs") }()
	f.waitForStatus("Redis has the request", func(s *status) bool { return s.Jobs[0].Stop != nil })
	f.server.Do(t, "DEL", "lockkeeper:schedule:{nightly/hangs}")

	(<-result).Assert(t, cli.ExitFailed, "", "without confirming the stop")
	f.schedule("stop hangs").Assert(t, cli.ExitFailed, "", "has not reported the end of the last run")
	f.schedule("ls").Assert(t, cli.ExitOK, "lost, started ", "")
	f.schedule("history hangs").Assert(t, cli.ExitOK, "  unknown  lost  ", "")

	f.touch(".good")
	f.startAndWait()
	f.schedule("trigger hangs", "--wait").Assert(t, cli.ExitOK, "", "")
	f.schedule("history hangs").Assert(t, cli.ExitOK, "  unknown  lost  ", "")
}

// A job with a pending retry passes the check only if it was healthy before. Otherwise, it has to succeed first.
func TestCheckFailsUntilASuccess(t *testing.T) {
	t.Parallel()
	f := newFleet(t, `  - {name: redo, every: 24h, retries: 1, retry_pause: 1h, shell: "test -e OUT.good"}`+"\n")
	f.startAndWait()
	failOnce := func() {
		f.schedule("trigger redo").Assert(t, cli.ExitOK, "", "")
		f.waitForStatus("a retry is planned", func(s *status) bool { return !s.Jobs[0].Retry.IsZero() })
	}

	failOnce()
	f.schedule("ls", "--check").Assert(t, cli.ExitOK, "OK: ", "")

	f.schedule("stop redo").Assert(t, cli.ExitOK, "", "")
	failOnce()
	f.schedule("ls", "--check").Assert(t, cli.ExitFailed, "attempt 1 of 2: exit code 1; next retry in ", "")

	f.touch(".good")
	f.schedule("trigger redo", "--wait").Assert(t, cli.ExitOK, "", "")
	f.schedule("ls", "--check").Assert(t, cli.ExitOK, "OK: ", "")
}

// Output arrives even without a trailing newline.
func TestLogsStreamOutputOfRunningJob(t *testing.T) {
	t.Parallel()
	t.Run("documented permissions", func(t *testing.T) {
		t.Parallel()
		extra := strings.Fields("+hgetall +hexists +hincrby +lpush +ltrim +lrange")
		testLogs(t, clitest.CreateUser(t, redistest.Start(t), append(clitest.MinimalPermissions(t), extra...)...))
	})
	t.Run("cluster", func(t *testing.T) {
		testcost.Long(t, "the tests on a cluster")
		t.Parallel()
		testLogs(t, clitest.ClusterURL(redistest.StartCluster(t, 2, 0)...))
	})
}

func testLogs(t *testing.T, url string) {
	f := &fleet{t: t, out: filepath.Join(t.TempDir(), "out")}
	file := f.writeConfig(`  - name: talks
    every: 24h
    retries: 1
    retry_pause: 0s
    shell: |
      set +e
      [ -e OUT.go ] && { echo again; exit; }
      printf '\033[2Jbegun' >&2; until [ -e OUT.go ]; do sleep 0.05; done; echo; exit 1
  - {name: floods, every: 24h, shell: "seq 30000; ` + forever + `"}
`)
	env := []string{"LOCKKEEPER_REDIS=" + url}
	do := func(args string) clitest.Result {
		return clitest.RunWithEnv(t, env, append([]string{"schedule"}, strings.Fields(args)...)...)
	}

	process := clitest.Start(t, env, "schedule", "run", "-f", file)
	redistest.WaitFor(t, "the schedule runs", func() bool {
		return strings.Contains(do("ls -f "+file).Stdout, "OK: 1 process runs") &&
			do("logs nightly/talks").Code == cli.ExitOK && do("logs nightly/floods").Code == cli.ExitOK
	})
	do("logs nightly/talks").Assert(t, cli.ExitOK, "", "talks has not run yet")

	do("trigger nightly/talks").Assert(t, cli.ExitOK, "", "")
	follower := clitest.Start(t, env, "schedule", "logs", "nightly/talks", "--follow")
	follower.WaitForLog("started at")
	redistest.WaitFor(t, "the output arrives", func() bool { return do("logs nightly/talks").Stdout == `\x1b[2Jbegun`+"\n" })

	f.touch(".go")
	follower.WaitForLog("the run ended after")
	follower.WaitForLog("ok: done in attempt 2 of 2")

	history := do("history nightly/talks").Stdout
	ids := regexp.MustCompile(`(?m)\d{16}$`).FindAllString(history, -1)
	require.Len(t, ids, 2, history)
	require.Equal(t, strings.Count(history, "  retry  "), 1, history)
	do("logs nightly/talks --follow").Assert(t, cli.ExitOK, "again\n", "run "+ids[0])
	do("logs nightly/talks --raw --run "+ids[1]).Assert(t, cli.ExitOK, "\x1b[2Jbegun\n", "")
	do("logs nightly/talks --run 5").Assert(t, cli.ExitFailed, "", "run 5 not found in the recent history of talks")

	do("trigger nightly/floods").Assert(t, cli.ExitOK, "", "")
	redistest.WaitFor(t, "the last line arrives", func() bool {
		return strings.HasSuffix(do("logs nightly/floods").Stdout, "\n30000\n")
	})
	do("stop nightly/floods").Assert(t, cli.ExitOK, "floods is stopped", "")
	r := do("logs nightly/floods")
	const maxStoredBytes = 64 << 10
	assert.Equal(t, len(r.Stdout), maxStoredBytes)
	assert.Contains(t, r.Stderr, " bytes omitted")

	process.Stop()
	do("forget nightly --yes").Assert(t, cli.ExitOK, "", "")
}

// With keep_output: false, no output is stored and earlier output is deleted, but on_failure still receives it.
func TestOutputStorageCanBeDisabled(t *testing.T) {
	t.Parallel()
	const onFailure = "[sh, -c, 'env | grep hunter2 >> OUT']"
	const job = `  - {name: leaks, every: 24h, shell: "echo hunter2; exit 1", on_failure: ` + onFailure + "}\n"
	const outputKey = "lockkeeper:schedule:{nightly}:state"
	f := newFleet(t, job)
	process := f.startAndWait()
	f.schedule("trigger leaks", "--wait").Assert(t, cli.ExitFailed, "", "hunter2")
	f.schedule("logs leaks").Assert(t, cli.ExitOK, "hunter2\n", "")
	process.Stop()

	byFlag := f.args("run", "--keep-output=false")
	byConfig := []string{"schedule", "run", "--redis", f.server.URL(), "-f", f.writeConfig(job + "keep_output: false\n")}
	for i, args := range [][]string{byFlag, byConfig} {
		process = clitest.Start(t, nil, args...)
		f.waitForScheduler(process)
		redistest.WaitFor(t, "the earlier output is deleted", func() bool { return !keyExists(t, f.server, outputKey) })
		f.schedule("trigger leaks", "--wait").Assert(t, cli.ExitFailed, "", "exit code 1")
		process.Stop()

		latest := fmt.Sprint(f.server.Do(t, "LINDEX", "lockkeeper:schedule:{nightly/leaks}:runs", "0"))
		assert.NotContains(t, latest, "hunter2", args)
		assert.False(t, keyExists(t, f.server, outputKey), "no output may be stored", args)
		got := f.outputLines()
		require.Len(t, got, i+2, args)
		assert.Equal(t, got[i+1], "LOCKKEEPER_OUTPUT=hunter2", args)
	}

	notStored := "No output is stored for this run because the job sets keep_output: false"
	f.schedule("logs leaks").Assert(t, cli.ExitOK, "", notStored)
}

// They also outlive their own run and the next one, and can keep printing.
func TestCrontabBackgroundTasksOutliveScheduler(t *testing.T) {
	t.Parallel()
	f := newFleet(t, quietJob)
	const task = "(until [ -e OUT.1 ]; do sleep 0.05; done; echo late; " +
		"until [ -e OUT.2 ]; do sleep 0.05; done; seq 100000 && echo finished >> OUT) &"
	crontab := clitest.WriteFile(t, "app", "CRON_TZ=UTC\n@yearly "+strings.ReplaceAll(task, "OUT", f.out)+"\n")
	t.Cleanup(func() { f.touch(".1"); f.touch(".2") })
	args := func(words ...string) []string {
		return append([]string{"schedule", "--crontab", crontab, "--redis", f.server.URL()}, words...)
	}
	job := regexp.MustCompile(`(?m)^(\S+): cron `).FindStringSubmatch(clitest.Run(t, args("check")...).Stdout)[1]
	process := clitest.Start(t, nil, args("run", "--log-format", "json")...)
	redistest.WaitFor(t, "the scheduler is registered", func() bool {
		return strings.Contains(clitest.Run(t, args("ls")...).Stdout, "OK: 1 process runs")
	})

	for range 2 {
		clitest.Run(t, args("trigger", job, "--wait")...).Assert(t, cli.ExitOK, "succeeded", "")
	}
	clitest.Run(t, args("ls")...).Assert(t, cli.ExitOK, "OK: 1 process runs", "")

	f.touch(".1")
	process.WaitForLog(`"msg":"late"`)

	process.Stop()
	f.touch(".2")
	f.waitForOutput("finished\nfinished")
}

// Either version stops the other's run, and the release doesn't list stored output as a lock.
func TestUpgradeStopAndLogs(t *testing.T) {
	clitest.Upgrade(t, func(t *testing.T, first, second clitest.Version) {
		f := newFleet(t, `  - {name: hangs, every: 24h, shell: "echo begun; echo begun >> OUT; `+forever+`"}`+"\n")
		process := first.Start(t, f.args("run")...)
		f.waitForScheduler(process)
		second.Program(t, f.args("trigger hangs")...).Assert(t, cli.ExitOK, "", "")
		f.waitForOutput("begun")

		f.schedule("stop hangs", "--by", "ann").Assert(t, cli.ExitOK, "hangs is stopped", "")
		f.schedule("logs hangs").Assert(t, cli.ExitOK, "begun\n", "")
		second.Program(t, f.args("history hangs")...).Assert(t, cli.ExitOK, "ann asked to stop it", "")

		release := first + second // the other one is ""
		r := release.Program(t, "ls", "--redis", f.server.URL())
		assert.Equal(t, r.Code, cli.ExitOK, r.Stderr)
		assert.NotContains(t, r.Stdout, "{nightly}")
	})
}
