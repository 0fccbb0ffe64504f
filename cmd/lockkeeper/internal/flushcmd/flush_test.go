package flushcmd

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// total waits until the rows have these sums.
func total(a *clitest.Application, rows, points int) {
	a.T.Helper()
	redistest.WaitFor(a.T, fmt.Sprintf("%d rows with %d points", rows, points), func() bool {
		var n, sum int
		err := a.DB.QueryRow("SELECT count(*), coalesce(sum(score), 0) FROM player").Scan(&n, &sum)
		return err == nil && n == rows && sum == points
	})
}

const lockKey = "lockkeeper:flush:{players}"

func lockIsFree(a *clitest.Application) bool {
	a.T.Helper()
	n, err := a.Redis.Exists(clitest.Context(a.T), lockKey).Result()
	require.NoError(a.T, err)
	return n == 0
}

func TestFlushRun(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	players, database := clitest.PlayersFile(t)
	app := clitest.NewApplication(t, clitest.Redis(t, server), "", database)
	for i, sig := range []syscall.Signal{syscall.SIGTERM, syscall.SIGINT, syscall.SIGHUP} {
		process := clitest.Start(t, nil, "flush", "run", "-f", players, "--redis", server.URL(), "--migrate")
		process.WaitForLog("term began")
		for id := range 100 {
			app.SetPoints(id, i+1)
		}
		total(app, 100, 100*(i+1))
		if lockIsFree(app) {
			t.Error("it works without the lock")
		}
		assert.Equal(t, process.SignalAndWait(sig), cli.ExitOK, sig)
		if !lockIsFree(app) {
			t.Errorf("%v: the lock is still held", sig)
		}
		for _, line := range []string{"started; stands by", "term ended", "stopped"} {
			assert.Contains(t, process.Stderr(), line)
		}
	}
}

// endlessTTL is the settings of a job whose lock expires only by expireLock.
const endlessTTL = "interval: 10ms\nttl: 1h\n"

// expireLock does what the end of the lock's TTL does.
func expireLock(env *clitest.FlushEnv) { env.Server.Do(env.T, "DEL", lockKey) }

// TestFlushKilled: the active process dies by SIGKILL; the other one takes over when
// its TTL has ended, and loses nothing.
func TestFlushKilled(t *testing.T) {
	t.Parallel()
	env := clitest.NewFlushEnv(t, endlessTTL).Migrate()
	a, b := works(env), runs(env)
	for id := range 50 {
		env.App.SetPoints(id, 1)
	}
	total(env.App, 50, 50)
	for id := range 50 {
		env.App.SetPoints(id, 2) // on its way, some of it
	}
	a.SignalAndWait(syscall.SIGKILL)
	for id := range 60 {
		env.App.SetPoints(id, 3)
	}
	if left := env.Redis.PTTL(t.Context(), lockKey).Val(); left <= lockkeeper.DefaultTTL || left > time.Hour {
		t.Errorf("the lock has %s left, and the file's TTL is an hour", left)
	}
	expireLock(env)
	total(env.App, 60, 180)
	b.WaitForLog("epoch=2")
	b.Stop()
}

// TestFlushHandover: after a clean stop, the next process does not wait for the TTL.
func TestFlushHandover(t *testing.T) {
	t.Parallel()
	env := clitest.NewFlushEnv(t, endlessTTL).Migrate()
	a, b := works(env), runs(env)
	redistest.WaitFor(t, "it is in line", func() bool { return env.Server.Do(t, "ZCARD", lockKey+":lk-line") == int64(1) })
	a.Stop()
	b.WaitForLog("term began")
}

func TestFlushRunWaitsForRedis(t *testing.T) {
	t.Parallel()
	env := clitest.NewFlushEnv(t, "interval: 50ms\nttl: 1500ms\n").Migrate() // at its end, it tries for a TTL to release its lock
	env.Server.Kill()
	process := runs(env)
	const outage = "Redis is not serving requests"
	process.WaitForLog(outage + "; waiting for it")
	env.Server.Restart()
	process.WaitForLog("Redis answers again")
	env.App.SetPoints(1, 1)
	total(env.App, 1, 1)
	told := strings.Count(process.Stderr(), outage)
	env.Server.Kill()
	redistest.WaitFor(t, "it says so again", func() bool { return strings.Count(process.Stderr(), outage) > told })
	process.Stop()
}

func TestFlushRunWithoutMigration(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	players, _ := clitest.PlayersFile(t)
	process := clitest.Start(t, nil, "flush", "run", "-f", players, "--redis", server.URL())
	remedy := "the table lockkeeper_fence is missing; run lockkeeper flush migrate -f " + players
	process.WaitForLog(remedy)
	redistest.WaitFor(t, "the status names the command once", func() bool {
		out := clitest.Run(t, "flush", "status", "-f", players, "--redis", server.URL()).Stdout
		return strings.Count(out, remedy) == 1 && strings.Contains(out, "see above")
	})
	clitest.Run(t, "flush", "migrate", "-f", players).Assert(t, cli.ExitOK, "is ready", "")
	process.WaitForLog("term began")
}

