package flushcmd

import (
	"fmt"
	"net"
	"net/url"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/internal/store"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/sqltest"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
)

// TestEviction: a Redis that may throw changes away is not worked with, unless it is
// said so.
func TestEviction(t *testing.T) {
	t.Parallel()
	env := clitest.NewFlushEnv(t, "", redistest.Args("--maxmemory-policy", "allkeys-lru", "--maxmemory", "100mb")).Migrate()
	const refusal = " may evict unflushed changes (maxmemory-policy allkeys-lru): set maxmemory-policy noeviction, or accept the risk with --allow-eviction\n"
	env.Flush("run").Assert(t, cli.ExitUnavailable, "", "lockkeeper: the Redis server at "+env.Server.Addr()+refusal)
	process := works(env, "--allow-eviction")
	process.WaitForLog("Redis may evict unflushed changes; set maxmemory-policy noeviction")
	process.WaitForLog("Redis has no append-only file")
	process.SignalAndWait(syscall.SIGTERM)
	assert.Equal(t, strings.Count(process.Stderr(), "append-only"), 1)

	for _, tt := range []struct{ policy, memory, says string }{
		{"allkeys-lru", "0", "Redis may evict unflushed changes"},
		{"volatile-ttl", "100mb", "Redis may evict keys that have a TTL, including held locks"},
		{"volatile-ttl", "0", ""},
		{"noeviction", "100mb", ""},
	} {
		env.Server.Do(t, "CONFIG", "SET", "maxmemory-policy", tt.policy)
		env.Server.Do(t, "CONFIG", "SET", "maxmemory", tt.memory)
		process := works(env)
		if tt.says != "" {
			process.WaitForLog(tt.says)
		} else if strings.Contains(process.Stderr(), "evict") {
			t.Errorf("%+v: %s", tt, process.Stderr())
		}
		process.SignalAndWait(syscall.SIGTERM)
	}
}

// TestUnknownEviction: the worker warns of a policy that it does not know, and works, as earlier releases do there.
func TestUnknownEviction(t *testing.T) {
	t.Parallel()
	for policy, says := range map[string]string{"eviction": "an unrecognized policy", "": "can't read the Redis eviction policy"} {
		env := clitest.NewFlushEnv(t, "").UseTakeMappings("")
		process := clitest.Start(t, nil, "flush", "run", "-f", env.File, "--redis", "redis://"+redistest.WithPolicy(policy).Start(t, env.Server))
		process.WaitForLog(says)
		process.WaitForLog("term began")
	}
}

// TestEvictionLater: Redis does not answer at first.
func TestEvictionLater(t *testing.T) {
	t.Parallel()
	env := clitest.NewFlushEnv(t, "", redistest.Args("--maxmemory-policy", "allkeys-lfu", "--maxmemory", "100mb", "--appendonly", "yes")).Migrate()
	env.App.SetPoints(1, 1)
	env.Server.Kill()
	process := runs(env)
	process.WaitForLog("waiting for it")
	env.Server.Restart()
	code := process.WaitForExit()
	assert.Equal(t, code, cli.ExitUnavailable)
	assert.Contains(t, process.Stderr(), "may evict unflushed changes (maxmemory-policy allkeys-lfu)")
	assert.NotContains(t, process.Stderr(), "append-only", "it complains of an append-only file that is there")
	assert.Equal(t, rows(t, env.App.DB, "SELECT count(*) FROM player"), "0")
}

// TestInfoNotAllowed: who may not ask Redis for its settings works all the same, and is
// told what to look at.
func TestInfoNotAllowed(t *testing.T) {
	t.Parallel()
	env := clitest.NewFlushEnv(t, "", redistest.Args("--user", "worker", "on", ">pw", "~*", "&*", "+@all", "-info")).Migrate()
	args := env.Args("run", "--log-level", "debug")
	for i := range args {
		if args[i] == env.Server.URL() {
			args[i] = "redis://worker:pw@" + env.Server.Addr()
		}
	}
	process := clitest.Start(t, nil, args...)
	process.WaitForLog("can't read the Redis eviction policy")
	process.WaitForLog("term began")
}

