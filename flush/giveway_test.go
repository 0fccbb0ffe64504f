package flush_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/sqltest"
	"github.com/lockkeeper/lockkeeper/internal/storetest"
	"github.com/lockkeeper/lockkeeper/internal/testcost"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// TestBusyRowCostsOnlyItself: the other rows are written, the application can change them, and the entries for the busy
// row arrive once and in their order, also with another worker.
func TestBusyRowCostsOnlyItself(t *testing.T) {
	t.Parallel()
	for name, way := range flushtest.WaysToCount() {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			flushtest.OnDatabases(t, flushtest.DatabaseServers, func(t *testing.T, w *flushtest.World) {
				w.CreateCounts()
				app := w.HoldLocks("UPDATE counts SET note = 'held' WHERE id = 2")
				w.Do("HSET", "n", 1, 5, 2, 5, 3, 5)
				first := w.StartImpatientWorker()
				w.AwaitRows(flushtest.SelectCounts, "5;0;5")
				first.Stop()
				w.Do("HSET", "n", 1, 7, 2, 7, 3, 7)
				w.StartImpatientWorker()
				w.AwaitRows(flushtest.SelectCounts, fmt.Sprintf("%d;0;%[1]d", way.Want))
				w.AwaitStatus("the row counts as a backlog", func(s flush.Status) bool { return s.Busy+s.Dirty > 0 && s.Oldest > 0 })
				if s := w.ReadStatus(); s.Parked > 0 || len(s.Pauses) > 0 {
					t.Errorf("got %+v", s)
				}
				_, err := app.ExecContext(t.Context(), "UPDATE counts SET note = 'held' WHERE id = 1")
				w.Must(err)
				w.Must(app.Commit())
				w.Must(w.NewEngine(w.Conn, nil).AwaitScans(t.Context()))
				if !way.Take {
					w.AwaitStatus("everything is flushed", flushtest.IsFlushed)
				}
				w.WantRows(flushtest.SelectCounts, fmt.Sprintf("%d;%[1]d;%[1]d", way.Want))
			}, way.Mapping)
		})
	}
}

// TestBusyRowRepeatsNoOtherEntry: while an entry waits, the application takes back what the flush has done to other rows.
func TestBusyRowRepeatsNoOtherEntry(t *testing.T) {
	t.Parallel()
	stream := flush.Mapping{Keys: "n", Source: flush.Streams, Table: "counts", Write: flush.Update,
		Key: []flush.Column{{Name: "id", Field: "row", Type: flush.Int64}}, Columns: []flush.Column{{Name: "n", Type: flush.Int64}}}
	for fill, m := range map[string]flush.Mapping{
		"for i = 1, 2500 do redis.call('XADD', 'n', '*', 'row', 1 + i % 3, 'n', i) end": stream,
		"redis.call('HSET', 'n', 1, 2499, 2, 2500, 3, 2498)":                            flushtest.WaysToCount()["copied"].Mapping,
	} {
		flushtest.OnDatabases(t, []string{"PostgreSQL"}, func(t *testing.T, w *flushtest.World) {
			w.CreateCounts()
			app := w.HoldLocks("UPDATE counts SET note = 'held' WHERE id = 2")
			w.Do("EVAL", fill, 0)
			w.StartImpatientWorker()
			w.AwaitRows(flushtest.SelectCounts, "2499;0;2498")
			w.AwaitStatus("the key waits", func(s flush.Status) bool { return s.Waiting == 1 })
			storetest.Exec(t, w.DB, "UPDATE counts SET n = -1 WHERE id <> 2")
			w.Must(app.Commit())
			w.AwaitStatus("everything is flushed", flushtest.IsFlushed)
			w.WantRows(flushtest.SelectCounts, "-1;2500;-1")
		}, m)
	}
}

// TestLockedParentCostsOnlyItsChildren: the application can go on changing the other parents.
func TestLockedParentCostsOnlyItsChildren(t *testing.T) {
	t.Parallel()
	m := flushtest.WaysToCount()["added"].Mapping
	m.Table, m.Write = "child", flush.Upsert
	flushtest.OnDatabases(t, flushtest.DatabaseServers, func(t *testing.T, w *flushtest.World) {
		w.CreateCounts()
		deferred := map[sqlfence.Dialect]string{sqlfence.Postgres: " DEFERRABLE INITIALLY DEFERRED"}[w.Place.Kind] // as Django makes it
		storetest.Exec(t, w.DB, "CREATE TABLE child (id bigint PRIMARY KEY, n bigint, FOREIGN KEY (id) REFERENCES counts (id)"+deferred+")")
		app := w.HoldLocks("SELECT id FROM counts WHERE id = 2 FOR UPDATE")
		w.Do("HSET", "n", 1, 5, 2, 5, 3, 5)
		w.StartWorker("a", w.NewSink(w.Place.Open(t)), nil) // a wait of its pool would outlast the test
		w.AwaitRows("SELECT id FROM child ORDER BY id", "1;3")
		_, err := app.ExecContext(t.Context(), "UPDATE counts SET note = 'held'")
		w.Must(err)
		w.Must(app.Commit())
		w.AwaitRows("SELECT n FROM child", "5;5;5")
	}, m)
}

