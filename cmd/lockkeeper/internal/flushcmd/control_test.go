package flushcmd

import (
	"fmt"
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
)

func TestUsageErrorsPrintOneLineAndChangeNothing(t *testing.T) {
	t.Parallel()
	env := clitest.NewFlushEnv(t, "")

	for _, tt := range []struct {
		verb string
		args []string
		want string
	}{
		{verb: "pause", want: "a pause needs a reason, which is shown in the status: add --reason TEXT"},
		{verb: "pause", args: []string{"--reason", "  "}, want: "a pause needs a reason"},
		{verb: "pause", args: []string{"--reason", "x", "--table", "players"},
			want: `has no mapping for table "players"; available mappings: player, tag`},
		{verb: "resume", args: []string{"--table", "Player"},
			want: `has no mapping for table "Player"; available mappings: player, tag`},
		{verb: "resync", args: []string{"--table", "x"}, want: `has no mapping for table "x"`},
		{verb: "verify", args: []string{"--table", "x"}, want: `has no mapping for table "x"`},
		{verb: "parked ls", args: []string{"--table", "x"}, want: `has no mapping for table "x"`},
		{verb: "drain", args: []string{"--timeout", "-1s"}, want: "must not be negative"},
		{verb: "drain", args: []string{"--timeout", "1"}, want: "expected a duration such as"},
		{verb: "step-down", args: []string{"--timeout", "0s"},
			want: "must be positive; to skip waiting, use --wait=false"},
		{verb: "verify", args: []string{"--full", "--sample", "3"}, want: "--full and --sample are mutually exclusive"},
		{verb: "verify", args: []string{"--sample", "0"}, want: "--sample 0: must be at least 1"},
		{verb: "verify", args: []string{"--deletes", "5%"}, want: "--deletes requires --repair"},
		{verb: "verify", args: []string{"--deletes", "5", "--repair"},
			want: `--deletes: "5" is not a percentage; include the percent sign, as in 5%`},
		{verb: "verify", args: []string{"--deletes", "5%", "--repair", "--sample", "3"},
			want: "--deletes requires --full"},
		{verb: "verify", args: []string{"--differences", "0"}, want: "must be at least 1"},
		{verb: "plan", args: []string{"--keys", "-1"}, want: "must not be negative"},
		{verb: "plan", args: []string{"--changes", "0"}, want: "must be at least 1"},
		{verb: "parked ls", args: []string{"--limit", "-1"}, want: "must not be negative"},
		{verb: "parked show", want: "missing key name"},
		{verb: "parked retry", want: "requires exactly one of NAME..., --all, --table"},
		{verb: "parked retry", args: []string{"--all", "player:1"}, want: "requires exactly one of"},
		{verb: "parked drop", args: []string{"--all", "--table", "player"}, want: "requires exactly one of"},
		{verb: "parked lst", want: `unknown command "lst" for lockkeeper flush parked; did you mean ls?`},
		{verb: "now", args: []string{"x"}, want: "lockkeeper flush now takes no arguments"},
	} {
		t.Run(fmt.Sprint(tt.verb, tt.args), func(t *testing.T) {
			result := clitest.Run(t, env.Args(tt.verb, tt.args...)...)

			result.Assert(t, cli.ExitUsage, "", tt.want)
			assert.Equal(t, result.Stdout, "")
			assertPrefix(t, result.Stderr, "lockkeeper: ")
			assert.Equal(t, strings.Count(result.Stderr, "\n"), 1, result.Stderr)
		})
	}

	assert.Equal(t, env.Redis.DBSize(t.Context()).Val(), 0, "a usage error must not write to Redis")
}

func TestCommandsNameUnreachableRedis(t *testing.T) {
	t.Parallel()
	env := clitest.NewFlushEnv(t, "").Migrate()
	env.Server.Kill()

	for _, verb := range []string{
		"status", "now", "resume", "drain", "step-down", "resync", "verify", "plan",
		"pause --reason x", "parked ls", "parked show k", "parked retry --all", "parked drop --all --yes",
	} {
		t.Run(verb, func(t *testing.T) {
			env.Flush(verb).
				Assert(t, cli.ExitUnavailable, "", "lockkeeper: no answer from Redis at "+env.Server.Addr()+": ")
		})
	}
}

