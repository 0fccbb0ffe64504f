package schedulecmd

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// slowJob ignores a stop, and ends once OUT.go exists. Its lock outlasts any outage.
const slowJob = `  - name: slow
    every: 24h
    grace: 1h
    shell: "trap '' TERM; echo first; until [ -e OUT.go ]; do sleep 0.05; done; echo last; echo ended >> OUT"
ttl: 1h
`

const waitsForRedis = "waiting for Redis: "

// waits are the three commands that wait for the run of slowJob.
type waits struct {
	trigger, logs, stop *clitest.Process
	printed             func() string // by logs
}

// startWaits triggers slowJob, and returns once all three commands are waiting for it.
func (f *fleet) startWaits(stopArgs ...string) waits {
	f.t.Helper()
	start := func(verb string, more ...string) (*clitest.Process, func() string) {
		stdout, err := os.Create(filepath.Join(f.t.TempDir(), "stdout"))
		require.NoError(f.t, err)
		defer func() { _ = stdout.Close() }() // the process has its own copy
		cmd := clitest.Command(f.t, nil, f.args(verb, more...)...)
		cmd.Stdout = stdout
		return clitest.StartCommand(f.t, cmd), func() string { return clitest.ReadFile(f.t, stdout.Name()) }
	}

	var w waits
	var stopOutput func() string
	f.startAndWait()
	w.trigger, _ = start("trigger slow --wait")
	f.waitForStatus("the job runs", func(s *status) bool { return s.Jobs[0].Running != nil })
	w.logs, w.printed = start("logs slow --follow")
	redistest.WaitFor(f.t, "the job ignores SIGTERM", func() bool { return w.printed() == "first\n" })
	w.stop, stopOutput = start("stop slow", stopArgs...)
	redistest.WaitFor(f.t, "stop waits", func() bool { return stopOutput() != "" })
	return w
}

func (w waits) all() []*clitest.Process { return []*clitest.Process{w.trigger, w.logs, w.stop} }

func (w waits) waitForOutageNotice() {
	for _, process := range w.all() {
		process.WaitForLog(waitsForRedis)
	}
}

func assertExit(t *testing.T, process *clitest.Process, code int, message string) {
	t.Helper()
	assert.Equal(t, process.WaitForExit(), code, process.Cmd.Args)
	process.AssertLogged(t, message)
}

// The run ends while Redis is down, and Redis then loads its data slowly.
func TestWaitsSurviveRedisRestart(t *testing.T) {
	t.Parallel()
	f := newFleet(t, slowJob)
	w := f.startWaits("--timeout", "0")
	f.server.Do(t, "EVAL", "for i = 1, 50 do redis.call('SET', i, redis.sha1hex(i):rep(50)) end", "0")
	f.server.Do(t, "CONFIG", "SET", "rdbcompression", "no")
	f.server.Do(t, "SAVE")

	f.server.Kill()
	w.waitForOutageNotice()
	f.touch(".go")
	f.waitForOutput("ended")

	slowLoad := []string{"--key-load-delay", "10000"}
	if !redistest.IsRedis6(t) { // it lacks this setting, so it is unresponsive instead of replying LOADING
		slowLoad = append(slowLoad, "--loading-process-events-interval-bytes", "1024")
	}
	f.server.Restart(slowLoad...)

	for _, process := range w.all() {
		assert.NotEqual(t, process.WaitForExit(), cli.ExitUnavailable, process.Cmd.Args)
		assert.Equal(t, strings.Count(process.Stderr(), waitsForRedis), 1, process.Cmd.Args)
	}
	assertExit(t, w.stop, cli.ExitOK, "")
	assertExit(t, w.logs, cli.ExitOK, "the run ended after")
	assert.Equal(t, w.printed(), "first\nlast\n")
}

func TestWaitsEndIfRedisHasLostTheRun(t *testing.T) {
	t.Parallel()
	f := newFleet(t, slowJob)
	w := f.startWaits("--timeout", "0")

	f.server.Kill()
	w.waitForOutageNotice()
	f.server.Restart()

	assertExit(t, w.trigger, cli.ExitFailed, "is gone from Redis")
	assertExit(t, w.logs, cli.ExitFailed, "is gone from Redis")
	assertExit(t, w.stop, cli.ExitFailed, "its result is not in the history")
}