func TestFlushStatus(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	players, database := clitest.PlayersFile(t)
	app := clitest.NewApplication(t, clitest.Redis(t, server), "", database)
	status := func(args ...string) clitest.Result {
		t.Helper()
		r := clitest.Run(t, append([]string{"flush", "status", "-f", players, "--redis", server.URL()}, args...)...)
		r.Assert(t, cli.ExitOK, "", "")
		return r
	}
	run := "lockkeeper flush run -f " + players + " --redis " + server.URL()
	got, want := status().Stdout, "NO ACTIVE PROCESS: nothing pending; either this job has never run here (check --redis and --prefix) or Redis has lost its data; start a worker: "+run+"\n\noldest  nothing pending\njob     players\n"+
		"dirty   0 keys pending\nparked  0 keys can't be flushed\nepoch   none: no worker has been active yet\nactive  none\n"
	assert.Equal(t, got, want)
	printed := status("--json").Stdout
	printed = printed[:max(0, strings.Index(printed, `  "at": `))]
	want = `{
  "job": "players",
  "state": "NO ACTIVE PROCESS",
  "oldest_seconds": 0,
  "dirty": 0,
  "unaged": 0,
  "waiting": 0,
  "held": [],
  "parked": 0,
  "epoch": 0,
  "refused": 0,
  "active": null,
  "states": [
    {
      "name": "NO ACTIVE PROCESS",
      "text": "nothing pending; either this job has never run here (check --redis and --prefix) or Redis has lost its data",
      "do": "start a worker: ` + run + `"
    }
  ],
  "pauses": [],
  "processes": [],
`
	assert.Equal(t, printed, want)
	app.SetPoints(1, 1)
	status().Assert(t, cli.ExitOK, "NO ACTIVE PROCESS: 1 key pending, lag ", "")

	started := time.Now().Truncate(time.Second)
	process := clitest.Start(t, nil, "flush", "run", "-f", players, "--redis", server.URL(), "--migrate")
	process.WaitForLog("term began")
	total(app, 1, 1)
	require.NoError(t, app.Set(clitest.Context(t), "player:2", "points", "many"))
	process.WaitForLog("key parked")
	redistest.WaitFor(t, "the key is parked", func() bool { return strings.Contains(status().Stdout, "parked  1 key can't be flushed") })
	var s jobStatus
	require.NoError(t, json.Unmarshal([]byte(status("--json").Stdout), &s))
	require.Equal(t, s.Dirty, 0)
	require.Equal(t, s.Parked, 1)
	require.Equal(t, s.Epoch, 1)
	require.NotEqual(t, s.Active, nil)
	if l := s.Active; !strings.HasSuffix(l.Label, fmt.Sprintf("/%d", process.Cmd.Process.Pid)) || l.Fence == "" ||
		l.Since.Before(started) || l.LeaseSeconds <= 0 || l.LeaseSeconds > lockkeeper.DefaultTTL.Seconds() {
		t.Errorf("%+v", l)
	}
	status().Assert(t, cli.ExitOK, "active  "+s.Active.Label+", for ", "")
	process.SignalAndWait(syscall.SIGTERM)

	require.NoError(t, app.Redis.Set(clitest.Context(t), lockKey, "another program", 0).Err())
	status().Assert(t, cli.ExitOK, "active  a holder that is not Lockkeeper, without a TTL\n", "")
}

func TestForeignHolder(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	players, _ := clitest.PlayersFile(t)
	rdb := clitest.Redis(t, server)
	require.NoError(t, rdb.Set(clitest.Context(t), lockKey, "foo", 0).Err())
	process := clitest.Start(t, nil, "flush", "run", "-f", players, "--migrate", "--redis", server.URL())
	process.WaitForLog("held by another program")
	process.WaitForLog(lockKey)
	require.NoError(t, rdb.Del(clitest.Context(t), lockKey).Err())
	process.WaitForLog("term began")
	process.SignalAndWait(syscall.SIGTERM)
}