func TestPauseDefersChangesUntilResume(t *testing.T) {
	t.Parallel()
	env := clitest.NewFlushEnv(t, "").Migrate()

	env.Flush("pause", "--reason", "a\nmigration", "--by", "ana").
		Assert(t, cli.ExitOK, "players is paused; changes stay in Redis until you run "+commandLine(env, "resume"), "")
	startActiveWorker(env) // start it after the pause, which wouldn't interrupt a pass in progress
	env.App.SetPoints(1, 1)

	status := readStatus(env)
	assert.Equal(t, status.State, monitor.StatePaused)
	require.Len(t, status.Pauses, 1)
	assert.Equal(t, status.Pauses[0].By, "ana")
	assert.Equal(t, status.Pauses[0].Reason, "a\nmigration")
	env.Flush("status").Assert(t, cli.ExitOK, "PAUSED by ana ", "")
	env.Flush("status").Assert(t, cli.ExitOK, ": a migration; 1 key pending, lag ", "")
	env.Flush("now").Assert(t, cli.ExitFailed, "", "players was paused by ana ")
	want := "cannot drain: players is paused by ana (a migration), and 1 key is pending; to resume, run "
	env.Flush("drain").Assert(t, cli.ExitFailed, "", want+commandLine(env, "resume"))

	env.Flush("pause", "--reason", "other").Assert(t, cli.ExitOK, " (previously paused by ana: a migration); ", "")
	assert.Contains(t, readStatus(env).Pauses[0].By, "@")

	want = "table tag of job players is paused; " +
		"changes stay in Redis until you run lockkeeper flush resume --table tag -f "
	env.Flush("pause", "--reason", "bad rows", "--table", "tag").Assert(t, cli.ExitOK, want, "")
	env.Flush("resume").Assert(t, cli.ExitOK, "players resumed; table tag of job players is still paused by ", "")
	awaitTotals(env.App, 1, 1)
	env.Flush("resume").Assert(t, cli.ExitOK, "players was not paused; table tag", "")

	writeMarked(env, "tags:1", "SADD", "a")
	awaitStatus(env, "the tag is deferred", func(s *jobStatus) bool {
		return len(s.Held) == 1 && s.Held[0].Table == "tag" && s.Held[0].Keys == 1
	})
	env.Flush("status").Assert(t, cli.ExitOK, "MAPPING PAUSED: table tag was paused by ", "")
	env.Flush("status").Assert(t, cli.ExitOK, "        1 for table tag, which is or was paused; oldest ", "")
	env.Flush("drain").Assert(t, cli.ExitFailed, "", "cannot drain: table tag is paused by ")

	env.Flush("resume", "--table", "tag").Assert(t, cli.ExitOK, "table tag of job players resumed\n", "")
	env.Flush("drain", "--timeout", "1m").Assert(t, cli.ExitOK, "players is drained: no pending changes\n", "")
	assertQuery(env, "SELECT member FROM tag", "a")
}

func TestNowFlushesBeforeInterval(t *testing.T) {
	t.Parallel()
	env := clitest.NewFlushEnv(t, "interval: 1h\n").Migrate()
	const noWorker = "players has no active worker; a new worker flushes immediately, so start one: "
	env.Flush("now").Assert(t, cli.ExitFailed, "", noWorker+commandLine(env, "run"))

	worker := startActiveWorker(env)
	awaitFirstPass(env)
	env.App.SetPoints(1, 7)
	env.Flush("now").Assert(t, cli.ExitOK, pidSuffix(worker)+" was asked to flush now; 1 key is pending\n", "")
	awaitTotals(env.App, 1, 7)

	env.App.SetPoints(1, 8)
	env.Flush("drain").Assert(t, cli.ExitOK, "players is drained: no pending changes\n", "")
	awaitTotals(env.App, 1, 8)
}

func TestStepDownHandsOffToStandby(t *testing.T) {
	t.Parallel()
	env := clitest.NewFlushEnv(t, "").Migrate()
	env.Flush("step-down").Assert(t, cli.ExitFailed, "", "players has no active worker to step down")

	awaitEpoch := func(epoch int64, processes int) {
		t.Helper()
		awaitStatus(env, fmt.Sprint("all workers are ready in epoch ", epoch), func(s *jobStatus) bool {
			w := s.Worker()
			return w != nil && w.Epoch == epoch && len(s.Processes) == processes && s.Processes[processes-1].Ready
		})
	}

	first := startActiveWorker(env)
	second := startWorker(env)
	awaitEpoch(1, 2)
	env.Flush("step-down").Assert(t, cli.ExitOK, pidSuffix(second)+" is active (epoch 2)\n", "")
	second.WaitForLog("term began")
	first.Stop() // after stepping down, it wouldn't compete for several seconds

	third := startWorker(env)
	awaitEpoch(2, 2)
	env.Flush("step-down", "--wait=false").Assert(t, cli.ExitOK, "was asked to step down (epoch 2)\n", "")
	third.WaitForLog("term began")
	second.Stop()

	awaitEpoch(3, 1)
	const noStandby = " has stepped down; no worker is active, and there is no other standby\n"
	env.Flush("step-down").Assert(t, cli.ExitOK, pidSuffix(third)+noStandby, "")
	third.Stop()

	require.NoError(t, env.Redis.Set(clitest.Context(t), lockKey, "foo", 0).Err())
	env.Flush("step-down").Assert(t, cli.ExitFailed, "", "it can't step down")
	env.Flush("status").Assert(t, cli.ExitOK,
		"HELD BY ANOTHER PROGRAM: the job's lock key was not set by Lockkeeper; it has no TTL", "")
	env.App.SetPoints(1, 1)
	env.Flush("drain").Assert(t, cli.ExitFailed, "", "another program holds the lock for players, and 1 key is pending")
}