// TestChangesWaitForThoseTheyHavePassed: an insert waits for its locked parent. Without it, a later change would find no
// row to update, or a unique value that is still in use. The stream loses the entry that waits.
func TestChangesWaitForThoseTheyHavePassed(t *testing.T) {
	t.Parallel()
	orders := flush.Mapping{Keys: "orders", Source: flush.Streams, Table: "orders", Key: []flush.Column{{Name: "id", Field: "order", Type: flush.Int64}},
		Columns: []flush.Column{{Name: "account", Type: flush.Int64}, {Name: "code", Type: flush.Int64}}}
	views := flushtest.WaysToCount()["added"].Mapping
	views.Table, views.NoRow = "orders", flush.NoRowDrop
	flushtest.OnDatabases(t, flushtest.DatabaseServers, func(t *testing.T, w *flushtest.World) {
		w.CreateCounts()
		storetest.Exec(t, w.DB, "CREATE TABLE orders (id bigint PRIMARY KEY, account bigint, code bigint UNIQUE, n bigint DEFAULT 0, FOREIGN KEY (account) REFERENCES counts (id))")
		storetest.Exec(t, w.DB, "INSERT INTO orders (id, account, code) VALUES (1, 1, 7)")
		apps := []*sql.Tx{w.HoldLocks("SELECT id FROM counts WHERE id = 2 FOR UPDATE"), w.HoldLocks("SELECT id FROM orders WHERE id = 1 FOR UPDATE")}
		for _, order := range [][]int{{1, 1, 8}, {2, 2, 9}, {3, 1, 7}, {4, 1, 4}} {
			w.Do("XADD", "orders", "*", "order", order[0], "account", order[1], "code", order[2])
		}
		w.StartImpatientWorker()
		w.AwaitRows("SELECT id FROM orders ORDER BY id", "1;4")
		w.AwaitStatus("the stream waits", func(s flush.Status) bool { return s.Waiting == 1 })
		w.Do("DEL", "orders")
		w.Do("HSET", "n", 2, 5)
		w.AwaitStatus("the increment waits", func(s flush.Status) bool { return s.Busy == 1 })
		for _, app := range apps {
			w.Must(app.Commit())
		}
		w.AwaitRows("SELECT id, code, n FROM orders ORDER BY id", "1 8 0;2 9 5;3 7 0;4 4 0")
	}, orders, views)
}

// TestDeferredConstraintGetsTheWholeBatch: 20 rows rotate their values, first in a new term, then beside a lock.
func TestDeferredConstraintGetsTheWholeBatch(t *testing.T) {
	t.Parallel()
	flushtest.OnDatabases(t, []string{"PostgreSQL"}, func(t *testing.T, w *flushtest.World) {
		storetest.Exec(t, w.DB, "CREATE TABLE counts (id bigint PRIMARY KEY, n bigint UNIQUE DEFERRABLE INITIALLY DEFERRED)")
		storetest.Exec(t, w.DB, "INSERT INTO counts SELECT i, i FROM generate_series(0, 19) AS i")
		const rotate = "for i = 0, 19 do redis.call('HSET', 'n', i, (i + ARGV[1]) % 20) end"
		w.Do("EVAL", rotate, 0, 1)
		w.StartImpatientWorker()
		w.AwaitRows("SELECT count(*) FROM counts WHERE n = (id + 1) % 20", "20")
		app := w.HoldLocks("SELECT id FROM counts WHERE id = 7 FOR UPDATE")
		w.Do("EVAL", rotate, 0, 2)
		w.AwaitStatus("the key waits", func(s flush.Status) bool { return s.Waiting == 1 })
		w.Must(app.Commit())
		w.AwaitRows("SELECT count(*) FROM counts WHERE n = (id + 2) % 20", "20")
	}, flushtest.WaysToCount()["copied"].Mapping)
}