func TestTriggerWaitEndsIfRequestIsLostBetweenPolls(t *testing.T) {
	t.Parallel()
	losses := map[string][]string{
		"all data":         {"FLUSHALL"},
		"only the request": {"HDEL", "lockkeeper:schedule:{nightly/slow}:state", "trigger"},
	}
	for name, command := range losses {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := newFleet(t, slowJob)
			f.startAndWait()
			defer f.touch(".go")
			f.schedule("trigger slow").Assert(t, cli.ExitOK, "triggered", "")
			f.waitForStatus("the job runs", func(s *status) bool { return s.Jobs[0].Running != nil })
			trigger := clitest.Start(t, nil, f.args("trigger slow --wait")...)
			f.waitForStatus("a second run is queued", func(s *status) bool { return s.Jobs[0].Request != nil })

			f.server.Do(t, command...)

			assertExit(t, trigger, cli.ExitFailed, "is gone from Redis")
		})
	}
}

func TestWaitsEndOnPermissionError(t *testing.T) {
	t.Parallel()
	f := newFleet(t, slowJob)
	w := f.startWaits("--timeout", "0")

	f.server.Do(t, "ACL", "SETUSER", "default", "-evalsha")

	for _, process := range w.all() {
		assertExit(t, process, cli.ExitUnavailable, "NOPERM")
	}
}

func TestWaitsEndOnSignal(t *testing.T) {
	t.Parallel()
	f := newFleet(t, slowJob)
	w := f.startWaits("--timeout", "0")
	f.server.Kill()
	w.waitForOutageNotice()

	for _, process := range w.all() {
		process.SendSignal(syscall.SIGINT)
	}

	assertExit(t, w.trigger, cli.ExitFailed, "interrupted")
	assertExit(t, w.logs, cli.ExitOK, "")
	assertExit(t, w.stop, cli.ExitFailed, "interrupted")

	for _, verb := range []string{"logs slow --follow", "logs slow --follow --run 5", "stop slow", "trigger slow --wait"} {
		f.schedule(verb).Assert(t, cli.ExitUnavailable, "", "no answer from Redis")
	}
}

func TestWaitTimesOutDuringOutage(t *testing.T) {
	t.Parallel()
	f := newFleet(t, slowJob)
	w := f.startWaits("--timeout", "3s")

	f.server.Kill()
	w.stop.WaitForExit()

	message := "did not finish within 3s" // on a loaded host, the timeout can precede the outage
	if strings.Contains(w.stop.Stderr(), waitsForRedis) {
		message = "timed out after 3s without learning whether the run of slow has ended"
	}
	assertExit(t, w.stop, cli.ExitTimeout, message)
}

func TestLogsFollowThroughAFailover(t *testing.T) {
	t.Parallel()
	sentinel := redistest.StartSentinel(t)
	f := &fleet{t: t, out: filepath.Join(t.TempDir(), "out")}
	file := f.writeConfig(slowJob)
	url := "redis-sentinel://" + strings.Join(sentinel.Addrs(), ",") + "/" + redistest.SentinelName
	env := []string{"LOCKKEEPER_REDIS=" + url}
	clitest.Start(t, env, "schedule", "run", "-f", file)
	redistest.WaitFor(t, "the job is triggered", func() bool {
		return clitest.RunWithEnv(t, env, "schedule", "trigger", "nightly/slow").Code == cli.ExitOK
	})

	var stdout strings.Builder
	cmd := clitest.Command(t, env, "schedule", "logs", "nightly/slow", "--follow")
	cmd.Stdout = &stdout
	logs := clitest.StartCommand(t, cmd)
	logs.WaitForLog("started at")
	redistest.WaitFor(t, "the output arrives", func() bool {
		return clitest.RunWithEnv(t, env, "schedule", "logs", "nightly/slow").Stdout == "first\n"
	})

	sentinel.WaitForStable()
	sentinel.Primary().Kill()
	logs.WaitForLog(waitsForRedis)
	f.touch(".go")

	assertExit(t, logs, cli.ExitOK, "the run ended after")
	assert.Equal(t, stdout.String(), "first\nlast\n")
}