// TestPrefix: the prefix is that of every key, and can be nothing.
func TestPrefix(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		args, env []string
		library   string // how package flush takes it
		lock      string
	}{
		{nil, nil, "", "lockkeeper:flush:{players}"},
		{[]string{"--prefix", "app:"}, []string{"LOCKKEEPER_PREFIX=other:"}, "app:", "app:flush:{players}"},
		{nil, []string{"LOCKKEEPER_PREFIX=other:"}, "other:", "other:flush:{players}"},
		{[]string{"--prefix", ""}, nil, lockkeeper.NoPrefix, "flush:{players}"},
		{nil, []string{"LOCKKEEPER_PREFIX="}, lockkeeper.NoPrefix, "flush:{players}"},
	} {
		server := redistest.Start(t)
		players, database := clitest.PlayersFile(t)
		app := clitest.NewApplication(t, clitest.Redis(t, server), tt.library, database)
		args := append([]string{"flush", "run", "-f", players, "--migrate", "--redis", server.URL()}, tt.args...)
		process := clitest.Start(t, tt.env, args...)
		app.SetPoints(1, 1)
		total(app, 1, 1)
		if n := app.Redis.Exists(clitest.Context(t), tt.lock).Val(); n != 1 {
			t.Errorf("%q %q: there is no key %s among %q", tt.args, tt.env, tt.lock, app.Redis.Keys(clitest.Context(t), "*").Val())
		}
		args[1] = "status"
		args = append(args[:4], args[5:]...) // without --migrate
		clitest.RunWithEnv(t, tt.env, args...).Assert(t, cli.ExitOK, "epoch   1\n", "")
		process.SignalAndWait(syscall.SIGTERM)
	}
}

func TestLogFormat(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	players, _ := clitest.PlayersFile(t)
	process := clitest.Start(t, []string{"LOCKKEEPER_LOG_FORMAT=json"}, "flush", "run", "-f", players, "--migrate", "--redis", server.URL(), "--log-level", "debug")
	process.WaitForLog("term began")
	process.SignalAndWait(syscall.SIGTERM)
	for line := range strings.Lines(process.Stderr()) {
		if !json.Valid([]byte(line)) {
			t.Errorf("not JSON: %s", line)
		}
	}
	quiet := clitest.Start(t, []string{"LOCKKEEPER_LOG_LEVEL=error"}, "flush", "run", "-f", players, "--redis", server.URL())
	rdb := clitest.Redis(t, server)
	redistest.WaitFor(t, "it works", func() bool { return rdb.Exists(clitest.Context(t), lockKey).Val() == 1 })
	quiet.SignalAndWait(syscall.SIGTERM)
	assert.Equal(t, quiet.Stderr(), "")
}

// TestPasswords brings the password in every way there is, right and wrong, and wants
// it in no output.
func TestPasswords(t *testing.T) {
	t.Parallel()
	const secret = "s3cr3t-w0rd"
	server := redistest.Start(t, redistest.Args("--requirepass", secret,
		"--user", "worker", "on", ">"+secret+"-worker", "~*", "&*", "+@all"))
	players, _ := clitest.PlayersFile(t)
	right, wrong := clitest.WriteFile(t, "right", secret+"\n"), clitest.WriteFile(t, "wrong", secret+"-wrong\n")
	env := func(value string) []string { return []string{"LOCKKEEPER_REDIS_PASSWORD=" + value} }
	inURL := func(userinfo string) string { return "redis://" + userinfo + "@" + server.Addr() }
	for _, tt := range []struct {
		name string
		env  []string
		args []string
		code int
		want string
	}{
		{"none", nil, nil, cli.ExitUnavailable, "set LOCKKEEPER_REDIS_PASSWORD\n"},
		{"in the URL", nil, []string{"--redis", inURL(":" + secret)}, cli.ExitOK, ""},
		{"in the environment's URL", []string{"LOCKKEEPER_REDIS=" + inURL(":"+secret)}, nil, cli.ExitOK, ""},
		{"in the environment", env(secret), nil, cli.ExitOK, ""},
		{"in a file", nil, []string{"--redis-password-file", right}, cli.ExitOK, ""},
		{"a file wins over the URL", env("x"), []string{"--redis", inURL(":x"), "--redis-password-file", right}, cli.ExitOK, ""},
		{"the URL wins over the environment", env(secret + "-wrong"), []string{"--redis", inURL(":" + secret)}, cli.ExitOK, ""},
		{"of a user", env(secret + "-worker"), []string{"--redis", inURL("worker")}, cli.ExitOK, ""},
		{"wrong in the URL", nil, []string{"--redis", inURL(":" + secret + "-wrong")}, cli.ExitUnavailable, "WRONGPASS"},
		{"wrong in the environment", env(secret + "-wrong"), nil, cli.ExitUnavailable, "--redis-password-file overrides the URL, which overrides LOCKKEEPER_REDIS_PASSWORD"},
		{"wrong in a file", nil, []string{"--redis-password-file", wrong}, cli.ExitUnavailable, "WRONGPASS"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			environ := append([]string{"LOCKKEEPER_REDIS=" + server.URL()}, tt.env...)
			for _, args := range [][]string{
				{"flush", "status", "-f", players, "--log-level", "debug"},
				{"flush", "run", "-f", players, "--migrate", "--log-level", "debug"},
			} {
				args = append(args, tt.args...)
				var r clitest.Result
				if args[1] == "run" && tt.code == cli.ExitOK {
					process := clitest.Start(t, environ, args...)
					process.WaitForLog("term began")
					r = clitest.Result{Code: process.SignalAndWait(syscall.SIGTERM), Stderr: process.Stderr()}
				} else {
					r = clitest.RunWithEnv(t, environ, args...)
				}
				r.Assert(t, tt.code, "", tt.want)
				if strings.Contains(r.Stdout+r.Stderr, "s3cr3t") {
					t.Errorf("the password is told:\n%s%s", r.Stdout, r.Stderr)
				}
			}
		})
	}
}

