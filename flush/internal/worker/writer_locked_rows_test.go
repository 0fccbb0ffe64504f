package worker_test

import (
	"database/sql"
	"fmt"
	"slices"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/sqltest"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// The other rows are written, and the application can still change them. The locked row's entries are applied once
// and in order, even after a takeover.
func TestLockedRowDelaysOnlyItself(t *testing.T) {
	t.Parallel()
	for name, tt := range flushtest.CounterCases() {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			flushtest.ForDatabases(t, flushtest.DatabaseServers, func(t *testing.T, env *flushtest.Env) {
				env.CreateCounts()
				appTx := env.HoldLocks("UPDATE counts SET note = 'held' WHERE id = 2")
				env.Do("HSET", "n", 1, 5, 2, 5, 3, 5)
				first := env.StartWorker("a", env.Sink, nil)
				env.WaitForRows(flushtest.SelectCounts, "5;0;5")

				first.Stop()
				env.Do("HSET", "n", 1, 7, 2, 7, 3, 7)
				env.StartWorker("a", env.Sink, nil)
				env.WaitForRows(flushtest.SelectCounts, fmt.Sprintf("%d;0;%[1]d", tt.Want))
				env.WaitForStatus("the row counts as a backlog", func(s flush.Status) bool {
					return s.Busy+s.Dirty > 0 && s.Oldest > 0
				})
				reportsLocks := func(s flush.Status) bool {
					return slices.ContainsFunc(s.Members, func(m flush.Member) bool { return m.RowsLocked })
				}
				env.WaitForStatus("the worker reports the cause", reportsLocks)
				status := env.ReadStatus()
				assert.Equal(t, status.Parked, 0)
				assert.Len(t, status.Pauses, 0)

				_, err := appTx.ExecContext(t.Context(), "UPDATE counts SET note = 'held' WHERE id = 1")
				env.RequireNoError(err)
				env.RequireNoError(appTx.Commit())
				env.RequireNoError(env.NewEngine(env.Conn, nil).AwaitScans(t.Context()))
				if !tt.Take {
					env.WaitForStatus("everything is flushed", flushtest.IsFlushed)
				}
				env.AssertRows(flushtest.SelectCounts, fmt.Sprintf("%d;%[1]d;%[1]d", tt.Want))
				env.WaitForStatus("the cause is gone", func(s flush.Status) bool { return !reportsLocks(s) })
			}, tt.Mapping)
		})
	}
}

// The application can still change the other parents.
func TestLockedParentDelaysOnlyItsChildren(t *testing.T) {
	t.Parallel()
	m := flushtest.CounterCases()["added"].Mapping
	m.Table, m.Write = "child", flush.Upsert
	flushtest.ForDatabases(t, flushtest.DatabaseServers, func(t *testing.T, env *flushtest.Env) {
		env.CreateCounts()
		foreignKey := "FOREIGN KEY (id) REFERENCES counts (id)"
		if env.Database.Kind == sqlfence.Postgres {
			foreignKey += " DEFERRABLE INITIALLY DEFERRED" // as Django creates it
		}
		env.Exec("CREATE TABLE child (id bigint PRIMARY KEY, n bigint, " + foreignKey + ")")
		appTx := env.HoldLocks("SELECT id FROM counts WHERE id = 2 FOR UPDATE")

		env.Do("HSET", "n", 1, 5, 2, 5, 3, 5)
		env.StartWorker("a", env.NewSink(env.Database.Open(t)), nil) // its lock timeout would outlast the test
		env.WaitForRows("SELECT id FROM child ORDER BY id", "1;3")

		_, err := appTx.ExecContext(t.Context(), "UPDATE counts SET note = 'held'")
		env.RequireNoError(err)
		env.RequireNoError(appTx.Commit())
		env.WaitForRows("SELECT n FROM child", "5;5;5")
	}, m)
}

