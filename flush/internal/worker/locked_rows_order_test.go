package worker_test

import (
	"database/sql"
	"sync"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
)

// TestBusyRowRepeatsNoOtherEntry: while an entry waits, the application takes back what the flush has done to other rows.
func TestBusyRowRepeatsNoOtherEntry(t *testing.T) {
	t.Parallel()
	stream := flush.Mapping{Keys: "n", Source: flush.Streams, Table: "counts", Write: flush.Update,
		Key: []flush.Column{{Name: "id", Field: "row", Type: flush.Int64}}, Columns: []flush.Column{{Name: "n", Type: flush.Int64}}}
	for fill, m := range map[string]flush.Mapping{
		"for i = 1, 2500 do redis.call('XADD', 'n', '*', 'row', 1 + i % 3, 'n', i) end": stream,
		"redis.call('HSET', 'n', 1, 2499, 2, 2500, 3, 2498)":                            flushtest.CounterCases()["copied"].Mapping,
	} {
		flushtest.ForDatabases(t, []string{"PostgreSQL"}, func(t *testing.T, env *flushtest.Env) {
			env.CreateCounts()
			app := env.HoldLocks("UPDATE counts SET note = 'held' WHERE id = 2")
			env.Do("EVAL", fill, 0)
			env.StartWorkerWithShortLockTimeout()
			env.WaitForRows(flushtest.SelectCounts, "2499;0;2498")
			env.WaitForStatus("the key waits", func(s flush.Status) bool { return s.Waiting == 1 })
			storetest.Exec(t, env.DB, "UPDATE counts SET n = -1 WHERE id <> 2")
			env.RequireNoError(app.Commit())
			env.WaitForStatus("everything is flushed", flushtest.IsFlushed)
			env.AssertRows(flushtest.SelectCounts, "-1;2500;-1")
		}, m)
	}
}

// TestChangesWaitForThoseTheyHavePassed: an insert waits for its locked parent. Without it, a later change would find no
// row to update, or a unique value that is still in use. The stream loses the entry that waits.
func TestChangesWaitForThoseTheyHavePassed(t *testing.T) {
	t.Parallel()
	orders := flush.Mapping{Keys: "orders", Source: flush.Streams, Table: "orders", Key: []flush.Column{{Name: "id", Field: "order", Type: flush.Int64}},
		Columns: []flush.Column{{Name: "account", Type: flush.Int64}, {Name: "code", Type: flush.Int64}}}
	views := flushtest.CounterCases()["added"].Mapping
	views.Table, views.NoRow = "orders", flush.NoRowDrop
	flushtest.ForDatabases(t, flushtest.DatabaseServers, func(t *testing.T, env *flushtest.Env) {
		env.CreateCounts()
		storetest.Exec(t, env.DB, "CREATE TABLE orders (id bigint PRIMARY KEY, account bigint, code bigint UNIQUE, n bigint DEFAULT 0, FOREIGN KEY (account) REFERENCES counts (id))")
		storetest.Exec(t, env.DB, "INSERT INTO orders (id, account, code) VALUES (1, 1, 7)")
		apps := []*sql.Tx{env.HoldLocks("SELECT id FROM counts WHERE id = 2 FOR UPDATE"), env.HoldLocks("SELECT id FROM orders WHERE id = 1 FOR UPDATE")}
		for _, order := range [][]int{{1, 1, 8}, {2, 2, 9}, {3, 1, 7}, {4, 1, 4}} {
			env.Do("XADD", "orders", "*", "order", order[0], "account", order[1], "code", order[2])
		}
		env.StartWorkerWithShortLockTimeout()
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

// TestRowThatIsNeverFreeIsWritten: transactions of the application stand in line for one row.
func TestRowThatIsNeverFreeIsWritten(t *testing.T) {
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
					apps.Go(func() { holdInTurns(t, db, done) })
				}
				env.Do("HSET", "n", 2, 5)
				env.StartWorkerWithShortLockTimeout()
				env.WaitForStatus("the entry waits", func(s flush.Status) bool { return s.Busy > 0 })
				env.RequireNoError(first.Commit())
				env.WaitForRows(flushtest.SelectCounts, "0;5;0")
			}, flushtest.CounterCases()[name].Mapping)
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