func TestCommandsTimeOutIfWorkerIsFrozen(t *testing.T) {
	t.Parallel()
	env := clitest.NewFlushEnv(t, endlessTTL).Migrate()
	worker := startActiveWorker(env)
	worker.SendSignal(syscall.SIGSTOP)
	_, err := syscall.Wait4(worker.Cmd.Process.Pid, nil, syscall.WUNTRACED, nil) // returns once it has stopped
	require.NoError(t, err)

	env.App.SetPoints(1, 1)
	env.Flush("step-down", "--timeout", "300ms").Assert(t, cli.ExitTimeout, "",
		"did not step down within 300ms, but may still do so; see lockkeeper flush status")
	env.Flush("drain", "--timeout", "300ms").Assert(t, cli.ExitTimeout, "", "not drained within 300ms: ")

	worker.SendSignal(syscall.SIGCONT)
	env.Flush("drain", "--timeout", "1m").Assert(t, cli.ExitOK, "players is drained: no pending changes\n", "")
	worker.WaitForLog("epoch=2") // it has stepped down after all, and has no standby
}

func TestDrainWaitsOnlyIfWorkerCanBeActive(t *testing.T) {
	testcost.Long(t, "the tests that wait for a worker that never comes")
	t.Parallel()
	env := clitest.NewFlushEnv(t, endlessTTL).Migrate()
	env.Flush("drain").Assert(t, cli.ExitOK, "players is drained: no pending changes\n", "")
	env.App.SetPoints(1, 1)
	const noWorker = "cannot drain: no worker is active, and 1 key is pending; start one with "
	env.Flush("drain").Assert(t, cli.ExitFailed, "", noWorker+commandLine(env, "run"))

	worker := startActiveWorker(env)
	const players = 1200
	seedPlayers(env, players)
	env.Flush("resync").Assert(t, cli.ExitOK, "1200 keys in players: ", "")
	writeMarked(env, "player:x", "HSET", "points", "1")
	env.Flush("drain").Assert(t, cli.ExitOK,
		"players is drained: no pending changes; 1 key is parked: "+commandLine(env, "parked ls"), "")
	awaitTotals(env.App, players, players)

	// After a worker dies, drain waits one TTL for a successor.
	awaitFirstPass(env)
	worker.SignalAndWait(syscall.SIGKILL)
	expireLock(env)
	// Otherwise, the dead worker would count as a standby for a while.
	for id, report := range env.Redis.HGetAll(t.Context(), lockKey+":members").Val() {
		env.Server.Do(t, "HSET", lockKey+":members", id, strings.Replace(report, `"ready":true`, `"ready":false`, 1))
	}
	shortTTL := *env
	editConfig(&shortTTL, "ttl: 1h", "ttl: 1s")
	env.App.SetPoints(1, 2)
	start := time.Now()
	shortTTL.Flush("drain").Assert(t, cli.ExitFailed, "", "no worker is active, and 1 key is pending")
	assert.GreaterOrEqual(t, time.Since(start), time.Second)

	// It keeps waiting while a worker is active, even one that can't write.
	worker = startActiveWorker(env)
	awaitTotals(env.App, players, players+1)
	env.Exec("ALTER TABLE player RENAME TO elsewhere")
	env.App.SetPoints(1, 3)
	worker.WaitForLog("mapping paused")

	const control = lockKey + ":control"
	env.Redis.HDel(t.Context(), control, "now")
	drain := clitest.Start(t, nil, env.Args("drain")...)
	redistest.WaitFor(t, "drain waits", func() bool { return env.Redis.HExists(t.Context(), control, "now").Val() })
	assert.Equal(t, drain.SignalAndWait(syscall.SIGINT), cli.ExitFailed)
	assert.Contains(t, drain.Stderr(), "lockkeeper: interrupted: 1 key pending, lag ")

	env.Exec("ALTER TABLE elsewhere RENAME TO player")
	env.Flush("resume", "--table", "player").Assert(t, cli.ExitOK, "resumed", "")
	env.Flush("drain").Assert(t, cli.ExitOK, "is drained", "")
}

func TestConfigFromStdinDisablesPrompts(t *testing.T) {
	t.Parallel()
	env := clitest.NewFlushEnv(t, "").Migrate()
	startActiveWorker(env)
	writeMarked(env, "player:x", "HSET", "points", "1")
	env.Flush("drain").Assert(t, cli.ExitOK, "is drained", "")
	withInput := func(verb ...string) clitest.Result {
		args := slices.Concat([]string{"flush"}, verb, []string{"-f", "-", "--redis", env.Server.URL()})
		cmd := clitest.Command(t, nil, args...)
		cmd.Stdin = strings.NewReader(clitest.ReadFile(t, env.File))
		return clitest.RunCommand(t, cmd)
	}

	withInput("parked", "ls").Assert(t, cli.ExitOK, "player:x", "")
	const cantPrompt = "Drop 1 parked key from players? Their rows will not be updated. " +
		"Can't prompt without a terminal; to confirm, add --yes"
	withInput("parked", "drop", "--all").Assert(t, cli.ExitUsage, "", cantPrompt)
	withInput("parked", "drop", "--all", "--yes").Assert(t, cli.ExitOK, "1 key dropped\n", "")
}