// TestPassReportsBusyRows covers deletes and sets too, and databases whose default isolation is stricter than ours.
func TestPassReportsBusyRows(t *testing.T) {
	t.Parallel()
	testcost.Long(t, "tests that wait for five seconds")
	tags := flush.Mapping{Keys: "tags:{id}", Source: flush.Sets, Table: "tag", Create: true, Key: flushtest.Players().Key,
		Columns: []flush.Column{{Name: "member", Type: flush.Text}}}
	flushtest.OnDatabases(t, append(storetest.Variants[1:], flushtest.DatabaseServers...), func(t *testing.T, w *flushtest.World) {
		for id := range 4 {
			w.SetMarked(fmt.Sprint("player:", id), "points", "1")
			_, err := w.Producer.Do(t.Context(), fmt.Sprint("tags:", id), "SADD", "a", "b")
			w.Must(err)
		}
		s := w.NewSession()
		w.PassOf(s)
		apps := []*sql.Tx{
			w.HoldLocks("UPDATE player SET name = 'held' WHERE id = 1"), w.HoldLocks("UPDATE player SET name = 'held' WHERE id = 2"),
			w.HoldLocks("UPDATE tag SET lockkeeper_version = 0 WHERE id = 1 AND member = 'a'"),
		}
		for id := range 2 {
			w.SetMarked(fmt.Sprint("player:", id), "points", "2")
			w.DeleteMarked(fmt.Sprint("player:", id+2))
			_, err := w.Producer.Do(t.Context(), fmt.Sprint("tags:", id), "SREM", "a")
			w.Must(err)
		}
		_, err := s.Pass(t.Context())
		if err == nil || !strings.Contains(err.Error(), "has locked") {
			t.Errorf("with rows that are locked: %v", err)
		}
		for _, app := range apps {
			w.Must(app.Commit())
		}
		w.WantRows(flushtest.SelectPlayers, "0 - 2;1 held 1;2 held 1")
		w.WantRows("SELECT id FROM tag WHERE member = 'a' ORDER BY id", "1;2;3")
		w.Await("a pass succeeds", func() bool {
			_, err := s.Pass(t.Context())
			return err == nil
		})
		w.WantRows(flushtest.SelectPlayers, "0 - 2;1 - 2")
		w.WantRows("SELECT id FROM tag WHERE member = 'a' ORDER BY id", "2;3")
		w.WantDirtyAndParked(0, 0)
	}, flushtest.Players(), tags)
}

func TestLockedSQLiteFileFailsThePass(t *testing.T) {
	t.Parallel()
	w := flushtest.NewWorld(t, flushtest.StartRedis(t))
	w.Sink = w.NewSink(flushtest.OpenWithoutSettings(t, "sqlite", "file:"+w.File+"?_txlock=immediate&_pragma=busy_timeout(10)"))
	s, app := w.NewSession(), w.HoldLocks("DELETE FROM player")
	w.SetMarked("player:1", "points", "1")
	if _, err := s.Pass(t.Context()); flush.ErrorCode(err) != "5" {
		t.Errorf("got %v, want SQLITE_BUSY", err)
	}
	w.Must(app.Commit())
	w.WantStats(w.PassOf(s), flush.Stats{Keys: 1, Upserts: 1})
}

// TestRowThatIsNeverFreeIsWritten: transactions of the application stand in line for one row.
func TestRowThatIsNeverFreeIsWritten(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"added", "sql"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			flushtest.OnDatabases(t, flushtest.DatabaseServers, func(t *testing.T, w *flushtest.World) {
				w.CreateCounts()
				var apps sync.WaitGroup
				done := make(chan struct{})
				defer apps.Wait()
				defer close(done)
				first := w.HoldLocks("UPDATE counts SET note = 'held' WHERE id = 2")
				for range 3 {
					db := w.Place.Open(t)
					apps.Go(func() { holdInTurns(t, db, done) })
				}
				w.Do("HSET", "n", 2, 5)
				w.StartImpatientWorker()
				w.AwaitStatus("the entry waits", func(s flush.Status) bool { return s.Busy > 0 })
				w.Must(first.Commit())
				w.AwaitRows(flushtest.SelectCounts, "0;5;0")
			}, flushtest.WaysToCount()[name].Mapping)
		})
	}
}

func holdInTurns(t *testing.T, db *sql.DB, done chan struct{}) {
	for {
		tx, err := db.BeginTx(t.Context(), nil)
		if err != nil {
			t.Error(err)
			return
		}
		_, _ = tx.ExecContext(t.Context(), "UPDATE counts SET note = 'held' WHERE id = 2") // it may time out behind the first holder
		select {
		case <-done:
			_ = tx.Rollback()
			return
		case <-time.After(30 * time.Millisecond):
			_ = tx.Rollback()
		}
	}
}

