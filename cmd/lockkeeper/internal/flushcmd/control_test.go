package flushcmd

import (
	"fmt"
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
)

func TestVerbUsage(t *testing.T) {
	t.Parallel()
	env := clitest.NewFlushEnv(t, "")
	for _, tt := range []struct {
		verb string
		args []string
		want string
	}{
		{"pause", nil, "a pause needs a reason, which is shown in the status: add --reason TEXT"},
		{"pause", []string{"--reason", "  "}, "a pause needs a reason"},
		{"pause", []string{"--reason", "x", "--table", "players"}, `has no mapping for table "players"; available mappings: player, tag`},
		{"resume", []string{"--table", "Player"}, `has no mapping for table "Player"; available mappings: player, tag`},
		{"resync", []string{"--table", "x"}, `has no mapping for table "x"`},
		{"verify", []string{"--table", "x"}, `has no mapping for table "x"`},
		{"parked ls", []string{"--table", "x"}, `has no mapping for table "x"`},
		{"drain", []string{"--timeout", "-1s"}, "must not be negative"},
		{"drain", []string{"--timeout", "1"}, "expected a duration such as"},
		{"step-down", []string{"--timeout", "0s"}, "must be positive; to skip waiting, use --wait=false"},
		{"verify", []string{"--full", "--sample", "3"}, "--full and --sample are mutually exclusive"},
		{"verify", []string{"--sample", "0"}, "--sample 0: must be at least 1"},
		{"verify", []string{"--deletes", "5%"}, "--deletes requires --repair"},
		{"verify", []string{"--deletes", "5", "--repair"}, `--deletes: "5" is not a percentage; include the percent sign, as in 5%`},
		{"verify", []string{"--deletes", "5%", "--repair", "--sample", "3"}, "--deletes requires --full"},
		{"verify", []string{"--differences", "0"}, "must be at least 1"},
		{"plan", []string{"--keys", "-1"}, "must not be negative"},
		{"plan", []string{"--changes", "0"}, "must be at least 1"},
		{"parked ls", []string{"--limit", "-1"}, "must not be negative"},
		{"parked show", nil, "missing key name"},
		{"parked retry", nil, "requires exactly one of NAME..., --all, --table"},
		{"parked retry", []string{"--all", "player:1"}, "requires exactly one of"},
		{"parked drop", []string{"--all", "--table", "player"}, "requires exactly one of"},
		{"parked lst", nil, `unknown command "lst" for lockkeeper flush parked; did you mean ls?`},
		{"now", []string{"x"}, "lockkeeper flush now takes no arguments"},
	} {
		r := env.Flush(tt.verb, tt.args...)
		r.Assert(t, cli.ExitUsage, "", tt.want)
		if r.Stdout != "" || !strings.HasPrefix(r.Stderr, "lockkeeper: ") || strings.Count(r.Stderr, "\n") != 1 {
			t.Errorf("%s %q: not one line on standard error: %q, %q", tt.verb, tt.args, r.Stdout, r.Stderr)
		}
	}
	if n := env.Redis.DBSize(clitest.Context(t)).Val(); n != 0 {
		t.Errorf("they have left %d keys", n)
	}
}

// TestVerbsWithoutRedis: each says where Redis is not.
func TestVerbsWithoutRedis(t *testing.T) {
	t.Parallel()
	env := clitest.NewFlushEnv(t, "").Migrate()
	env.Server.Kill()
	for _, verb := range []string{
		"status", "now", "resume", "drain", "step-down", "resync", "verify", "plan",
		"pause --reason x", "parked ls", "parked show k", "parked retry --all", "parked drop --all --yes",
	} {
		env.Flush(verb).Assert(t, cli.ExitUnavailable, "", "lockkeeper: no answer from Redis at "+env.Server.Addr()+": ")
	}
}

