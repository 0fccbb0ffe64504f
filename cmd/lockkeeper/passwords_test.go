package main

import (
	"database/sql"
	"net/url"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
)

func overwrite(t *testing.T, file, text string) {
	t.Helper()
	require.NoError(t, os.WriteFile(file, []byte(text), 0o600))
}

// setPassword gives the user app a password, and ends its connections.
func setPassword(t *testing.T, servers []*redistest.Server, password string) {
	t.Helper()
	for _, s := range servers {
		s.Do(t, "ACL", "SETUSER", "app", "on", "resetpass", ">"+password, "allkeys", "allchannels", "allcommands")
		s.Do(t, "CLIENT", "KILL", "USER", "app")
	}
}

// countClients returns how many connections of the user app have a text in their line of CLIENT LIST.
func countClients(t *testing.T, s *redistest.Server, text string) (n int) {
	t.Helper()
	for line := range strings.Lines(s.Do(t, "CLIENT", "LIST").(string)) {
		if strings.Contains(line, " user=app") && strings.Contains(line, text) {
			n++
		}
	}
	return n
}

// After a change of the passwords, a worker has all its connections again: for requests, for the wait for its lock,
// for follow, and to the Sentinels.
func TestRedisPasswordsChange(t *testing.T) {
	t.Parallel()
	t.Run("one server", func(t *testing.T) {
		t.Parallel()
		s := redistest.Start(t)
		testPasswordsChange(t, "redis://app@"+s.Addr(), []*redistest.Server{s}, nil)
	})
	t.Run("cluster", func(t *testing.T) {
		t.Parallel()
		redistest.SkipFailoverIfShort(t)
		nodes := redistest.StartCluster(t, 1, 0)
		testPasswordsChange(t, "redis-cluster://app@"+nodes[0].Addr(), nodes, nil)
	})
	t.Run("Sentinel", func(t *testing.T) {
		t.Parallel()
		s := redistest.StartSentinel(t, redistest.Args("--requirepass", "secret"))
		for _, sentinel := range s.Sentinels {
			sentinel.Do(t, "SENTINEL", "SET", s.Name, "down-after-milliseconds", "60000")
		}
		address := "redis-sentinel://app@" + s.Addrs()[0] + "/" + s.Name + "?client_name=worker"
		testPasswordsChange(t, address, []*redistest.Server{s.Primary()}, s.Sentinels)
	})
}

func testPasswordsChange(t *testing.T, address string, servers, sentinels []*redistest.Server) {
	password, sentinelPassword := clitest.WriteFile(t, "redis", "first\n"), clitest.WriteFile(t, "sentinel", "one\n")
	setPassword(t, servers, "first")
	setPassword(t, sentinels, "one")
	env := []string{
		"LOCKKEEPER_REDIS=" + address, "LOCKKEEPER_REDIS_PASSWORD_FILE=" + password,
		"LOCKKEEPER_REDIS_SENTINEL_USER=app", "LOCKKEEPER_REDIS_SENTINEL_PASSWORD_FILE=" + sentinelPassword,
	}
	file := clitest.WriteFile(t, "players.yaml", "job: players\ndatabase: sqlite:"+t.TempDir()+`/players.db
mappings:
  - {keys: "player:{id}", follow: true, table: player, create: true, key: {id: int64}, columns: {points: int64}}
`)
	clitest.RunWithEnv(t, env, "flush", "migrate", "-f", file).Assert(t, cli.ExitOK, "", "")
	workers := []*clitest.Process{clitest.Start(t, env, "flush", "run", "-f", file), clitest.Start(t, env, "flush", "run", "-f", file)}
	awaitConnections := func() {
		t.Helper()
		redistest.WaitFor(t, "a worker tracks the keys", func() bool { return countClients(t, servers[0], " flags=Pt") > 0 })
		redistest.WaitFor(t, "the other worker listens for the lock", func() bool { return countClients(t, servers[0], " flags=P ") > 0 })
		if sentinels != nil {
			redistest.WaitFor(t, "go-redis listens to a Sentinel", func() bool {
				return slices.ContainsFunc(sentinels, func(s *redistest.Server) bool { return countClients(t, s, " flags=P ") > 0 })
			})
			redistest.WaitFor(t, "the lock client asks a Sentinel", func() bool { return countClients(t, sentinels[0], " name= ") > 0 })
		}
	}
	awaitConnections()
	for _, s := range slices.Concat(servers, sentinels) { // a worker may connect before the old passwords end
		s.Do(t, "ACL", "SETUSER", "app", ">second", ">two")
	}
	overwrite(t, password, "second\n")
	overwrite(t, sentinelPassword, "two\n")
	setPassword(t, sentinels, "two")
	setPassword(t, servers, "second")
	awaitConnections()
	for _, worker := range workers {
		worker.Stop()
	}

	if sentinels != nil {
		overwrite(t, sentinelPassword, "wrong")
		clitest.RunWithEnv(t, env, "run", "x", "--", "true").Assert(t, cli.ExitUnavailable, "", "WRONGPASS")
	}
}