// TestLockedTableCostsOnlyItself: one worker is at work when the table is locked, and the next one begins meanwhile.
func TestLockedTableCostsOnlyItself(t *testing.T) {
	t.Parallel()
	flushtest.OnDatabases(t, flushtest.DatabaseServers, func(t *testing.T, w *flushtest.World) {
		w.CreateCounts()
		w.Do("HSET", "n", 1, 1)
		first := w.StartImpatientWorker()
		w.AwaitRows(flushtest.SelectCounts, "1;0;0")
		conn, err := w.DB.Conn(t.Context())
		w.Must(err)
		defer conn.Close()
		lock, unlock := "LOCK TABLES counts WRITE", "UNLOCK TABLES"
		if w.Place.Kind == sqlfence.Postgres {
			lock, unlock = "BEGIN; LOCK TABLE counts", "COMMIT"
		}
		_, err = conn.ExecContext(t.Context(), lock)
		w.Must(err)
		w.Do("EVAL", "for i = 1, 300 do redis.call('HINCRBY', 'n', i, 1) end", 0)
		for points := range 2 {
			w.SetMarked("player:1", "points", fmt.Sprint(points))
			w.AwaitRows(flushtest.SelectPlayers, fmt.Sprint("1 - ", points))
			w.AwaitStatus("the entries wait", func(s flush.Status) bool { return s.Busy == 300 })
		}
		first.Stop()
		w.StartImpatientWorker()
		w.SetMarked("player:1", "points", "2")
		w.AwaitRows(flushtest.SelectPlayers, "1 - 2")
		_, err = conn.ExecContext(t.Context(), unlock)
		w.Must(err)
		w.Must(w.NewEngine(w.Conn, nil).AwaitScans(t.Context()))
		w.WantRows(flushtest.SelectCounts, "2;1;1")
		w.WantDirtyAndParked(0, 297)
	}, flushtest.WaysToCount()["added"].Mapping, flushtest.Players())
}

// TestSlowRowsGetSmallTransactions: all 100 entries would take two seconds.
func TestSlowRowsGetSmallTransactions(t *testing.T) {
	t.Parallel()
	slow := flush.Mapping{Keys: "log", Source: flush.Lists, Take: true, Name: "slow", Values: []flush.Column{{Name: "n", Field: "value", Type: flush.Int64}},
		SQL: []string{"INSERT INTO slow SELECT CAST(:n AS bigint), txid_current() FROM pg_sleep(0.02)"}}
	for batch, most := range map[int]int{0: 20, 100: 50} {
		flushtest.OnDatabases(t, []string{"PostgreSQL"}, func(t *testing.T, w *flushtest.World) {
			storetest.Exec(t, w.DB, "CREATE TABLE slow (n bigint, tx bigint)")
			w.Do("EVAL", "for i = 1, 100 do redis.call('RPUSH', 'log', i) end", 0)
			if batch > 0 { // only a timeout makes its transactions smaller
				db := w.Place.Open(t)
				db.SetMaxOpenConns(1)
				storetest.Exec(t, db, "SET statement_timeout = '1500ms'")
				w.Sink = w.NewSink(db)
			}
			w.Config.Batch = batch
			w.Pass()
			w.WantRows(fmt.Sprintf("SELECT sum(total), max(entries) <= %d FROM (SELECT sum(n) AS total, count(*) AS entries FROM slow GROUP BY tx) AS each_tx", most), "5050 1")
		}, slow)
	}
}

// countUpdates makes the table audit, which gets a row for each update of a row of the table.
func countUpdates(w *flushtest.World, table string) {
	storetest.Exec(w.T, w.DB, "CREATE TABLE IF NOT EXISTS audit (n int)")
	trigger := "CREATE TRIGGER audit_" + table + " AFTER UPDATE ON " + table + " FOR EACH ROW "
	if w.Place.Kind != sqlfence.Postgres {
		storetest.Exec(w.T, w.DB, trigger+"BEGIN INSERT INTO audit VALUES (1); END")
		return
	}
	storetest.Exec(w.T, w.DB, "CREATE OR REPLACE FUNCTION audit() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN INSERT INTO audit VALUES (1); RETURN NEW; END'")
	storetest.Exec(w.T, w.DB, trigger+"EXECUTE FUNCTION audit()")
}

