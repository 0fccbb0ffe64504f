package guard_test

import (
	"fmt"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

func TestRestoredDatabase(t *testing.T) {
	t.Parallel()
	flushtest.ForEachRedis(t, func(t *testing.T, w *flushtest.Env) {
		w.SetMarked("player:1", "name", "Ann")
		w.RunPass()
		backup := w.File + ".backup"
		storetest.Exec(t, w.DB, "VACUUM INTO ?", backup)
		for range 5 {
			w.NewSession() // the epoch on Redis is 6 now
		}
		stale := w.NewSession()
		w.SetMarked("player:1", "name", "Amy")

		w.DB = storetest.OpenFile(t, backup)
		w.Sink = w.NewSink(w.DB)
		w.Fence.Store(100)
		s := w.Begin(w.NewEngine(w.Conn, func(cfg *flush.Config) { cfg.AdoptDatabase = true })) // the other file still exists
		if s.Epoch() != 8 {
			t.Errorf("epoch %d in the restored database, 7 on Redis", s.Epoch())
		}
		w.RunPassWith(s)
		w.AssertRows(flushtest.SelectPlayers, "1 Amy -")
		w.SetMarked("player:1", "name", "Aya")
		_, err := stale.Pass(t.Context())
		assert.ErrorIs(t, err, sqlfence.ErrFenced, "the worker from before the restore")
		w.AssertDirtyAndParked(1, 0)
		next := w.NewSession()
		assert.Equal(t, next.Epoch(), 9)
	})
}

// backUpTables copies tables, and returns the function that brings their rows back.
func backUpTables(w *flushtest.Env, tables ...string) (restore func()) {
	w.T.Helper()
	for _, table := range tables {
		storetest.Exec(w.T, w.DB, "CREATE TABLE backup_"+table+" AS SELECT * FROM "+table)
	}
	return func() {
		tx, err := w.DB.BeginTx(w.T.Context(), nil) // so that a running worker sees no half of the restore
		w.RequireNoError(err)
		for _, table := range tables {
			for _, statement := range []string{"DELETE FROM " + table, "INSERT INTO " + table + " SELECT * FROM backup_" + table} {
				_, err := tx.ExecContext(w.T.Context(), statement)
				w.RequireNoError(err)
			}
		}
		w.RequireNoError(tx.Commit())
	}
}

func TestRestoredDatabaseGetsAllKeysAgain(t *testing.T) {
	t.Parallel()
	events := flush.Mapping{
		Keys: "events:{id}", Source: flush.Streams, Table: "event", Create: true, Key: []flush.Column{{Name: "stream", Field: "id", Type: flush.Int64}},
		Columns: []flush.Column{{Name: "entry", Field: "id", Type: flush.Text}, {Name: "what", Type: flush.Text}},
	}
	flushtest.ForEachDatabase(t, func(t *testing.T, w *flushtest.Env) {
		s := w.NewSession()
		restore := backUpTables(w, "lockkeeper_fence", "player", "board", "event")
		w.SetMarked("player:1", "name", "Ann")
		w.Do("ZADD", "board", 10, "ann")
		w.DoMarked("events:1", "XADD", "1-1", "what", "login")
		w.RunPassWith(s)
		for _, goOn := range []func(){
			func() { w.SetMarked("player:2", "name", "Bob"); _, _ = s.Pass(t.Context()) }, // its transaction finds it
			func() { s = w.NewSession() },
		} {
			restore()
			goOn()
			w.RunPassWith(s)
			w.AssertRows(flushtest.SelectPlayers, "1 Ann -;2 Bob -")
			w.AssertRows(flushtest.SelectPoints, "ann 10")
			w.AssertRows("SELECT what FROM event", "login")
		}
		w.AssertLosses("database")
		assert.False(t, w.ReadStatus().Rewriting, "the status still says that keys are written again")
	}, flushtest.Players(), flushtest.Leaderboard(), events)
}

func TestDrainNoticesARestoredDatabase(t *testing.T) {
	t.Parallel()
	w := flushtest.NewEnv(t, flushtest.StartRedis(t))
	w.StartWorker("one", w.Sink, nil)
	w.WaitForStatus("it is active", func(s flush.Status) bool { return len(s.Members) == 1 && s.Members[0].Epoch > 0 })
	restore := backUpTables(w, "player", "lockkeeper_fence")
	w.SetMarked("player:1", "name", "Ann")
	w.WaitForStatus("it is flushed", flushtest.IsFlushed)
	restore()
	w.RequireNoError(w.NewEngine(w.Conn, nil).AwaitScans(t.Context()))
	w.WaitForStatus("it is flushed", flushtest.IsFlushed)
	w.AssertRows(flushtest.SelectPlayers, "1 Ann -")
}

func TestIdleWorkerNoticesRestoredEntries(t *testing.T) {
	t.Parallel()
	testcost.Long(t, "the wait for the worker's check")
	w := flushtest.NewEnv(t, flushtest.StartRedis(t), flushtest.ViewTotals("views:{id}", true, true), flushtest.Players()).CreatePosts()
	w.Do("INCR", "views:1")
	s := w.NewSession()
	w.RunPassWith(s)
	restore := backUpTables(w, "lockkeeper_fence", "lockkeeper_taken", "post")
	for range 3 {
		w.Do("INCR", "views:1")
		w.RunPassWith(s)
	}
	restore()
	w.WaitFor("the worker notices the restore", func() bool {
		_, _ = s.Pass(t.Context()) // the status tells
		return len(w.ReadStatus().Losses) > 0
	})
	_, _ = s.Pass(t.Context())
	assert.False(t, w.ReadStatus().Restored.IsZero(), "the job knows that the database has gone back, and does not report the entries that it lacks")
}

func TestTableThatADumpReplacesLater(t *testing.T) {
	t.Parallel()
	flushtest.ForDatabases(t, []string{"MariaDB"}, func(t *testing.T, w *flushtest.Env) {
		w.RunPass()
		restore := backUpTables(w, "lockkeeper_fence")
		w.SetMarked("player:1", "name", "Ann")
		w.RunPass()
		restore()
		w.RequireNoError(w.NewEngine(w.Conn, nil).AcceptRestored(t.Context()))
		w.PassUntilIdle(w.NewSession())
		w.WaitFor("some seconds have passed since the restore", func() bool {
			return w.Do("TIME").([]any)[0].(string) > fmt.Sprint(w.ReadStatus().Losses[0].At.Unix()+4)
		})
		w.Exec("DROP TABLE player, log")
		w.RequireNoError(w.Sink.Migrate(t.Context()))
		w.StartWorker("next", w.Sink, nil)
		w.WaitForRows(flushtest.SelectPlayers, "1 Ann -")
		w.WaitForStatus("the loss of entries is reported too", func(s flush.Status) bool { return len(s.Losses) == 2 })
	}, flushtest.Players(), flushtest.LogQueue())
}
