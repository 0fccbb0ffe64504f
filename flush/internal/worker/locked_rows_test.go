package worker_test

import (
	"database/sql"
	"fmt"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/sqltest"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// TestBusyRowCostsOnlyItself: the other rows are written, the application can change them, and the entries for the busy
// row arrive once and in their order, also with another worker.
func TestBusyRowCostsOnlyItself(t *testing.T) {
	t.Parallel()
	for name, way := range flushtest.CounterCases() {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			flushtest.ForDatabases(t, flushtest.DatabaseServers, func(t *testing.T, env *flushtest.Env) {
				env.CreateCounts()
				app := env.HoldLocks("UPDATE counts SET note = 'held' WHERE id = 2")
				env.Do("HSET", "n", 1, 5, 2, 5, 3, 5)
				first := env.StartWorkerWithShortLockTimeout()
				env.WaitForRows(flushtest.SelectCounts, "5;0;5")
				first.Stop()
				env.Do("HSET", "n", 1, 7, 2, 7, 3, 7)
				env.StartWorkerWithShortLockTimeout()
				env.WaitForRows(flushtest.SelectCounts, fmt.Sprintf("%d;0;%[1]d", way.Want))
				env.WaitForStatus("the row counts as a backlog", func(s flush.Status) bool { return s.Busy+s.Dirty > 0 && s.Oldest > 0 })
				s := env.ReadStatus()
				assert.LessOrEqual(t, s.Parked, 0)
				assert.LessOrEqual(t, len(s.Pauses), 0)
				_, err := app.ExecContext(t.Context(), "UPDATE counts SET note = 'held' WHERE id = 1")
				env.RequireNoError(err)
				env.RequireNoError(app.Commit())
				env.RequireNoError(env.NewEngine(env.Conn, nil).AwaitScans(t.Context()))
				if !way.Take {
					env.WaitForStatus("everything is flushed", flushtest.IsFlushed)
				}
				env.AssertRows(flushtest.SelectCounts, fmt.Sprintf("%d;%[1]d;%[1]d", way.Want))
			}, way.Mapping)
		})
	}
}

// TestLockedParentCostsOnlyItsChildren: the application can go on changing the other parents.
func TestLockedParentCostsOnlyItsChildren(t *testing.T) {
	t.Parallel()
	m := flushtest.CounterCases()["added"].Mapping
	m.Table, m.Write = "child", flush.Upsert
	flushtest.ForDatabases(t, flushtest.DatabaseServers, func(t *testing.T, env *flushtest.Env) {
		env.CreateCounts()
		deferred := map[sqlfence.Dialect]string{sqlfence.Postgres: " DEFERRABLE INITIALLY DEFERRED"}[env.Database.Kind] // as Django makes it
		storetest.Exec(t, env.DB, "CREATE TABLE child (id bigint PRIMARY KEY, n bigint, FOREIGN KEY (id) REFERENCES counts (id)"+deferred+")")
		app := env.HoldLocks("SELECT id FROM counts WHERE id = 2 FOR UPDATE")
		env.Do("HSET", "n", 1, 5, 2, 5, 3, 5)
		env.StartWorker("a", env.NewSink(env.Database.Open(t)), nil) // a wait of its pool would outlast the test
		env.WaitForRows("SELECT id FROM child ORDER BY id", "1;3")
		_, err := app.ExecContext(t.Context(), "UPDATE counts SET note = 'held'")
		env.RequireNoError(err)
		env.RequireNoError(app.Commit())
		env.WaitForRows("SELECT n FROM child", "5;5;5")
	}, m)
}

// TestDeferredConstraintGetsTheWholeBatch: 20 rows rotate their values, first in a new term, then beside a lock.
func TestDeferredConstraintGetsTheWholeBatch(t *testing.T) {
	t.Parallel()
	flushtest.ForDatabases(t, []string{"PostgreSQL"}, func(t *testing.T, env *flushtest.Env) {
		storetest.Exec(t, env.DB, "CREATE TABLE counts (id bigint PRIMARY KEY, n bigint UNIQUE DEFERRABLE INITIALLY DEFERRED)")
		storetest.Exec(t, env.DB, "INSERT INTO counts SELECT i, i FROM generate_series(0, 19) AS i")
		const rotate = "for i = 0, 19 do redis.call('HSET', 'n', i, (i + ARGV[1]) % 20) end"
		env.Do("EVAL", rotate, 0, 1)
		env.StartWorkerWithShortLockTimeout()
		env.WaitForRows("SELECT count(*) FROM counts WHERE n = (id + 1) % 20", "20")
		app := env.HoldLocks("SELECT id FROM counts WHERE id = 7 FOR UPDATE")
		env.Do("EVAL", rotate, 0, 2)
		env.WaitForStatus("the key waits", func(s flush.Status) bool { return s.Waiting == 1 })
		env.RequireNoError(app.Commit())
		env.WaitForRows("SELECT count(*) FROM counts WHERE n = (id + 2) % 20", "20")
	}, flushtest.CounterCases()["copied"].Mapping)
}

