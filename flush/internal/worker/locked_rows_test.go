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
			flushtest.ForDatabases(t, flushtest.DatabaseServers, func(t *testing.T, w *flushtest.Env) {
				w.CreateCounts()
				app := w.HoldLocks("UPDATE counts SET note = 'held' WHERE id = 2")
				w.Do("HSET", "n", 1, 5, 2, 5, 3, 5)
				first := w.StartWorkerWithShortLockTimeout()
				w.WaitForRows(flushtest.SelectCounts, "5;0;5")
				first.Stop()
				w.Do("HSET", "n", 1, 7, 2, 7, 3, 7)
				w.StartWorkerWithShortLockTimeout()
				w.WaitForRows(flushtest.SelectCounts, fmt.Sprintf("%d;0;%[1]d", way.Want))
				w.WaitForStatus("the row counts as a backlog", func(s flush.Status) bool { return s.Busy+s.Dirty > 0 && s.Oldest > 0 })
				s := w.ReadStatus()
				assert.LessOrEqual(t, s.Parked, 0)
				assert.LessOrEqual(t, len(s.Pauses), 0)
				_, err := app.ExecContext(t.Context(), "UPDATE counts SET note = 'held' WHERE id = 1")
				w.RequireNoError(err)
				w.RequireNoError(app.Commit())
				w.RequireNoError(w.NewEngine(w.Conn, nil).AwaitScans(t.Context()))
				if !way.Take {
					w.WaitForStatus("everything is flushed", flushtest.IsFlushed)
				}
				w.AssertRows(flushtest.SelectCounts, fmt.Sprintf("%d;%[1]d;%[1]d", way.Want))
			}, way.Mapping)
		})
	}
}

// TestLockedParentCostsOnlyItsChildren: the application can go on changing the other parents.
func TestLockedParentCostsOnlyItsChildren(t *testing.T) {
	t.Parallel()
	m := flushtest.CounterCases()["added"].Mapping
	m.Table, m.Write = "child", flush.Upsert
	flushtest.ForDatabases(t, flushtest.DatabaseServers, func(t *testing.T, w *flushtest.Env) {
		w.CreateCounts()
		deferred := map[sqlfence.Dialect]string{sqlfence.Postgres: " DEFERRABLE INITIALLY DEFERRED"}[w.Database.Kind] // as Django makes it
		storetest.Exec(t, w.DB, "CREATE TABLE child (id bigint PRIMARY KEY, n bigint, FOREIGN KEY (id) REFERENCES counts (id)"+deferred+")")
		app := w.HoldLocks("SELECT id FROM counts WHERE id = 2 FOR UPDATE")
		w.Do("HSET", "n", 1, 5, 2, 5, 3, 5)
		w.StartWorker("a", w.NewSink(w.Database.Open(t)), nil) // a wait of its pool would outlast the test
		w.WaitForRows("SELECT id FROM child ORDER BY id", "1;3")
		_, err := app.ExecContext(t.Context(), "UPDATE counts SET note = 'held'")
		w.RequireNoError(err)
		w.RequireNoError(app.Commit())
		w.WaitForRows("SELECT n FROM child", "5;5;5")
	}, m)
}

// TestDeferredConstraintGetsTheWholeBatch: 20 rows rotate their values, first in a new term, then beside a lock.
func TestDeferredConstraintGetsTheWholeBatch(t *testing.T) {
	t.Parallel()
	flushtest.ForDatabases(t, []string{"PostgreSQL"}, func(t *testing.T, w *flushtest.Env) {
		storetest.Exec(t, w.DB, "CREATE TABLE counts (id bigint PRIMARY KEY, n bigint UNIQUE DEFERRABLE INITIALLY DEFERRED)")
		storetest.Exec(t, w.DB, "INSERT INTO counts SELECT i, i FROM generate_series(0, 19) AS i")
		const rotate = "for i = 0, 19 do redis.call('HSET', 'n', i, (i + ARGV[1]) % 20) end"
		w.Do("EVAL", rotate, 0, 1)
		w.StartWorkerWithShortLockTimeout()
		w.WaitForRows("SELECT count(*) FROM counts WHERE n = (id + 1) % 20", "20")
		app := w.HoldLocks("SELECT id FROM counts WHERE id = 7 FOR UPDATE")
		w.Do("EVAL", rotate, 0, 2)
		w.WaitForStatus("the key waits", func(s flush.Status) bool { return s.Waiting == 1 })
		w.RequireNoError(app.Commit())
		w.WaitForRows("SELECT count(*) FROM counts WHERE n = (id + 2) % 20", "20")
	}, flushtest.CounterCases()["copied"].Mapping)
}

