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

// setPassword replaces the password of the user "app" and closes its connections.
func setPassword(t *testing.T, servers []*redistest.Server, password string) {
	t.Helper()
	for _, s := range servers {
		s.Do(t, "ACL", "SETUSER", "app", "on", "resetpass", ">"+password, "allkeys", "allchannels", "allcommands")
		s.Do(t, "CLIENT", "KILL", "USER", "app")
	}
}

// countClients counts the connections of the user "app" whose CLIENT LIST line contains text.
func countClients(t *testing.T, s *redistest.Server, text string) (n int) {
	t.Helper()
	for line := range strings.Lines(s.Do(t, "CLIENT", "LIST").(string)) {
		if strings.Contains(line, " user=app") && strings.Contains(line, text) {
			n++
		}
	}
	return n
}

// This covers all its connections: for requests, lock notifications, change capture and the Sentinels.
func TestWorkerReconnectsAfterRedisPasswordRotation(t *testing.T) {
	t.Parallel()
	t.Run("one server", func(t *testing.T) {
		t.Parallel()
		s := redistest.Start(t)
		testPasswordRotation(t, "redis://app@"+s.Addr(), []*redistest.Server{s}, nil)
	})
	t.Run("cluster", func(t *testing.T) {
		t.Parallel()
		redistest.SkipFailoverIfShort(t)
		nodes := redistest.StartCluster(t, 1, 0)
		testPasswordRotation(t, "redis-cluster://app@"+nodes[0].Addr(), nodes, nil)
	})
	t.Run("Sentinel", func(t *testing.T) {
		t.Parallel()
		s := redistest.StartSentinel(t, redistest.Args("--requirepass", "secret"))
		s.Set("down-after-milliseconds", "60000")
		address := "redis-sentinel://app@" + s.Addrs()[0] + "/" + s.Name + "?client_name=worker"
		testPasswordRotation(t, address, []*redistest.Server{s.Primary()}, s.Sentinels)
	})
}

func testPasswordRotation(t *testing.T, address string, servers, sentinels []*redistest.Server) {
	password := clitest.WriteFile(t, "redis", "first\n")
	sentinelPassword := clitest.WriteFile(t, "sentinel", "one\n")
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
	run := []string{"flush", "run", "-f", file}
	workers := []*clitest.Process{clitest.Start(t, env, run...), clitest.Start(t, env, run...)}

	awaitClient := func(what, text string, anyOf ...*redistest.Server) {
		t.Helper()
		redistest.WaitFor(t, what, func() bool {
			return slices.ContainsFunc(anyOf, func(s *redistest.Server) bool { return countClients(t, s, text) > 0 })
		})
	}
	awaitConnections := func() {
		t.Helper()
		awaitClient("a worker tracks the keys", " flags=Pt", servers[0])
		awaitClient("the other worker subscribes to lock notifications", " flags=P ", servers[0])
		if sentinels != nil {
			awaitClient("go-redis subscribes to a Sentinel", " flags=P ", sentinels...)
			awaitClient("the lock client queries a Sentinel", " name= ", sentinels[0])
		}
	}
	awaitConnections()

	for _, s := range slices.Concat(servers, sentinels) { // a worker may connect before the old passwords are revoked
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

func TestPasswordFromPipeIsReusedForAllConnections(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	setPassword(t, []*redistest.Server{s}, "first")
	cmd := clitest.Command(t, nil, "doctor", "--json", "--redis", "redis://app@"+s.Addr(),
		"--redis-password-file", "/dev/stdin")
	cmd.Stdin = strings.NewReader("first\n")

	r := clitest.RunCommand(t, cmd)

	assert.NotEqual(t, r.Code, cli.ExitUnavailable, r.Stderr)
	assert.NotEqual(t, r.Code, cli.ExitUsage, r.Stderr)
}

func TestWorkerReconnectsAfterDatabasePasswordRotation(t *testing.T) {
	t.Parallel()
	storetest.ForDatabases(t, []string{"PostgreSQL", "MariaDB", "MySQL"}, func(t *testing.T, database storetest.Database) {
		db := database.Open(t)
		server := redistest.Start(t)

		// The test PostgreSQL server requires a password only from the user "guarded".
		create := []string{"DROP ROLE IF EXISTS guarded", "CREATE ROLE guarded LOGIN SUPERUSER PASSWORD 'first'"}
		rotate := "ALTER ROLE guarded PASSWORD 'second'"
		listKills := "SELECT 'SELECT pg_terminate_backend(' || pid || ')' FROM pg_stat_activity WHERE usename = 'guarded'"
		if database.IsMySQL() {
			create = []string{"DROP USER IF EXISTS guarded", "CREATE USER guarded IDENTIFIED BY 'first'",
				"GRANT ALL ON *.* TO guarded"}
			rotate = "ALTER USER guarded IDENTIFIED BY 'second'"
			listKills = "SELECT concat('KILL ', id) FROM information_schema.processlist WHERE user = 'guarded'"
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
			query := "SELECT count(*) FROM views WHERE id = " + id
			redistest.WaitFor(t, "the row is written", func() bool { return storetest.QueryValue[int](t, db, query) == 1 })
		}
		write("1")

		overwrite(t, password, "second\n")
		storetest.Exec(t, db, rotate)
		for _, kill := range queryStrings(t, db, listKills) {
			_, _ = db.ExecContext(t.Context(), kill) // the session may already have ended
		}
		write("2")

		overwrite(t, password, "")
		clitest.RunWithEnv(t, env, "flush", "migrate", "-f", file).
			Assert(t, cli.ExitUsage, "", "LOCKKEEPER_DATABASE_PASSWORD_FILE "+password+": the file is empty")
		clitest.RunWithEnv(t, env, "flush", "pause", "-f", file, "--reason", "it needs no database").
			Assert(t, cli.ExitOK, "", "")
		worker.Stop()
	})
}

// queryStrings returns the only column of a query.
func queryStrings(t *testing.T, db *sql.DB, query string) (all []string) {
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