// The password of a pipe lasts for all connections.
func TestPasswordFromAPipe(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	setPassword(t, []*redistest.Server{s}, "first")
	cmd := clitest.Command(t, nil, "doctor", "--json", "--redis", "redis://app@"+s.Addr(), "--redis-password-file", "/dev/stdin")
	cmd.Stdin = strings.NewReader("first\n")
	r := clitest.RunCommand(t, cmd)
	assert.NotEqual(t, r.Code, cli.ExitUnavailable)
	assert.NotEqual(t, r.Code, cli.ExitUsage)
}

func TestDatabasePasswordChanges(t *testing.T) {
	t.Parallel()
	storetest.ForDatabases(t, []string{"PostgreSQL", "MariaDB", "MySQL"}, func(t *testing.T, database storetest.Database) {
		db, server := database.Open(t), redistest.Start(t)
		// The PostgreSQL of the tests asks only the user guarded for a password.
		create := []string{"DROP ROLE IF EXISTS guarded", "CREATE ROLE guarded LOGIN SUPERUSER PASSWORD 'first'"}
		change, sessions := "ALTER ROLE guarded PASSWORD 'second'", "SELECT 'SELECT pg_terminate_backend(' || pid || ')' FROM pg_stat_activity WHERE usename = 'guarded'"
		if database.IsMySQL() {
			create = []string{"DROP USER IF EXISTS guarded", "CREATE USER guarded IDENTIFIED BY 'first'", "GRANT ALL ON *.* TO guarded"}
			change, sessions = "ALTER USER guarded IDENTIFIED BY 'second'", "SELECT concat('KILL ', id) FROM information_schema.processlist WHERE user = 'guarded'"
		}
		for _, statement := range create {
			storetest.Exec(t, db, statement)
		}
		address, err := url.Parse(database.URL)
		require.NoError(t, err)
		address.User = url.UserPassword("guarded", "wrong")
		password := clitest.WriteFile(t, "password", "first\n")
		env := []string{
			"LOCKKEEPER_REDIS=" + server.URL(), "LOCKKEEPER_DATABASE=" + address.String(),
			"LOCKKEEPER_DATABASE_PASSWORD=wrong", "LOCKKEEPER_DATABASE_PASSWORD_FILE=" + password,
		}
		file := clitest.WriteFile(t, "views.yaml", `job: views
interval: 10ms
mappings:
  - {keys: "views:{id}", source: string, follow: true, table: views, create: true, key: {id: int64}, columns: {n: int64}}
`)
		clitest.RunWithEnv(t, env, "flush", "migrate", "-f", file).Assert(t, cli.ExitOK, "", "")
		worker := clitest.Start(t, env, "flush", "run", "-f", file)
		write := func(id string) {
			t.Helper()
			server.Do(t, "SET", "views:"+id, "1")
			redistest.WaitFor(t, "the row is written", func() bool { return storetest.QueryValue[int](t, db, "SELECT count(*) FROM views WHERE id = "+id) == 1 })
		}
		write("1")
		overwrite(t, password, "second\n")
		storetest.Exec(t, db, change)
		for _, end := range texts(t, db, sessions) {
			_, _ = db.ExecContext(t.Context(), end) // the session may have ended by itself
		}
		write("2")

		overwrite(t, password, "")
		clitest.RunWithEnv(t, env, "flush", "migrate", "-f", file).Assert(t, cli.ExitUsage, "", "LOCKKEEPER_DATABASE_PASSWORD_FILE "+password+": the file is empty")
		clitest.RunWithEnv(t, env, "flush", "pause", "-f", file, "--reason", "it needs no database").Assert(t, cli.ExitOK, "", "")
		worker.Stop()
	})
}

// texts returns the only column of a query.
func texts(t *testing.T, db *sql.DB, query string) (all []string) {
	t.Helper()
	rows, err := db.QueryContext(t.Context(), query)
	require.NoError(t, err)
	defer rows.Close()
	for rows.Next() {
		var text string
		require.NoError(t, rows.Scan(&text))
		all = append(all, text)
	}
	return all
}