func TestRowDecidesWhetherItIsWritten(t *testing.T) {
	t.Parallel()
	now, id := flush.Now, flushtest.Players().Key
	clock := flush.Column{Name: "seen", Type: flush.Timestamp, Default: &now}
	mirror := flushtest.Players()
	mirror.Columns = append(mirror.Columns, clock, flush.Column{Name: "doc", Type: flush.JSON}, flush.Column{Name: "share", Type: flush.Float64})
	ranks := flush.Mapping{Keys: "ranks:{id}", Source: flush.SortedSets, Table: "ranks", Create: true, Key: id,
		Columns: []flush.Column{{Name: "member", Type: flush.Text}, {Name: "score", Type: flush.Int64}}}
	board := flush.Mapping{Keys: "board", Source: flush.SortedSets, Each: &flush.Each{Name: "{id}"}, Table: "board", Create: true, Key: id,
		Columns: []flush.Column{{Name: "score", Type: flush.Int64}, clock}}
	best := flush.Mapping{Keys: "best", Each: &flush.Each{Name: "{id}"}, Take: true, Table: "best", Create: true, Key: id,
		Columns: []flush.Column{{Name: "n", Field: "value", Type: flush.Int64, Merge: flush.Max}}}
	visits := flush.Mapping{Keys: "visit:{id}", Source: flush.Strings, Table: "visit", Create: true, Key: id,
		Columns: []flush.Column{{Name: "seen", Type: flush.Timestamp, Constant: &now}}}
	flushtest.OnEachDatabase(t, func(t *testing.T, w *flushtest.World) {
		for _, m := range w.Config.Mappings {
			countUpdates(w, m.Table)
		}
		s := w.NewSession()
		change := func(updates int, key string, command ...string) {
			t.Helper()
			_, err := w.Producer.Do(t.Context(), key, command[0], command[1:]...)
			w.Must(err)
			w.PassUntilIdle(s)
			w.WantRows("SELECT count(*) FROM audit", fmt.Sprint(updates))
			storetest.Exec(t, w.DB, "DELETE FROM audit")
		}
		change(0, "player:1", "HSET", "points", "1", "doc", `{"b": 1,  "a": 2}`, "share", "0.1")
		time.Sleep(2 * time.Millisecond)        // so that the clock has moved
		change(1, "player:1", "EXPIRE", "1000") // the application's own mark sets the time
		_, err := w.NewEngine(w.Conn, nil).Resync(t.Context(), "player", nil)
		w.Must(err)
		change(0, "best", "DEL") // a worker's mark does not
		change(1, "player:1", "HSET", "points", "2")
		change(1, "player:1", "HSET", "seen", "2020-01-01T00:00:00Z") // this is no value of the clock
		change(0, "ranks:1", "ZADD", "1", "a", "2", "b", "3", "c")
		change(1, "ranks:1", "ZADD", "5", "a")
		change(0, "ranks:1", "ZREM", "b")
		w.WantRows("SELECT member, score FROM ranks ORDER BY member", "a 5;c 3")
		change(0, "best", "HSET", "1", "5")
		change(0, "best", "HSET", "1", "4")
		change(1, "best", "HSET", "1", "6")
		change(0, "visit:1", "SET", "x")
		change(1, "visit:1", "SET", "x") // the mapping has no other column
		change(0, "board", "ZADD", "1", "1", "2", "2", "3", "3")
		s = w.NewSession()
		change(1, "board", "ZINCRBY", "1", "1")
		storetest.Exec(t, w.DB, "DELETE FROM board WHERE id = 2")
		change(1, "board", "ZINCRBY", "1", "1")
		w.WantRows("SELECT score FROM board ORDER BY id", "3;2;3")
	}, mirror, ranks, board, best, visits)
}

func TestTriggerRevivesTheRowOfAKeyThatReturns(t *testing.T) {
	t.Parallel()
	m := flushtest.Players()
	m.Create = false
	flushtest.OnDatabases(t, []string{"SQLite", "PostgreSQL"}, func(t *testing.T, w *flushtest.World) {
		storetest.Exec(t, w.DB, "CREATE TABLE player (id bigint PRIMARY KEY, name text, score bigint, gone int DEFAULT 0)")
		triggers := `CREATE TRIGGER hide BEFORE DELETE ON player BEGIN UPDATE player SET gone = 1 WHERE id = OLD.id; SELECT RAISE(IGNORE); END;
			CREATE TRIGGER show AFTER UPDATE OF score ON player BEGIN UPDATE player SET gone = 0 WHERE id = OLD.id; END`
		if w.Place.Kind == sqlfence.Postgres {
			triggers = `CREATE FUNCTION hide() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN UPDATE player SET gone = 1 WHERE id = OLD.id; RETURN NULL; END';
				CREATE FUNCTION show() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN NEW.gone = 0; RETURN NEW; END';
				CREATE TRIGGER hide BEFORE DELETE ON player FOR EACH ROW EXECUTE FUNCTION hide();
				CREATE TRIGGER show BEFORE UPDATE OF score ON player FOR EACH ROW EXECUTE FUNCTION show()`
		}
		storetest.Exec(t, w.DB, triggers)
		for range 2 {
			w.SetMarked("player:1", "points", "1")
			w.Pass()
			w.WantRows("SELECT gone FROM player", "0")
			w.DeleteMarked("player:1")
			w.Pass()
			w.WantRows("SELECT gone FROM player", "1")
		}
	}, m)
}

