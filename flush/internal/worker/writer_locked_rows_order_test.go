package worker_test

import (
	"database/sql"
	"sync"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
)

// While an entry waits, the application overwrites the other rows. Its changes must survive the retry.
func TestRetryOfLockedRowRewritesNoOtherRow(t *testing.T) {
	t.Parallel()
	stream := flush.Mapping{
		Keys: "n", Source: flush.Streams, Table: "counts", Write: flush.Update,
		Key: flushtest.Columns("id int64 row"), Columns: flushtest.Columns("n int64"),
	}
	hash := flushtest.CounterCases()["copied"].Mapping
	for _, tt := range []struct {
		mapping flush.Mapping
		fill    string
	}{
		{mapping: stream, fill: "for i = 1, 2500 do redis.call('XADD', 'n', '*', 'row', 1 + i % 3, 'n', i) end"},
		{mapping: hash, fill: "redis.call('HSET', 'n', 1, 2499, 2, 2500, 3, 2498)"},
	} {
		flushtest.ForDatabases(t, []string{"PostgreSQL"}, func(t *testing.T, env *flushtest.Env) {
			env.CreateCounts()
			app := env.HoldLocks("UPDATE counts SET note = 'held' WHERE id = 2")
			env.Do("EVAL", tt.fill, 0)
			env.StartWorker("a", env.Sink, nil)
			env.WaitForRows(flushtest.SelectCounts, "2499;0;2498")
			env.WaitForStatus("the key waits", func(s flush.Status) bool { return s.Waiting == 1 })

			env.Exec("UPDATE counts SET n = -1 WHERE id <> 2")
			env.RequireNoError(app.Commit())

			env.WaitForStatus("everything is flushed", flushtest.IsFlushed)
			env.AssertRows(flushtest.SelectCounts, "-1;2500;-1")
		}, tt.mapping)
	}
}

// Two writes wait for locks. If later changes overtook them, they would find no row to update, or a unique value
// that is still in use. Meanwhile, the stream is deleted.
func TestLaterChangesWaitForBlockedChangesTheyDependOn(t *testing.T) {
	t.Parallel()
	orders := flush.Mapping{
		Keys: "orders", Source: flush.Streams, Table: "orders",
		Key: flushtest.Columns("id int64 order"), Columns: flushtest.Columns("account int64", "code int64"),
	}
	views := flushtest.CounterCases()["added"].Mapping
	views.Table, views.NoRow = "orders", flush.NoRowDrop
	flushtest.ForDatabases(t, flushtest.DatabaseServers, func(t *testing.T, env *flushtest.Env) {
		env.CreateCounts()
		env.Exec("CREATE TABLE orders (id bigint PRIMARY KEY, account bigint, code bigint UNIQUE, n bigint DEFAULT 0, " +
			"FOREIGN KEY (account) REFERENCES counts (id))")
		env.Exec("INSERT INTO orders (id, account, code) VALUES (1, 1, 7)")
		apps := []*sql.Tx{
			env.HoldLocks("SELECT id FROM counts WHERE id = 2 FOR UPDATE"),
			env.HoldLocks("SELECT id FROM orders WHERE id = 1 FOR UPDATE"),
		}
		env.Do("XADD", "orders", "*", "order", 1, "account", 1, "code", 8) // its row is locked
		env.Do("XADD", "orders", "*", "order", 2, "account", 2, "code", 9) // its parent is locked
		env.Do("XADD", "orders", "*", "order", 3, "account", 1, "code", 7) // needs the old code of order 1
		env.Do("XADD", "orders", "*", "order", 4, "account", 1, "code", 4)

		env.StartWorker("a", env.Sink, nil)
		env.WaitForRows("SELECT id FROM orders ORDER BY id", "1;4")
		env.WaitForStatus("the stream waits", func(s flush.Status) bool { return s.Waiting == 1 })

		env.Do("DEL", "orders")
		env.Do("HSET", "n", 2, 5)
		env.WaitForStatus("the increment waits", func(s flush.Status) bool { return s.Busy == 1 })

		for _, app := range apps {
			env.RequireNoError(app.Commit())
		}
		env.WaitForRows("SELECT id, code, n FROM orders ORDER BY id", "1 8 0;2 9 5;3 7 0;4 4 0")
	}, orders, views)
}

// The application's transactions queue up for one row, so it is always locked.
func TestRowThatIsNeverFreeIsWritten(t *testing.T) {
	testcost.Long(t, "the tests that keep a row locked for seconds")
	t.Parallel()
	for _, name := range []string{"added", "sql"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			flushtest.ForDatabases(t, flushtest.DatabaseServers, func(t *testing.T, env *flushtest.Env) {
				env.CreateCounts()
				var apps sync.WaitGroup
				done := make(chan struct{})
				defer apps.Wait()
				defer close(done)
				first := env.HoldLocks("UPDATE counts SET note = 'held' WHERE id = 2")
				for range 3 {
					db := env.Database.Open(t)
					apps.Go(func() { lockRowRepeatedly(t, db, done) })
				}

				env.Do("HSET", "n", 2, 5)
				env.StartWorker("a", env.Sink, nil)
				env.WaitForStatus("the entry waits", func(s flush.Status) bool { return s.Busy > 0 })
				env.RequireNoError(first.Commit())

				env.WaitForRows(flushtest.SelectCounts, "0;5;0")
			}, flushtest.CounterCases()[name].Mapping)
		})
	}
}

// lockRowRepeatedly locks row 2 in one short transaction after another, until done is closed.
func lockRowRepeatedly(t *testing.T, db *sql.DB, done chan struct{}) {
	for {
		tx, err := db.BeginTx(t.Context(), nil)
		if err != nil {
			t.Error(err)
			return
		}

		// This may time out behind the first holder.
		_, _ = tx.ExecContext(t.Context(), "UPDATE counts SET note = 'held' WHERE id = 2")
		select {
		case <-done:
			_ = tx.Rollback()
			return
		case <-time.After(30 * time.Millisecond):
			_ = tx.Rollback()
		}
	}
}