// TestPassReportsBusyRows covers deletes and sets too, and databases whose default isolation is stricter than ours.
func TestPassReportsBusyRows(t *testing.T) {
	t.Parallel()
	testcost.Long(t, "tests that wait for five seconds")
	tags := flush.Mapping{Keys: "tags:{id}", Source: flush.Sets, Table: "tag", Create: true, Key: flushtest.Players().Key,
		Columns: []flush.Column{{Name: "member", Type: flush.Text}}}
	flushtest.ForDatabases(t, append(storetest.Variants[1:], flushtest.DatabaseServers...), func(t *testing.T, env *flushtest.Env) {
		for id := range 4 {
			env.SetMarked(fmt.Sprint("player:", id), "points", "1")
			_, err := env.Producer.Do(t.Context(), fmt.Sprint("tags:", id), "SADD", "a", "b")
			env.RequireNoError(err)
		}
		s := env.NewSession()
		env.RunPassWith(s)
		apps := []*sql.Tx{
			env.HoldLocks("UPDATE player SET name = 'held' WHERE id = 1"), env.HoldLocks("UPDATE player SET name = 'held' WHERE id = 2"),
			env.HoldLocks("UPDATE tag SET lockkeeper_version = 0 WHERE id = 1 AND member = 'a'"),
		}
		for id := range 2 {
			env.SetMarked(fmt.Sprint("player:", id), "points", "2")
			env.DeleteMarked(fmt.Sprint("player:", id+2))
			_, err := env.Producer.Do(t.Context(), fmt.Sprint("tags:", id), "SREM", "a")
			env.RequireNoError(err)
		}
		_, err := s.Pass(t.Context())
		assert.ErrorContains(t, err, "has locked", "with rows that are locked")
		for _, app := range apps {
			env.RequireNoError(app.Commit())
		}
		env.AssertRows(flushtest.SelectPlayers, "0 - 2;1 held 1;2 held 1")
		env.AssertRows("SELECT id FROM tag WHERE member = 'a' ORDER BY id", "1;2;3")
		env.WaitFor("a pass succeeds", func() bool {
			_, err := s.Pass(t.Context())
			return err == nil
		})
		env.AssertRows(flushtest.SelectPlayers, "0 - 2;1 - 2")
		env.AssertRows("SELECT id FROM tag WHERE member = 'a' ORDER BY id", "2;3")
		env.AssertDirtyAndParked(0, 0)
	}, flushtest.Players(), tags)
}

func TestPassWaitsForLockedRowsUnlessTheirMappingIsPaused(t *testing.T) {
	t.Parallel()
	testcost.Long(t, "tests that wait for five seconds")
	for _, way := range []string{"copied", "added"} {
		t.Run(way, func(t *testing.T) {
			t.Parallel()
			flushtest.ForDatabases(t, []string{"PostgreSQL"}, func(t *testing.T, env *flushtest.Env) {
				env.CreateCounts()
				operator := env.NewEngine(env.Conn, nil)
				s := env.NewSession()
				app := env.HoldLocks("UPDATE counts SET note = 'held' WHERE id = 2")
				env.Do("HSET", "n", 1, 5, 2, 5, 3, 5)

				env.RequireNoError(operator.Pause(t.Context(), flush.Pause{Table: "player"}))
				if _, err := s.Pass(t.Context()); err == nil || !strings.Contains(err.Error(), "has locked") {
					t.Errorf("with another mapping paused: got %v, want an error about the locked row", err)
				}
				env.RequireNoError(operator.Pause(t.Context(), flush.Pause{Table: "counts"}))
				_, err := s.Pass(t.Context())
				assert.NoError(t, err, "with the locked row's mapping paused")
				env.RequireNoError(app.Commit())
				env.AssertRows(flushtest.SelectCounts, "5;0;5")
			}, flushtest.CounterCases()[way].Mapping, flushtest.Players())
		})
	}
}

func TestLockedSQLiteFileFailsThePass(t *testing.T) {
	t.Parallel()
	env := flushtest.NewEnv(t, flushtest.StartRedis(t))
	env.Sink = env.NewSink(flushtest.OpenWithoutSettings(t, "sqlite", "file:"+env.File+"?_txlock=immediate&_pragma=busy_timeout(10)"))
	s, app := env.NewSession(), env.HoldLocks("DELETE FROM player")
	env.SetMarked("player:1", "points", "1")
	_, err := s.Pass(t.Context())
	assert.Equal(t, flush.ErrorCode(err), "5", err)
	env.RequireNoError(app.Commit())
	env.AssertStats(env.RunPassWith(s), flush.Stats{Keys: 1, Upserts: 1})
}