// TestRunTellsWhatIsLeft: the batch on its way is finished at a signal, acknowledged as
// far as it is written, and the rest is told.
func TestRunTellsWhatIsLeft(t *testing.T) {
	t.Parallel()
	env := clitest.NewFlushEnv(t, "batch: 10\n").Migrate()
	const n = 2000
	fill(env, n)
	env.Flush("pause", "--table=tag", "--reason=one key is left on the fastest machine").Assert(t, cli.ExitOK, "", "")
	do(env, "tags:1", "SADD", "a")
	env.Flush("resync").Assert(t, cli.ExitOK, "", "")
	process := works(env)
	redistest.WaitFor(t, "some rows are there", func() bool { return rows(t, env.App.DB, "SELECT count(*) FROM player") != "0" })
	process.Stop()
	dirty := statusOf(env).Dirty
	process.AssertLogged(t, fmt.Sprintf("msg=stopped job=players dirty=%d oldest=", dirty))
	if got := rows(t, env.App.DB, "SELECT count(*) FROM player"); got != fmt.Sprint(n+1-dirty) {
		t.Errorf("%s rows are written, and %d of %d keys are left", got, dirty, n+1)
	}
	env.Server.Kill()
	q := runs(env)
	q.WaitForLog("waiting for it")
	q.SignalAndWait(syscall.SIGTERM)
	q.AssertLogged(t, "stopped; can't read the remaining backlog from Redis")
}

// TestRunStoppedWhileItConnects ends as any other run, though the database has only refused TLS by then.
func TestRunStoppedWhileItConnects(t *testing.T) {
	t.Parallel()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer listener.Close()
	_ = listener.(*net.TCPListener).SetDeadline(time.Now().Add(time.Minute)) // it can have one
	env := clitest.NewFlushEnv(t, "")
	env.File = clitest.WriteFile(t, "postgres.yaml", strings.Replace(clitest.ReadFile(t, env.File),
		"sqlite:"+env.Database, fmt.Sprintf("postgres://flusher@%s/game", listener.Addr()), 1))
	process := clitest.Start(t, nil, env.Args("run")...)
	for range 2 { // with TLS, and then without
		conn, err := listener.Accept()
		require.NoError(t, err)
		defer conn.Close()
		_, err = conn.Write([]byte("N"))
		require.NoError(t, err)
	}
	process.Stop()
}

// TestTableDoesNotFit is told at the start, and what goes on does.
func TestTableDoesNotFit(t *testing.T) {
	t.Parallel()
	env := clitest.NewFlushEnv(t, "").Migrate()
	env.Exec("DROP TABLE tag")
	process := works(env)
	process.WaitForLog("a table does not match its mapping")
	env.App.SetPoints(1, 1)
	total(env.App, 1, 1)
}

// TestColumnThatRounds: a table that changes values without an error is no failure, but it is reported.
func TestColumnThatRounds(t *testing.T) {
	target := sqltest.Shared(t, sqltest.MariaDB).NewDatabase(t)
	db, _, err := store.Open(t.Context(), target)
	require.NoError(t, err)
	t.Cleanup(func() { _ = db.Close() })
	storetest.Exec(t, db, "CREATE TABLE visit (id BIGINT PRIMARY KEY, at DATETIME, lockkeeper_version BIGINT NOT NULL)")
	file := clitest.WriteFile(t, "visits.yaml", "job: visits\nmappings: [{keys: 'visit:{id}', table: visit, key: {id: int64}, columns: {at: timestamp(s)}}]\n")
	clitest.RunWithEnv(t, []string{"LOCKKEEPER_DATABASE=" + target}, "flush", "migrate", "-f", file).
		Assert(t, cli.ExitOK, " is ready for job visits\n", "rounds seconds to 0 decimal places")
}

// TestMigrateWhatIsRefused: a read-only server is not ready. A user that may only make the tables is
// warned, since another one may write to them.
func TestMigrateWhatIsRefused(t *testing.T) { // not parallel: it makes the shared server read-only
	u, err := url.Parse(sqltest.Shared(t, sqltest.MariaDB).NewDatabase(t))
	require.NoError(t, err)
	admin, _, err := store.Open(t.Context(), u.String())
	require.NoError(t, err)
	defer func() { _ = admin.Close() }()
	defer storetest.Exec(t, admin, "SET GLOBAL read_only = 0")
	u.User = url.UserPassword("worker", "pw")
	file, _ := clitest.PlayersFile(t)
	for _, c := range []struct {
		statement, out, err string
		code                int
	}{
		{"CREATE OR REPLACE USER worker IDENTIFIED BY 'pw'", "", "", -1},
		{"GRANT CREATE, SELECT, INSERT ON " + u.Path[1:] + ".* TO worker", " is ready for job players\n", "check that the user has SELECT, INSERT and UPDATE on lockkeeper_fence:", cli.ExitOK},
		{"GRANT UPDATE, DELETE ON " + u.Path[1:] + ".* TO worker", " is ready for job players\n", "", cli.ExitOK},
		{"SET GLOBAL read_only = 1", "", "the database is read-only: connect to a writable primary, not a replica", cli.ExitFailed},
	} {
		storetest.Exec(t, admin, c.statement)
		if c.code >= 0 {
			clitest.RunWithEnv(t, []string{"LOCKKEEPER_DATABASE=" + u.String()}, "flush", "migrate", "-f", file).Assert(t, c.code, c.out, c.err)
		}
	}
}