func TestPauseAndResume(t *testing.T) {
	t.Parallel()
	env := clitest.NewFlushEnv(t, "").Migrate()
	env.Flush("pause", "--reason", "a\nmigration", "--by", "ana").Assert(t, cli.ExitOK, "players is paused; changes stay in Redis until you run lockkeeper flush resume -f "+env.File+" --redis "+env.Server.URL()+"\n", "")
	works(env) // only now, since a pause does not end a pass that has begun
	env.App.SetPoints(1, 1)
	status := statusOf(env)
	assert.Equal(t, status.State, monitor.StatePaused)
	require.Len(t, status.Pauses, 1)
	assert.Equal(t, status.Pauses[0].By, "ana")
	assert.Equal(t, status.Pauses[0].Reason, "a\nmigration")
	env.Flush("status").Assert(t, cli.ExitOK, "PAUSED by ana ", "")
	env.Flush("status").Assert(t, cli.ExitOK, ": a migration; 1 key pending, lag ", "")
	env.Flush("now").Assert(t, cli.ExitFailed, "", "players was paused by ana ")
	env.Flush("drain").Assert(t, cli.ExitFailed, "", "cannot drain: players is paused by ana (a migration), and 1 key is pending; to resume, run lockkeeper flush resume -f "+env.File+" --redis "+env.Server.URL()+"\n")

	env.Flush("pause", "--reason", "other").Assert(t, cli.ExitOK, " (previously paused by ana: a migration); ", "")
	assert.Contains(t, statusOf(env).Pauses[0].By, "@")
	env.Flush("pause", "--reason", "bad rows", "--table", "tag").Assert(t, cli.ExitOK, "table tag of job players is paused; changes stay in Redis until you run lockkeeper flush resume --table tag -f ", "")
	env.Flush("resume").Assert(t, cli.ExitOK, "players resumed; table tag of job players is still paused by ", "")
	total(env.App, 1, 1)
	env.Flush("resume").Assert(t, cli.ExitOK, "players was not paused; table tag", "")

	do(env, "tags:1", "SADD", "a")
	until(env, "the tag is held", func(j *jobStatus) bool { return len(j.Held) == 1 && j.Held[0].Table == "tag" && j.Held[0].Keys == 1 })
	env.Flush("status").Assert(t, cli.ExitOK, "MAPPING PAUSED: table tag was paused by ", "")
	env.Flush("status").Assert(t, cli.ExitOK, "        1 for table tag, which is or was paused; oldest ", "")
	env.Flush("drain").Assert(t, cli.ExitFailed, "", "cannot drain: table tag is paused by ")
	env.Flush("resume", "--table", "tag").Assert(t, cli.ExitOK, "table tag of job players resumed\n", "")
	env.Flush("drain", "--timeout", "1m").Assert(t, cli.ExitOK, "players is drained: no pending changes\n", "")
	assert.Equal(t, rows(t, env.App.DB, "SELECT member FROM tag"), "a")
}

func TestNow(t *testing.T) {
	t.Parallel()
	env := clitest.NewFlushEnv(t, "interval: 1h\n").Migrate()
	env.Flush("now").Assert(t, cli.ExitFailed, "", "players has no active worker; a new worker flushes immediately, so start one: lockkeeper flush run -f "+env.File+" --redis "+env.Server.URL()+"\n")
	process := works(env)
	awaitFirstPass(env)
	env.App.SetPoints(1, 7)
	env.Flush("now").Assert(t, cli.ExitOK, fmt.Sprintf("/%d was asked to flush now; 1 key is pending\n", process.Cmd.Process.Pid), "")
	total(env.App, 1, 7)
	env.App.SetPoints(1, 8)
	env.Flush("drain").Assert(t, cli.ExitOK, "players is drained: no pending changes\n", "")
	total(env.App, 1, 8)
}

func TestStepDown(t *testing.T) {
	t.Parallel()
	env := clitest.NewFlushEnv(t, "").Migrate()
	env.Flush("step-down").Assert(t, cli.ExitFailed, "", "players has no active worker to step down")
	awaitEpoch := func(epoch int64, processes int) {
		t.Helper()
		until(env, fmt.Sprint("all are ready in the epoch ", epoch), func(j *jobStatus) bool {
			w := j.Worker()
			return w != nil && w.Epoch == epoch && len(j.Processes) == processes && j.Processes[processes-1].Ready
		})
	}
	a, b := works(env), runs(env)
	awaitEpoch(1, 2)
	env.Flush("step-down").Assert(t, cli.ExitOK, fmt.Sprintf("/%d is active (epoch 2)\n", b.Cmd.Process.Pid), "")
	b.WaitForLog("term began")
	a.Stop() // it would leave the job to others for some seconds
	c := runs(env)
	awaitEpoch(2, 2)
	env.Flush("step-down", "--wait=false").Assert(t, cli.ExitOK, "was asked to step down (epoch 2)\n", "")
	c.WaitForLog("term began")
	b.Stop()
	awaitEpoch(3, 1)
	env.Flush("step-down").Assert(t, cli.ExitOK, fmt.Sprintf("/%d has stepped down; no worker is active, and there is no other standby\n", c.Cmd.Process.Pid), "")
	c.Stop()

	require.NoError(t, env.Redis.Set(clitest.Context(t), lockKey, "foo", 0).Err())
	env.Flush("step-down").Assert(t, cli.ExitFailed, "", "it can't step down")
	env.Flush("status").Assert(t, cli.ExitOK, "HELD BY ANOTHER PROGRAM: the job's lock key was not set by Lockkeeper; it has no TTL", "")
	env.App.SetPoints(1, 1)
	env.Flush("drain").Assert(t, cli.ExitFailed, "", "another program holds the lock for players, and 1 key is pending")
}