// TestLockedTableCostsOnlyItself: one worker is at work when the table is locked, and the next one begins meanwhile.
func TestLockedTableCostsOnlyItself(t *testing.T) {
	t.Parallel()
	flushtest.ForDatabases(t, flushtest.DatabaseServers, func(t *testing.T, env *flushtest.Env) {
		env.CreateCounts()
		env.Do("HSET", "n", 1, 1)
		first := env.StartWorkerWithShortLockTimeout()
		env.WaitForRows(flushtest.SelectCounts, "1;0;0")
		conn, err := env.DB.Conn(t.Context())
		env.RequireNoError(err)
		defer conn.Close()
		lock, unlock := "LOCK TABLES counts WRITE", "UNLOCK TABLES"
		if env.Database.Kind == sqlfence.Postgres {
			lock, unlock = "BEGIN; LOCK TABLE counts", "COMMIT"
		}
		_, err = conn.ExecContext(t.Context(), lock)
		env.RequireNoError(err)
		env.Do("EVAL", "for i = 1, 300 do redis.call('HINCRBY', 'n', i, 1) end", 0)
		for points := range 2 {
			env.SetMarked("player:1", "points", fmt.Sprint(points))
			env.WaitForRows(flushtest.SelectPlayers, fmt.Sprint("1 - ", points))
			env.WaitForStatus("the entries wait", func(s flush.Status) bool { return s.Busy == 300 })
		}
		first.Stop()
		env.StartWorkerWithShortLockTimeout()
		env.SetMarked("player:1", "points", "2")
		env.WaitForRows(flushtest.SelectPlayers, "1 - 2")
		_, err = conn.ExecContext(t.Context(), unlock)
		env.RequireNoError(err)
		env.RequireNoError(env.NewEngine(env.Conn, nil).AwaitScans(t.Context()))
		env.AssertRows(flushtest.SelectCounts, "2;1;1")
		env.AssertDirtyAndParked(0, 297)
	}, flushtest.CounterCases()["added"].Mapping, flushtest.Players())
}

// TestSlowRowsGetSmallTransactions: all 100 entries would take two seconds.
func TestSlowRowsGetSmallTransactions(t *testing.T) {
	t.Parallel()
	slow := flush.Mapping{Keys: "log", Source: flush.Lists, Take: true, Name: "slow", Values: []flush.Column{{Name: "n", Field: "value", Type: flush.Int64}},
		SQL: []string{"INSERT INTO slow SELECT CAST(:n AS bigint), txid_current() FROM pg_sleep(0.02)"}}
	for batch, most := range map[int]int{0: 20, 100: 50} {
		flushtest.ForDatabases(t, []string{"PostgreSQL"}, func(t *testing.T, env *flushtest.Env) {
			storetest.Exec(t, env.DB, "CREATE TABLE slow (n bigint, tx bigint)")
			env.Do("EVAL", "for i = 1, 100 do redis.call('RPUSH', 'log', i) end", 0)
			if batch > 0 { // only a timeout makes its transactions smaller
				db := env.Database.Open(t)
				db.SetMaxOpenConns(1)
				storetest.Exec(t, db, "SET statement_timeout = '1500ms'")
				env.Sink = env.NewSink(db)
			}
			env.Config.Batch = batch
			env.RunPass()
			env.AssertRows(fmt.Sprintf("SELECT sum(total), max(entries) <= %d FROM (SELECT sum(n) AS total, count(*) AS entries FROM slow GROUP BY tx) AS each_tx", most), "5050 1")
		}, slow)
	}
}

// A Go program can pass a server that the binary refuses. SKIP LOCKED came with MariaDB 10.6:
// https://jira.mariadb.org/browse/MDEV-13115 and https://canmydb.pages.dev/features/skip-locked/
func TestMariaDBWithoutSkipLocked(t *testing.T) {
	testcost.Long(t, "the tests that need a database server of their own")
	t.Parallel()
	server := sqltest.Start(t, sqltest.MariaDB, sqltest.Args("--version=10.5.9-MariaDB", "--general-log", "--log-output=TABLE"))
	place := storetest.Database{Kind: sqlfence.MariaDB, URL: server.NewDatabase(t), Plain: true}
	env := flushtest.NewEnvOn(t, place, flushtest.StartRedis(t), flushtest.CounterCases()["copied"].Mapping)
	env.CreateCounts()
	app, err := env.DB.BeginTx(t.Context(), nil)
	env.RequireNoError(err)
	_, err = app.ExecContext(t.Context(), "UPDATE counts SET note = 'held' WHERE id = 2")
	env.RequireNoError(err)
	env.Do("HSET", "n", 1, 5, 2, 6, 3, 7)
	env.StartWorker("old", env.Sink, nil)
	env.WaitForRows(flushtest.SelectCounts, "5;0;7")
	env.RequireNoError(app.Commit())
	env.WaitForRows(flushtest.SelectCounts, "5;6;7")
	env.AssertRows("SELECT count(*) FROM mysql.general_log WHERE argument LIKE concat('%SKIP', ' LOCKED%')", "0")
}