// TestServers: the verbs that need the database, on each kind of server, with the
// password from the environment.
func TestServers(t *testing.T) {
	t.Parallel()
	for _, kind := range []sqltest.Kind{sqltest.Postgres, sqltest.MariaDB, sqltest.MySQL} {
		t.Run(fmt.Sprint(kind), func(t *testing.T) {
			u, err := url.Parse(sqltest.Shared(t, kind).NewDatabase(t))
			require.NoError(t, err)
			password, _ := u.User.Password()
			whole := u.String()
			u.User = url.User(u.User.Username())
			env := clitest.NewFlushEnv(t, "")
			environ := []string{"LOCKKEEPER_DATABASE=" + u.String(), "LOCKKEEPER_DATABASE_PASSWORD=" + password}
			flush := func(verb string, more ...string) clitest.Result {
				return clitest.RunWithEnv(t, environ, env.Args(verb, more...)...)
			}
			db, _, err := store.Open(t.Context(), whole)
			require.NoError(t, err)
			t.Cleanup(func() { _ = db.Close() })

			flush("plan").Assert(t, cli.ExitOK, "SQL for player:\n    CREATE TABLE ", "")
			flush("migrate").Assert(t, cli.ExitOK, " is ready for job players\n", "")
			fill(env, 100)
			flush("resync").Assert(t, cli.ExitOK, "100 keys in players: 100 marked", "")
			flush("plan").Assert(t, cli.ExitOK, "player  100     0 ", "")
			process := clitest.Start(t, environ, env.Args("run")...)
			process.WaitForLog("term began")
			flush("drain", "--timeout", "1m").Assert(t, cli.ExitOK, "is drained", "")
			flush("verify").Assert(t, cli.ExitOK, "database match\n", "")
			storetest.Exec(t, db, "UPDATE player SET name = 'zz' WHERE id = 7")
			flush("verify").Assert(t, cli.ExitFailed, `player:7  player.name  Redis: "n7"  database: "zz"`, "differ")
			flush("verify", "--repair").Assert(t, cli.ExitOK, "all differing keys are marked", "")
			flush("drain", "--timeout", "1m").Assert(t, cli.ExitOK, "", "")
			assert.Equal(t, rows(t, db, "SELECT name FROM player WHERE id = 7"), "n7")
			storetest.Exec(t, db, "ALTER TABLE player ADD CONSTRAINT few CHECK (score < 1000)")
			env.App = &clitest.Application{Producer: clitest.Producer(t, env.Redis, ""), T: t, Redis: env.Redis, DB: db}
			env.App.SetPoints(7, 5000)
			flush("drain", "--timeout", "1m").Assert(t, cli.ExitOK, "1 key is parked", "")
			code := map[sqltest.Kind]string{sqltest.Postgres: "23514", sqltest.MariaDB: "4025", sqltest.MySQL: "3819"}[kind]
			list := parked(env)
			assert.Equal(t, list.Total, 1)
			assert.Equal(t, list.Parked[0].Code, code)
			process.SignalAndWait(syscall.SIGTERM)
			if kind != sqltest.Postgres {
				wrong := clitest.RunCommand(t, clitest.Command(t, append(environ, "LOCKKEEPER_DATABASE_PASSWORD=s3cr3t"), env.Args("verify")...))
				wrong.Assert(t, cli.ExitUnavailable, "", "authentication failed")
				assert.NotContains(t, wrong.Stderr, "s3cr3t", "the password is told")
			}
		})
	}
}

func TestRunWaitsForItsDatabase(t *testing.T) {
	t.Parallel()
	server := sqltest.Start(t, sqltest.Postgres)
	env := clitest.NewFlushEnv(t, "")
	file := clitest.ReadFile(t, env.File)
	env.File = clitest.WriteFile(t, "wrong.yaml", strings.Replace(file, "sqlite:"+env.Database, server.URL("none"), 1))
	env.Flush("run").Assert(t, cli.ExitUnavailable, "", "no such database")

	env.File = clitest.WriteFile(t, "right.yaml", strings.Replace(file, "sqlite:"+env.Database, server.NewDatabase(t), 1))
	server.Kill()
	process := clitest.Start(t, nil, env.Args("run", "--migrate")...)
	process.WaitForLog("waiting for the database")
	require.NoError(t, server.Restart())
	process.WaitForLog("term began")
}