// TestTimeouts: the active process is stopped, and does nothing in time.
func TestTimeouts(t *testing.T) {
	t.Parallel()
	env := clitest.NewFlushEnv(t, endlessTTL).Migrate()
	process := works(env)
	process.SendSignal(syscall.SIGSTOP)
	// until it has stopped
	_, err := syscall.Wait4(process.Cmd.Process.Pid, nil, syscall.WUNTRACED, nil)
	require.NoError(t, err)
	env.App.SetPoints(1, 1)
	env.Flush("step-down", "--timeout", "300ms").Assert(t, cli.ExitTimeout, "", "did not step down within 300ms, but may still do so; see lockkeeper flush status")
	env.Flush("drain", "--timeout", "300ms").Assert(t, cli.ExitTimeout, "", "not drained within 300ms: ")
	process.SendSignal(syscall.SIGCONT)
	env.Flush("drain", "--timeout", "1m").Assert(t, cli.ExitOK, "players is drained: no pending changes\n", "")
	process.WaitForLog("epoch=2") // it has stepped down after all, and has no standby
}

func TestDrain(t *testing.T) {
	t.Parallel()
	env := clitest.NewFlushEnv(t, endlessTTL).Migrate()
	env.Flush("drain").Assert(t, cli.ExitOK, "players is drained: no pending changes\n", "")
	env.App.SetPoints(1, 1)
	env.Flush("drain").Assert(t, cli.ExitFailed, "", "cannot drain: no worker is active, and 1 key is pending; start one with lockkeeper flush run -f "+env.File+" --redis "+env.Server.URL()+"\n")

	process := works(env)
	fill(env, 1200)
	env.Flush("resync").Assert(t, cli.ExitOK, "1200 keys in players: ", "")
	do(env, "player:x", "HSET", "points", "1")
	env.Flush("drain").Assert(t, cli.ExitOK, "players is drained: no pending changes; 1 key is parked: lockkeeper flush parked ls -f "+env.File+" --redis "+env.Server.URL()+"\n", "")
	total(env.App, 1200, 1200)

	// A process that has died is waited for as long as its TTL.
	awaitFirstPass(env)
	process.SignalAndWait(syscall.SIGKILL)
	expireLock(env)
	for id, report := range env.Redis.HGetAll(t.Context(), lockKey+":members").Val() { // or it would count as a standby for a while
		env.Server.Do(t, "HSET", lockKey+":members", id, strings.Replace(report, `"ready":true`, `"ready":false`, 1))
	}
	impatient := *env
	impatient.File = clitest.WriteFile(t, "short.yaml", strings.Replace(clitest.ReadFile(t, env.File), "ttl: 1h", "ttl: 1s", 1))
	env.App.SetPoints(1, 2)
	began := time.Now()
	impatient.Flush("drain").Assert(t, cli.ExitFailed, "", "no worker is active, and 1 key is pending")
	if d := time.Since(began); d < time.Second {
		t.Errorf("it gave up after %s; the TTL is 1 s", d)
	}

	// One that is active and can't work is no reason to give up.
	q := works(env)
	total(env.App, 1200, 1201)
	env.Exec("ALTER TABLE player RENAME TO elsewhere")
	env.App.SetPoints(1, 3)
	q.WaitForLog("mapping paused")
	const control = "lockkeeper:flush:{players}:control"
	env.Redis.HDel(clitest.Context(t), control, "now")
	d := clitest.Start(t, nil, env.Args("drain")...)
	redistest.WaitFor(t, "it waits", func() bool { return env.Redis.HExists(clitest.Context(t), control, "now").Val() })
	code := d.SignalAndWait(syscall.SIGINT)
	assert.Equal(t, code, cli.ExitFailed)
	assert.Contains(t, d.Stderr(), "lockkeeper: interrupted: 1 key pending, lag ")
	env.Exec("ALTER TABLE elsewhere RENAME TO player")
	env.Flush("resume", "--table", "player").Assert(t, cli.ExitOK, "resumed", "")
	env.Flush("drain").Assert(t, cli.ExitOK, "is drained", "")
}

// TestFileFromStandardInput: a verb that asks can't be answered then.
func TestFileFromStandardInput(t *testing.T) {
	t.Parallel()
	env := clitest.NewFlushEnv(t, "").Migrate()
	works(env)
	do(env, "player:x", "HSET", "points", "1")
	env.Flush("drain").Assert(t, cli.ExitOK, "is drained", "")
	withInput := func(verb ...string) clitest.Result {
		cmd := clitest.Command(t, nil, append(append([]string{"flush"}, verb...), "-f", "-", "--redis", env.Server.URL())...)
		cmd.Stdin = strings.NewReader(clitest.ReadFile(t, env.File))
		return clitest.RunCommand(t, cmd)
	}
	withInput("parked", "ls").Assert(t, cli.ExitOK, "player:x", "")
	withInput("parked", "drop", "--all").Assert(t, cli.ExitUsage, "", "Drop 1 parked key from players? Their rows will not be updated. Can't prompt without a terminal; to confirm, add --yes")
	withInput("parked", "drop", "--all", "--yes").Assert(t, cli.ExitOK, "1 key dropped\n", "")
}