// TestPassReportsBusyRows covers deletes and sets too, and databases whose default isolation is stricter than ours.
func TestPassReportsBusyRows(t *testing.T) {
	t.Parallel()
	testcost.Long(t, "tests that wait for five seconds")
	tags := flush.Mapping{Keys: "tags:{id}", Source: flush.Sets, Table: "tag", Create: true, Key: flushtest.Players().Key,
		Columns: []flush.Column{{Name: "member", Type: flush.Text}}}
	flushtest.ForDatabases(t, append(storetest.Variants[1:], flushtest.DatabaseServers...), func(t *testing.T, w *flushtest.Env) {
		for id := range 4 {
			w.SetMarked(fmt.Sprint("player:", id), "points", "1")
			_, err := w.Producer.Do(t.Context(), fmt.Sprint("tags:", id), "SADD", "a", "b")
			w.RequireNoError(err)
		}
		s := w.NewSession()
		w.RunPassWith(s)
		apps := []*sql.Tx{
			w.HoldLocks("UPDATE player SET name = 'held' WHERE id = 1"), w.HoldLocks("UPDATE player SET name = 'held' WHERE id = 2"),
			w.HoldLocks("UPDATE tag SET lockkeeper_version = 0 WHERE id = 1 AND member = 'a'"),
		}
		for id := range 2 {
			w.SetMarked(fmt.Sprint("player:", id), "points", "2")
			w.DeleteMarked(fmt.Sprint("player:", id+2))
			_, err := w.Producer.Do(t.Context(), fmt.Sprint("tags:", id), "SREM", "a")
			w.RequireNoError(err)
		}
		_, err := s.Pass(t.Context())
		assert.ErrorContains(t, err, "has locked", "with rows that are locked")
		for _, app := range apps {
			w.RequireNoError(app.Commit())
		}
		w.AssertRows(flushtest.SelectPlayers, "0 - 2;1 held 1;2 held 1")
		w.AssertRows("SELECT id FROM tag WHERE member = 'a' ORDER BY id", "1;2;3")
		w.WaitFor("a pass succeeds", func() bool {
			_, err := s.Pass(t.Context())
			return err == nil
		})
		w.AssertRows(flushtest.SelectPlayers, "0 - 2;1 - 2")
		w.AssertRows("SELECT id FROM tag WHERE member = 'a' ORDER BY id", "2;3")
		w.AssertDirtyAndParked(0, 0)
	}, flushtest.Players(), tags)
}

func TestPassWaitsForLockedRowsUnlessTheirMappingIsPaused(t *testing.T) {
	t.Parallel()
	testcost.Long(t, "tests that wait for five seconds")
	for _, way := range []string{"copied", "added"} {
		t.Run(way, func(t *testing.T) {
			t.Parallel()
			flushtest.ForDatabases(t, []string{"PostgreSQL"}, func(t *testing.T, w *flushtest.Env) {
				w.CreateCounts()
				operator := w.NewEngine(w.Conn, nil)
				s := w.NewSession()
				app := w.HoldLocks("UPDATE counts SET note = 'held' WHERE id = 2")
				w.Do("HSET", "n", 1, 5, 2, 5, 3, 5)

				w.RequireNoError(operator.Pause(t.Context(), flush.Pause{Table: "player"}))
				if _, err := s.Pass(t.Context()); err == nil || !strings.Contains(err.Error(), "has locked") {
					t.Errorf("with another mapping paused: got %v, want an error about the locked row", err)
				}
				w.RequireNoError(operator.Pause(t.Context(), flush.Pause{Table: "counts"}))
				_, err := s.Pass(t.Context())
				assert.NoError(t, err, "with the locked row's mapping paused")
				w.RequireNoError(app.Commit())
				w.AssertRows(flushtest.SelectCounts, "5;0;5")
			}, flushtest.CounterCases()[way].Mapping, flushtest.Players())
		})
	}
}

func TestLockedSQLiteFileFailsThePass(t *testing.T) {
	t.Parallel()
	w := flushtest.NewEnv(t, flushtest.StartRedis(t))
	w.Sink = w.NewSink(flushtest.OpenWithoutSettings(t, "sqlite", "file:"+w.File+"?_txlock=immediate&_pragma=busy_timeout(10)"))
	s, app := w.NewSession(), w.HoldLocks("DELETE FROM player")
	w.SetMarked("player:1", "points", "1")
	_, err := s.Pass(t.Context())
	assert.Equal(t, flush.ErrorCode(err), "5", err)
	w.RequireNoError(app.Commit())
	w.AssertStats(w.RunPassWith(s), flush.Stats{Keys: 1, Upserts: 1})
}