func TestTLS(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t, redistest.TLS())
	players, _ := clitest.PlayersFile(t)
	found := server.Do(t, "CONFIG", "GET", "tls-ca-cert-file").([]any)
	trusting := []string{"SSL_CERT_FILE=" + found[1].(string), "LOCKKEEPER_REDIS=" + server.URL()}
	clitest.RunCommand(t, clitest.Command(t, trusting, "flush", "status", "-f", players)).Assert(t, cli.ExitOK, "active  none", "")
	clitest.Run(t, "flush", "status", "-f", players, "--redis", server.URL()).Assert(t, cli.ExitUnavailable, "", "certificate is not trusted")
	clitest.Run(t, "flush", "status", "-f", players, "--redis", "redis://"+server.Addr()).Assert(t, cli.ExitUnavailable, "", "no answer from Redis at "+server.Addr())
}

func TestSocketAndDatabaseNumber(t *testing.T) {
	t.Parallel()
	socket := filepath.Join(t.TempDir(), "r.sock")
	server := redistest.Start(t, redistest.Args("--unixsocket", socket))
	players, _ := clitest.PlayersFile(t)
	conn := clitest.Redis(t, server).Conn()
	defer func() { _ = conn.Close() }()
	require.NoError(t, conn.Select(clitest.Context(t), 3).Err())
	require.NoError(t, conn.Set(clitest.Context(t), "lockkeeper:flush:{players}:epoch", "77", 0).Err())
	for url, want := range map[string]string{
		"unix://" + socket:           "epoch   none",
		"unix://" + socket + "?db=3": "epoch   77",
		server.URL() + "/3":          "epoch   77",
	} {
		clitest.Run(t, "flush", "status", "-f", players, "--redis", url).Assert(t, cli.ExitOK, want, "")
	}
	server.Kill()
	clitest.Run(t, "flush", "status", "-f", players, "--redis", "unix://"+socket).Assert(t, cli.ExitUnavailable, "", "no answer from Redis at "+socket)
}

// TestNoRights: an ACL user without the right keys is told so, and run does not wait.
func TestNoRights(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t, redistest.Args("--user", "poor", "on", ">pw", "~player:*", "&*", "+@all"))
	players, _ := clitest.PlayersFile(t)
	url := "redis://poor:pw@" + server.Addr()
	for _, args := range [][]string{{"status"}, {"run", "--migrate"}} {
		args = append([]string{"flush"}, append(args, "-f", players, "--redis", url)...)
		clitest.Run(t, args...).Assert(t, cli.ExitUnavailable, "", "lockkeeper: the Redis server at "+server.Addr()+" rejected the request: NOPERM")
	}
}

// TestFlushStopped: the active process is stopped for longer than its TTL, and goes on
// when another has taken over. It stands by then, and ends in good order.
func TestFlushStopped(t *testing.T) {
	t.Parallel()
	env := clitest.NewFlushEnv(t, "").Migrate()
	a, b := works(env), runs(env)
	awaitFirstPass(env) // now it has nothing to do, so no transaction is open
	a.SendSignal(syscall.SIGSTOP)
	expireLock(env)
	b.WaitForLog("term began")
	env.App.SetPoints(1, 1)
	total(env.App, 1, 1)
	a.SendSignal(syscall.SIGCONT)
	a.WaitForLog("stands by again")
	env.App.SetPoints(1, 2)
	total(env.App, 1, 2)
	assert.Equal(t, strings.Count(a.Stderr(), "term began"), 1)
	b.Stop()
	env.App.SetPoints(1, 3)
	total(env.App, 1, 3)
	a.Stop()
}

// TestScript: an application in another language gets the script from the binary.
func TestScript(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	script := clitest.Run(t, "flush", "script")
	script.Assert(t, cli.ExitOK, "-- mark: ", "")
	server.Do(t, "EVAL", script.Stdout, "4", "player:7", "dirty", "versions", "clock", "U", "HSET", "name", "Ann")
	if name, marked := server.Do(t, "HGET", "player:7", "name"), server.Do(t, "ZRANGE", "dirty", "0", "-1"); name != "Ann" || fmt.Sprint(marked) != "[player:7]" {
		t.Errorf("name %v, marked %v", name, marked)
	}
}