func TestCommitIsDurable(t *testing.T) {
	t.Parallel()
	m := flush.Mapping{Keys: "log", Source: flush.Lists, Take: true, Name: "log", Values: []flush.Column{{Name: "value", Type: flush.Text}},
		SQL: []string{"INSERT INTO log VALUES (:value, current_setting('synchronous_commit'))"}}
	flushtest.OnDatabases(t, []string{"PostgreSQL"}, func(t *testing.T, w *flushtest.World) {
		storetest.Exec(t, w.DB, "CREATE TABLE log (session text, flush text)")
		db := w.Place.Open(t)
		db.SetMaxOpenConns(1)
		w.Sink = w.NewSink(db)
		for _, setting := range []string{"off", "remote_apply"} {
			storetest.Exec(t, db, "SET synchronous_commit = "+setting)
			w.Do("RPUSH", "log", setting)
			w.Pass()
		}
		w.WantRows("SELECT * FROM log ORDER BY 1", "off on;remote_apply remote_apply")
	}, m)
}

// The trigger makes each refusal as slow as it is on a busy machine.
func TestRetriesOfRowsWithoutParentsAreRationed(t *testing.T) {
	t.Parallel()
	const orphans = 150
	for name, takes := range map[string]bool{"marked": false, "taken": true} {
		m := flush.Mapping{Keys: "child:{id}", Source: flush.Strings, Take: takes, Write: flush.Insert, Table: "child", Key: flushtest.Columns("id int64"), Columns: flushtest.Columns("parent int64")}
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			flushtest.OnDatabases(t, []string{"PostgreSQL"}, func(t *testing.T, w *flushtest.World) {
				w.Exec("CREATE TABLE parent (id bigint PRIMARY KEY)", "CREATE TABLE child (id bigint PRIMARY KEY, parent bigint REFERENCES parent (id))",
					"CREATE FUNCTION slow() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM pg_sleep(0.005); RETURN NULL; END'",
					"CREATE TRIGGER slow BEFORE INSERT ON child FOR EACH STATEMENT EXECUTE FUNCTION slow()")
				for id := range orphans {
					w.DoMarked(fmt.Sprint("child:", id), "SET", "1")
				}
				failures, most := 0, 0
				s := w.Begin(w.NewEngine(w.Conn, func(cfg *flush.Config) {
					cfg.Batch = 1000
					cfg.Trace.Read = func(int) { failures = 0 }
					cfg.Trace.Transaction = func(tx flush.TransactionTrace) {
						if tx.Err != nil {
							failures++
							most = max(most, failures)
						}
					}
				}))
				w.PassOf(s)
				most = 0
				w.Await("some are tried again", func() bool {
					w.PassOf(s)
					return most > 0
				})
				if most > orphans/2 {
					t.Errorf("one batch has kept other rows waiting for %d refusals", most)
				}
				w.Exec("INSERT INTO parent VALUES (1)")
				w.Await("all are written", func() bool {
					w.PassOf(s)
					return flushtest.QueryText(t, w.DB, "SELECT count(*) FROM child") == fmt.Sprint(orphans)
				})
			}, m)
		})
	}
}

// A Go program can pass a server that the binary refuses. SKIP LOCKED came with MariaDB 10.6:
// https://jira.mariadb.org/browse/MDEV-13115 and https://canmydb.pages.dev/features/skip-locked/
func TestMariaDBWithoutSkipLocked(t *testing.T) {
	testcost.Long(t, "the tests that need a database server of their own")
	t.Parallel()
	server := sqltest.Start(t, sqltest.MariaDB, sqltest.Args("--version=10.5.9-MariaDB", "--general-log", "--log-output=TABLE"))
	place := storetest.Place{Kind: sqlfence.MariaDB, URL: server.NewDatabase(t), Plain: true}
	w := flushtest.NewWorldOn(t, place, flushtest.StartRedis(t), flushtest.WaysToCount()["copied"].Mapping)
	w.CreateCounts()
	app, err := w.DB.BeginTx(t.Context(), nil)
	w.Must(err)
	_, err = app.ExecContext(t.Context(), "UPDATE counts SET note = 'held' WHERE id = 2")
	w.Must(err)
	w.Do("HSET", "n", 1, 5, 2, 6, 3, 7)
	w.StartWorker("old", w.Sink, nil)
	w.AwaitRows(flushtest.SelectCounts, "5;0;7")
	w.Must(app.Commit())
	w.AwaitRows(flushtest.SelectCounts, "5;6;7")
	w.WantRows("SELECT count(*) FROM mysql.general_log WHERE argument LIKE concat('%SKIP', ' LOCKED%')", "0")
}

