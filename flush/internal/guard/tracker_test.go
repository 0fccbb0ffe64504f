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

func TestEpochKeepsIncreasingAfterDatabaseRestore(t *testing.T) {
	t.Parallel()
	flushtest.ForEachRedis(t, func(t *testing.T, env *flushtest.Env) {
		env.SetMarked("player:1", "name", "Ann")
		env.RunPass()
		backup := env.File + ".backup"
		storetest.Exec(t, env.DB, "VACUUM INTO ?", backup)
		for range 5 {
			env.NewSession() // the epoch on Redis is 6 now
		}
		stale := env.NewSession()
		env.SetMarked("player:1", "name", "Amy")

		env.DB = storetest.OpenFile(t, backup)
		env.Sink = env.NewSink(env.DB)
		env.Fence.Store(100)
		session := env.Begin(env.NewEngine(env.Conn, adoptDatabase)) // the other file still exists
		assert.Equal(t, session.Epoch(), 8, "the epoch must exceed the 7 in Redis")
		env.RunPassWith(session)
		env.AssertRows(flushtest.SelectPlayers, "1 Amy -")

		env.SetMarked("player:1", "name", "Aya")
		_, err := stale.Pass(t.Context())
		assert.ErrorIs(t, err, sqlfence.ErrFenced, "the worker from before the restore")
		env.AssertDirtyAndParked(1, 0)

		next := env.NewSession()
		assert.Equal(t, next.Epoch(), 9)
	})
}

// backUpTables copies tables, and returns a function that restores their rows.
func backUpTables(env *flushtest.Env, tables ...string) (restore func()) {
	env.T.Helper()
	for _, table := range tables {
		env.Exec("CREATE TABLE backup_" + table + " AS SELECT * FROM " + table)
	}
	return func() {
		tx, err := env.DB.BeginTx(env.T.Context(), nil) // so that a running worker never sees a partial restore
		env.RequireNoError(err)
		for _, table := range tables {
			statements := []string{"DELETE FROM " + table, "INSERT INTO " + table + " SELECT * FROM backup_" + table}
			for _, statement := range statements {
				_, err := tx.ExecContext(env.T.Context(), statement)
				env.RequireNoError(err)
			}
		}
		env.RequireNoError(tx.Commit())
	}
}

func TestRestoredDatabaseGetsAllKeysAgain(t *testing.T) {
	t.Parallel()
	events := flush.Mapping{
		Keys: "events:{id}", Source: flush.Streams, Table: "event", Create: true,
		Key:     []flush.Column{{Name: "stream", Field: "id", Type: flush.Int64}},
		Columns: []flush.Column{{Name: "entry", Field: "id", Type: flush.Text}, {Name: "what", Type: flush.Text}},
	}
	flushtest.ForEachDatabase(t, func(t *testing.T, env *flushtest.Env) {
		session := env.NewSession()
		restore := backUpTables(env, "lockkeeper_fence", "player", "board", "event")
		env.SetMarked("player:1", "name", "Ann")
		env.Do("ZADD", "board", 10, "ann")
		env.DoMarked("events:1", "XADD", "1-1", "what", "login")
		env.RunPassWith(session)

		for _, detectRestore := range []func(){
			func() {
				env.SetMarked("player:2", "name", "Bob")
				_, _ = session.Pass(t.Context()) // its transaction fails
			},
			func() { session = env.NewSession() },
		} {
			restore()
			detectRestore()
			env.RunPassWith(session)
			env.AssertRows(flushtest.SelectPlayers, "1 Ann -;2 Bob -")
			env.AssertRows(flushtest.SelectPoints, "ann 10")
			env.AssertRows("SELECT what FROM event", "login")
		}

		env.AssertLosses("database")
		assert.False(t, env.ReadStatus().Rewriting, "the status must show that the rewrite has finished")
	}, flushtest.Players(), flushtest.Leaderboard(), events)
}

func TestDrainNoticesARestoredDatabase(t *testing.T) {
	t.Parallel()
	env := flushtest.NewEnv(t, flushtest.StartRedis(t))
	env.StartWorker("one", env.Sink, nil)
	env.WaitForStatus("the worker is active", hasActiveWorker)
	restore := backUpTables(env, "player", "lockkeeper_fence")
	env.SetMarked("player:1", "name", "Ann")
	env.WaitForStatus("it is flushed", flushtest.IsFlushed)

	restore()
	env.RequireNoError(env.NewEngine(env.Conn, nil).AwaitScans(t.Context()))
	env.WaitForStatus("it is flushed", flushtest.IsFlushed)

	env.AssertRows(flushtest.SelectPlayers, "1 Ann -")
}

func TestIdleWorkerNoticesRestoredEntries(t *testing.T) {
	t.Parallel()
	testcost.Long(t, "the wait for the worker's check")
	views := flushtest.ViewIncrements("views:{id}")
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), views, flushtest.Players()).CreatePosts()
	env.Do("INCR", "views:1")
	session := env.NewSession()
	env.RunPassWith(session)
	restore := backUpTables(env, "lockkeeper_fence", "lockkeeper_taken", "post")
	for range 3 {
		env.Do("INCR", "views:1")
		env.RunPassWith(session)
	}

	restore()
	env.WaitFor("the worker notices the restore", func() bool {
		_, _ = session.Pass(t.Context()) // the status reports the outcome
		return len(env.ReadStatus().Losses) > 0
	})
	_, _ = session.Pass(t.Context())

	assert.False(t, env.ReadStatus().Restored.IsZero(), "the job must also report the entries that the restore lost")
}

func TestTableRecreatedLateInRestoreIsRewritten(t *testing.T) {
	testcost.Long(t, "the slow restore")
	t.Parallel()
	flushtest.ForDatabases(t, []string{"MariaDB"}, func(t *testing.T, env *flushtest.Env) {
		env.RunPass()
		restore := backUpTables(env, "lockkeeper_fence")
		env.SetMarked("player:1", "name", "Ann")
		env.RunPass()

		restore()
		env.RequireNoError(env.NewEngine(env.Conn, nil).AcceptRestored(t.Context()))
		env.PassUntilIdle(env.NewSession())
		env.WaitFor("some seconds have passed since the restore", func() bool {
			return env.Do("TIME").([]any)[0].(string) > fmt.Sprint(env.ReadStatus().Losses[0].At.Unix()+4)
		})

		env.Exec("DROP TABLE player, log")
		env.RequireNoError(env.Sink.Migrate(t.Context()))
		env.StartWorker("next", env.Sink, nil)

		env.WaitForRows(flushtest.SelectPlayers, "1 Ann -")
		env.WaitForStatus("the loss of entries is reported too", func(s flush.Status) bool { return len(s.Losses) == 2 })
	}, flushtest.Players(), flushtest.LogQueue())
}