// Twenty rows rotate their unique values: first in a new term, and then while one of them is locked.
func TestDeferredConstraintGetsTheWholeBatch(t *testing.T) {
	t.Parallel()
	flushtest.ForDatabases(t, []string{"PostgreSQL"}, func(t *testing.T, env *flushtest.Env) {
		env.Exec("CREATE TABLE counts (id bigint PRIMARY KEY, n bigint UNIQUE DEFERRABLE INITIALLY DEFERRED)")
		env.Exec("INSERT INTO counts SELECT i, i FROM generate_series(0, 19) AS i")
		const rotate = "for i = 0, 19 do redis.call('HSET', 'n', i, (i + ARGV[1]) % 20) end"

		env.Do("EVAL", rotate, 0, 1)
		env.StartWorker("a", env.Sink, nil)
		env.WaitForRows("SELECT count(*) FROM counts WHERE n = (id + 1) % 20", "20")

		appTx := env.HoldLocks("SELECT id FROM counts WHERE id = 7 FOR UPDATE")
		env.Do("EVAL", rotate, 0, 2)
		env.WaitForStatus("the key waits", func(s flush.Status) bool { return s.Waiting == 1 })
		env.RequireNoError(appTx.Commit())
		env.WaitForRows("SELECT count(*) FROM counts WHERE n = (id + 2) % 20", "20")
	}, flushtest.CounterCases()["copied"].Mapping)
}