// TestRowsWithoutParentsDoNotHoldUpOthers: every 50th of 3,000 members or entries refers to a missing row.
func TestRowsWithoutParentsDoNotHoldUpOthers(t *testing.T) {
	t.Parallel()
	parent := flush.Column{Name: "parent", Type: flush.Int64}
	for fill, m := range map[string]flush.Mapping{
		"redis.call('HSET', 'child', 'c' .. i, parent)": {Keys: "child", Each: &flush.Each{Name: "{name}"}, Table: "child",
			Key: []flush.Column{{Name: "name", Type: flush.Text}}, Columns: []flush.Column{{Name: "parent", Field: "value", Type: flush.Int64}}},
		"redis.call('XADD', 'child', '*', 'name', 'c' .. i, 'parent', parent)": {Keys: "child", Source: flush.Streams, Table: "child",
			Key: []flush.Column{{Name: "name", Type: flush.Text}}, Columns: []flush.Column{parent}},
	} {
		w := flushtest.NewWorld(t, flushtest.StartRedis(t), m)
		storetest.Exec(t, w.DB, "CREATE TABLE parent (id bigint PRIMARY KEY); INSERT INTO parent VALUES (1)")
		storetest.Exec(t, w.DB, "CREATE TABLE child (name text PRIMARY KEY, parent bigint REFERENCES parent (id))")
		w.Do("EVAL", "for i = 1, 3000 do local parent = i % 50 == 0 and 2 or 1 "+fill+" end", 0)
		s := w.NewSession()
		w.PassOf(s)
		w.WantRows("SELECT count(*) FROM child", "2940")
		if status := w.ReadStatus(); status.Waiting != 1 || status.Parked > 0 || len(status.Pauses) > 0 {
			t.Errorf("got %+v", status)
		}
		storetest.Exec(t, w.DB, "INSERT INTO parent VALUES (2)")
		w.Await("the key is flushed", func() bool {
			w.PassOf(s)
			return flushtest.IsFlushed(w.ReadStatus())
		})
		w.WantRows("SELECT count(*) FROM child", "3000")
	}
}

func TestProvedMappingIsNotPaused(t *testing.T) {
	t.Parallel()
	w := flushtest.NewWorld(t, flushtest.StartRedis(t), flushtest.ViewCounts()).CreatePosts()
	s := w.NewSession()
	for range 21 {
		w.Do("HSET", "views", "post_1", 1)
		w.PassOf(s)
	}
	w.Do("EVAL", "for i = 4, 103 do redis.call('HSET', 'views', 'post_' .. i, 'many') end", 0)
	w.Pass() // of another worker
	if s := w.ReadStatus(); s.Parked != 100 || len(s.Pauses) > 0 {
		t.Errorf("got %+v", s)
	}
}

func TestIncrementsForAMissingRowAddUp(t *testing.T) {
	t.Parallel()
	m := flush.Mapping{Keys: "stats:{id}", Take: true, Table: "stats", Write: flush.Update, Key: flushtest.Players().Key, Columns: []flush.Column{
		{Name: "n", Type: flush.Int64, Merge: flush.Add}, {Name: "cost", Type: "decimal(10,2)", Merge: flush.Add},
		{Name: "top", Type: flush.Int64, Merge: flush.Max}, {Name: "page", Type: flush.Text},
	}}
	flushtest.OnEachDatabase(t, func(t *testing.T, w *flushtest.World) {
		storetest.Exec(t, w.DB, "CREATE TABLE stats (id bigint PRIMARY KEY, n bigint, cost decimal(10,2), top bigint, page varchar(9))")
		s := w.NewSession()
		for i, fields := range [][]any{{"n", 1, "top", 9, "page", "a"}, {"n", 2, "cost", "0.25", "top", 3, "page", "b"}, {"n", -7, "cost", "1.5", "page", "c"}} {
			if i == 2 {
				s = w.NewSession()
			}
			w.Do(append([]any{"HSET", "stats:1"}, fields...)...)
			w.PassOf(s)
		}
		w.WantDirtyAndParked(0, 1)
		w.WantRows("SELECT count(*) FROM lockkeeper_parked", "1")
		storetest.Exec(t, w.DB, "INSERT INTO stats VALUES (1, 10, 1, 5, '')")
		w.RetryEntries()
		w.PassOf(s)
		w.WantRows("SELECT n, cost, top, page FROM stats", "6 2.75 9 c")
		w.WantDirtyAndParked(0, 0)
	}, m)
}