// TestLockedTableCostsOnlyItself: one worker is at work when the table is locked, and the next one begins meanwhile.
func TestLockedTableCostsOnlyItself(t *testing.T) {
	t.Parallel()
	flushtest.ForDatabases(t, flushtest.DatabaseServers, func(t *testing.T, w *flushtest.Env) {
		w.CreateCounts()
		w.Do("HSET", "n", 1, 1)
		first := w.StartWorkerWithShortLockTimeout()
		w.WaitForRows(flushtest.SelectCounts, "1;0;0")
		conn, err := w.DB.Conn(t.Context())
		w.RequireNoError(err)
		defer conn.Close()
		lock, unlock := "LOCK TABLES counts WRITE", "UNLOCK TABLES"
		if w.Database.Kind == sqlfence.Postgres {
			lock, unlock = "BEGIN; LOCK TABLE counts", "COMMIT"
		}
		_, err = conn.ExecContext(t.Context(), lock)
		w.RequireNoError(err)
		w.Do("EVAL", "for i = 1, 300 do redis.call('HINCRBY', 'n', i, 1) end", 0)
		for points := range 2 {
			w.SetMarked("player:1", "points", fmt.Sprint(points))
			w.WaitForRows(flushtest.SelectPlayers, fmt.Sprint("1 - ", points))
			w.WaitForStatus("the entries wait", func(s flush.Status) bool { return s.Busy == 300 })
		}
		first.Stop()
		w.StartWorkerWithShortLockTimeout()
		w.SetMarked("player:1", "points", "2")
		w.WaitForRows(flushtest.SelectPlayers, "1 - 2")
		_, err = conn.ExecContext(t.Context(), unlock)
		w.RequireNoError(err)
		w.RequireNoError(w.NewEngine(w.Conn, nil).AwaitScans(t.Context()))
		w.AssertRows(flushtest.SelectCounts, "2;1;1")
		w.AssertDirtyAndParked(0, 297)
	}, flushtest.CounterCases()["added"].Mapping, flushtest.Players())
}

// TestSlowRowsGetSmallTransactions: all 100 entries would take two seconds.
func TestSlowRowsGetSmallTransactions(t *testing.T) {
	t.Parallel()
	slow := flush.Mapping{Keys: "log", Source: flush.Lists, Take: true, Name: "slow", Values: []flush.Column{{Name: "n", Field: "value", Type: flush.Int64}},
		SQL: []string{"INSERT INTO slow SELECT CAST(:n AS bigint), txid_current() FROM pg_sleep(0.02)"}}
	for batch, most := range map[int]int{0: 20, 100: 50} {
		flushtest.ForDatabases(t, []string{"PostgreSQL"}, func(t *testing.T, w *flushtest.Env) {
			storetest.Exec(t, w.DB, "CREATE TABLE slow (n bigint, tx bigint)")
			w.Do("EVAL", "for i = 1, 100 do redis.call('RPUSH', 'log', i) end", 0)
			if batch > 0 { // only a timeout makes its transactions smaller
				db := w.Database.Open(t)
				db.SetMaxOpenConns(1)
				storetest.Exec(t, db, "SET statement_timeout = '1500ms'")
				w.Sink = w.NewSink(db)
			}
			w.Config.Batch = batch
			w.RunPass()
			w.AssertRows(fmt.Sprintf("SELECT sum(total), max(entries) <= %d FROM (SELECT sum(n) AS total, count(*) AS entries FROM slow GROUP BY tx) AS each_tx", most), "5050 1")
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
	w := flushtest.NewEnvOn(t, place, flushtest.StartRedis(t), flushtest.CounterCases()["copied"].Mapping)
	w.CreateCounts()
	app, err := w.DB.BeginTx(t.Context(), nil)
	w.RequireNoError(err)
	_, err = app.ExecContext(t.Context(), "UPDATE counts SET note = 'held' WHERE id = 2")
	w.RequireNoError(err)
	w.Do("HSET", "n", 1, 5, 2, 6, 3, 7)
	w.StartWorker("old", w.Sink, nil)
	w.WaitForRows(flushtest.SelectCounts, "5;0;7")
	w.RequireNoError(app.Commit())
	w.WaitForRows(flushtest.SelectCounts, "5;6;7")
	w.AssertRows("SELECT count(*) FROM mysql.general_log WHERE argument LIKE concat('%SKIP', ' LOCKED%')", "0")
}