// This also covers deletes, sets, and databases whose default isolation level is stricter than the worker's.
func TestPassReportsBusyRows(t *testing.T) {
	t.Parallel()
	testcost.Long(t, "tests that wait for five seconds")
	tags := flush.Mapping{
		Keys: "tags:{id}", Source: flush.Sets, Table: "tag", Create: true,
		Key: flushtest.Players().Key, Columns: flushtest.Columns("member text"),
	}
	databases := slices.Concat(storetest.Variants[1:], flushtest.DatabaseServers)
	flushtest.ForDatabases(t, databases, func(t *testing.T, env *flushtest.Env) {
		for id := range 4 {
			env.SetMarked(fmt.Sprint("player:", id), "points", "1")
			env.DoMarked(fmt.Sprint("tags:", id), "SADD", "a", "b")
		}
		s := env.NewSession()
		env.RunPassWith(s)

		appTxs := []*sql.Tx{
			env.HoldLocks("UPDATE player SET name = 'held' WHERE id = 1"),
			env.HoldLocks("UPDATE player SET name = 'held' WHERE id = 2"),
			env.HoldLocks("UPDATE tag SET lockkeeper_version = 0 WHERE id = 1 AND member = 'a'"),
		}
		for id := range 2 {
			env.SetMarked(fmt.Sprint("player:", id), "points", "2")
			env.DeleteMarked(fmt.Sprint("player:", id+2))
			env.DoMarked(fmt.Sprint("tags:", id), "SREM", "a")
		}

		_, err := s.Pass(t.Context())
		assert.ErrorContains(t, err, "has locked")
		for _, appTx := range appTxs {
			env.RequireNoError(appTx.Commit())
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
	for _, name := range []string{"copied", "added"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			flushtest.ForDatabases(t, []string{"PostgreSQL"}, func(t *testing.T, env *flushtest.Env) {
				env.CreateCounts()
				operator := env.NewEngine(env.Conn, nil)
				s := env.NewSession()
				appTx := env.HoldLocks("UPDATE counts SET note = 'held' WHERE id = 2")
				env.Do("HSET", "n", 1, 5, 2, 5, 3, 5)

				env.RequireNoError(operator.Pause(t.Context(), flush.Pause{Table: "player"}))
				_, err := s.Pass(t.Context())
				assert.ErrorContains(t, err, "has locked", "with another mapping paused")

				env.RequireNoError(operator.Pause(t.Context(), flush.Pause{Table: "counts"}))
				_, err = s.Pass(t.Context())
				assert.NoError(t, err, "with the locked row's mapping paused")

				env.RequireNoError(appTx.Commit())
				env.AssertRows(flushtest.SelectCounts, "5;0;5")
			}, flushtest.CounterCases()[name].Mapping, flushtest.Players())
		})
	}
}

func TestLockedSQLiteFileFailsThePass(t *testing.T) {
	t.Parallel()
	env := flushtest.NewEnv(t, flushtest.StartRedis(t))
	dsn := "file:" + env.File + "?_txlock=immediate&_pragma=busy_timeout(10)"
	env.Sink = env.NewSink(flushtest.OpenDSN(t, "sqlite", dsn))
	s := env.NewSession()
	appTx := env.HoldLocks("DELETE FROM player")
	env.SetMarked("player:1", "points", "1")

	const sqliteBusy = "5"
	_, err := s.Pass(t.Context())
	assert.Equal(t, flush.ErrorCode(err), sqliteBusy, err)

	env.RequireNoError(appTx.Commit())
	env.AssertStats(env.RunPassWith(s), flush.Stats{Keys: 1, Upserts: 1})
}

// One worker is active when the table is locked, and the next one starts before it is unlocked.
func TestLockedTableDelaysOnlyItself(t *testing.T) {
	t.Parallel()
	flushtest.ForDatabases(t, flushtest.DatabaseServers, func(t *testing.T, env *flushtest.Env) {
		env.CreateCounts()
		env.Do("HSET", "n", 1, 1)
		first := env.StartWorker("a", env.Sink, nil)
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

		const entries, existingRows = 300, 3
		env.Do("EVAL", "for i = 1, tonumber(ARGV[1]) do redis.call('HINCRBY', 'n', i, 1) end", 0, entries)
		for points := range 2 {
			env.SetMarked("player:1", "points", fmt.Sprint(points))
			env.WaitForRows(flushtest.SelectPlayers, fmt.Sprint("1 - ", points))
			env.WaitForStatus("the entries wait", func(s flush.Status) bool { return s.Busy == entries })
		}

		first.Stop()
		env.StartWorker("a", env.Sink, nil)
		env.SetMarked("player:1", "points", "2")
		env.WaitForRows(flushtest.SelectPlayers, "1 - 2")

		_, err = conn.ExecContext(t.Context(), unlock)
		env.RequireNoError(err)
		env.RequireNoError(env.NewEngine(env.Conn, nil).AwaitScans(t.Context()))
		env.AssertRows(flushtest.SelectCounts, "2;1;1")
		env.AssertDirtyAndParked(0, entries-existingRows)
	}, flushtest.CounterCases()["added"].Mapping, flushtest.Players())
}

// A single transaction for all 100 entries would take two seconds.
func TestSlowRowsGetSmallTransactions(t *testing.T) {
	t.Parallel()
	slow := flush.Mapping{
		Keys: "log", Source: flush.Lists, Take: true, Name: "slow", Values: flushtest.Columns("n int64 value"),
		SQL: []string{"INSERT INTO slow SELECT CAST(:n AS bigint), txid_current() FROM pg_sleep(0.02)"},
	}
	for _, tt := range []struct{ batch, maxEntries int }{{batch: 0, maxEntries: 20}, {batch: 100, maxEntries: 50}} {
		flushtest.ForDatabases(t, []string{"PostgreSQL"}, func(t *testing.T, env *flushtest.Env) {
			env.Exec("CREATE TABLE slow (n bigint, tx bigint)")
			env.Do("EVAL", "for i = 1, 100 do redis.call('RPUSH', 'log', i) end", 0)
			if tt.batch > 0 { // with a fixed batch size, only a timeout shrinks the transactions
				db := env.Database.Open(t)
				db.SetMaxOpenConns(1)
				storetest.Exec(t, db, "SET statement_timeout = '1500ms'")
				env.Sink = env.NewSink(db)
			}
			env.Config.Batch = tt.batch

			env.RunPass()

			env.AssertRows("SELECT sum(n) FROM slow", "5050")
			largest := storetest.QueryValue[int](t, env.DB, "SELECT count(*) FROM slow GROUP BY tx ORDER BY 1 DESC LIMIT 1")
			assert.LessOrEqual(t, largest, tt.maxEntries, "batch size", tt.batch)
		}, slow)
	}
}

// A Go program can pass a server that the binary refuses. SKIP LOCKED came with MariaDB 10.6:
// https://jira.mariadb.org/browse/MDEV-13115 and https://canmydb.pages.dev/features/skip-locked/
func TestMariaDBWithoutSkipLocked(t *testing.T) {
	testcost.Long(t, "the tests that need a database server of their own")
	t.Parallel()
	args := sqltest.Args("--version=10.5.9-MariaDB", "--general-log", "--log-output=TABLE")
	server := sqltest.Start(t, sqltest.MariaDB, args)
	database := storetest.Database{Kind: sqlfence.MariaDB, URL: server.NewDatabase(t)}
	env := flushtest.NewEnvOn(t, database, flushtest.StartRedis(t), flushtest.CounterCases()["copied"].Mapping)
	env.CreateCounts()
	appTx, err := env.DB.BeginTx(t.Context(), nil)
	env.RequireNoError(err)
	_, err = appTx.ExecContext(t.Context(), "UPDATE counts SET note = 'held' WHERE id = 2")
	env.RequireNoError(err)

	env.Do("HSET", "n", 1, 5, 2, 6, 3, 7)
	env.StartWorker("old", env.Sink, nil)
	env.WaitForRows(flushtest.SelectCounts, "5;0;7")

	env.RequireNoError(appTx.Commit())
	env.WaitForRows(flushtest.SelectCounts, "5;6;7")
	env.AssertRows("SELECT count(*) FROM mysql.general_log WHERE argument LIKE concat('%SKIP', ' LOCKED%')", "0")
}