func TestDropOfTheSummaryKeepsTheListedEntries(t *testing.T) {
	testcost.Bulk(t)
	t.Parallel()
	w := flushtest.NewWorld(t, flushtest.StartRedis(t), flushtest.WaysToCount()["added"].Mapping)
	w.CreateCounts()
	w.Do("EVAL", "for i = 1, 10503 do redis.call('HSET', 'n', i, 1) end", 0)
	w.Config.MaxParked = 1
	s, e := w.NewSession(), w.NewEngine(w.Conn, nil)
	w.PassOf(s)
	summary, err := e.GetParked(t.Context(), "n entry 0")
	w.Must(err)
	_, err = e.DropParked(t.Context(), summary...)
	w.Must(err)
	w.PassOf(s)
	w.WantRows("SELECT count(*) FROM lockkeeper_parked", "10000")
}

// A repeatingSink wraps the terms of a sink. before runs ahead of two calls of each Write, and between runs after the first.
type repeatingSink struct {
	*flush.SQL
	before, between func()
}

type repeatingTerm struct {
	flush.Term
	sink repeatingSink
}

func (s repeatingSink) Claim(ctx context.Context, job string, holder sqlfence.Holder) (flush.Term, error) {
	term, err := s.SQL.Claim(ctx, job, holder)
	return repeatingTerm{term, s}, err
}

func (t repeatingTerm) Write(ctx context.Context, number int64, rows []flush.Row) error {
	t.sink.before()
	if t.Term.Write(ctx, number, rows) == nil {
		return errors.New("the first write has not failed")
	}
	t.sink.between()
	return t.Term.Write(ctx, number, rows)
}

// TestSumThatGrowsAfterItWasReadIsWrittenWhole: the first transaction for it fails, behind a Term of the user's own.
func TestSumThatGrowsAfterItWasReadIsWrittenWhole(t *testing.T) {
	t.Parallel()
	w := flushtest.NewWorld(t, flushtest.StartRedis(t), flushtest.WaysToCount()["added"].Mapping)
	w.CreateCounts()
	w.Do("HSET", "n", 4, 5)
	w.Pass()
	storetest.Exec(t, w.DB, "INSERT INTO counts (id, n) VALUES (4, 0)")
	w.RetryEntries()
	e, err := flush.New(w.Conn, repeatingSink{w.Sink, func() {
		storetest.Exec(t, w.DB, "UPDATE lockkeeper_parked SET value = '8'")
		storetest.Exec(t, w.DB, "CREATE TRIGGER refuse BEFORE UPDATE ON counts BEGIN SELECT RAISE(ABORT, 'no'); END")
	}, func() { storetest.Exec(t, w.DB, "DROP TRIGGER refuse") }}, w.Config)
	w.Must(err)
	w.PassOf(w.Begin(e))
	w.WantRows(flushtest.SelectCounts, "0;0;0;8")
}

// TestManyParkedEntries: Redis and the log get only some of them, and a request for all reaches the others too.
func TestManyParkedEntries(t *testing.T) {
	testcost.Bulk(t)
	t.Parallel()
	testcost.Long(t, "tests with many entries")
	const entries, listed = 12_000, 10_000
	flushtest.OnEachDatabase(t, func(t *testing.T, w *flushtest.World) {
		w.CreateCounts()
		var log strings.Builder
		w.Config.Logger = slog.New(slog.NewTextHandler(&log, nil))
		w.Do("EVAL", "for i = 1, ARGV[1] + 3 do redis.call('HSET', 'n', i, 1) end", 0, entries)
		w.Config.MaxParked = 1
		for range 2 { // the second worker counts the entries in the database
			w.Pass()
			w.WantDirtyAndParked(0, entries)
			w.WantReply(fmt.Sprint(listed+1), "HLEN", w.Keys().Parked)
		}
		if lines := strings.Count(log.String(), "\n"); lines > 100 {
			t.Errorf("the log has %d lines", lines)
		}
		w.Do("EVAL", "for i = -10, -1 do redis.call('HSET', 'n', i, 1) end", 0)
		w.Pass()
		w.WantDirtyAndParked(0, entries+10)
		storetest.Exec(t, w.DB, "DELETE FROM lockkeeper_parked WHERE substr(name, 1, 1) = '-'")
		w.Pass()
		values := "(4, 0)"
		for id := 5; id < entries+3; id++ {
			values += fmt.Sprintf(", (%d, 0)", id)
		}
		storetest.Exec(t, w.DB, "INSERT INTO counts (id, n) VALUES "+values)
		list, count := w.AllParked(), 0
		for _, p := range list {
			count += max(1, p.Unlisted)
		}
		if count != entries {
			t.Errorf("the list stands for %d entries", count)
		}
		_, err := w.NewEngine(w.Conn, nil).RetryParked(t.Context(), list...)
		w.Must(err)
		w.Pass()
		w.Pass()
		w.WantRows("SELECT count(*), min(n), max(n) FROM counts", fmt.Sprint(entries+2, " 1 1"))
		w.WantDirtyAndParked(0, 1)
	}, flushtest.WaysToCount()["added"].Mapping)
}
