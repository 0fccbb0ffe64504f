package guard_test

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/sqltest"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// loseCommits writes one line, and then two that the database loses.
func loseCommits(w *flushtest.Env) {
	w.T.Helper()
	w.Do("RPUSH", "log", "a")
	w.RunPass()
	restore := backUpTables(w, "lockkeeper_fence", "lockkeeper_taken", flushtest.LogQueue().Table)
	w.Do("RPUSH", "log", "b", "c")
	w.RunPass()
	restore()
	w.Do("RPUSH", "log", "d")
}

// The job has accepted one loss, and has written nothing since. That must not hide the next one.
func TestEachLossOfEntriesIsCounted(t *testing.T) {
	t.Parallel()
	w := flushtest.NewEnv(t, flushtest.StartRedis(t), flushtest.LogQueue())
	w.Config.AcceptRestored = true
	loseCommits(w)
	w.Do("DEL", "log")
	w.RunPass()
	storetest.Exec(t, w.DB, "DELETE FROM lockkeeper_taken")
	w.RunPass()
	losses := w.ReadStatus().Losses
	require.Len(t, losses, 1)
	assert.Contains(t, losses[0].Text, "up to 3 taken")
	assert.Contains(t, losses[0].Text, "up to 2 more")
}

// The IDs that earlier releases gave to batches do not tell how many entries are lost.
func TestLossOfUnknownSizeIsNotCountedAsNone(t *testing.T) {
	t.Parallel()
	w := flushtest.NewEnv(t, flushtest.StartRedis(t), flushtest.LogQueue())
	w.Config.AcceptRestored = true
	w.Do("RPUSH", "log", "a")
	w.RunPass()
	storetest.Exec(t, w.DB, "UPDATE lockkeeper_taken SET position = '0-1'")
	w.RunPass()
	w.AssertLosses("entries")
	storetest.Exec(t, w.DB, "DELETE FROM lockkeeper_taken")
	w.RunPass()
	losses := w.ReadStatus().Losses
	require.Len(t, losses, 1)
	assert.Contains(t, losses[0].Text, "an unknown number more")
}

func wantRestored(w *flushtest.Env, want flush.Gap) {
	w.T.Helper()
	worker := w.StartWorker("halts", w.Sink, nil)
	w.WaitForStatus("the mappings with take halt", func(s flush.Status) bool { return !s.Restored.IsZero() })
	worker.Stop()
	status := w.ReadStatus()
	if got := status.Gap; got == nil || got.Older != want.Older || got.Entries != want.Entries || got.Seconds < 1 {
		w.T.Errorf("the status has the gap %+v, want %+v", got, want)
	}
}

func TestRestoredDatabaseHaltsTakes(t *testing.T) {
	t.Parallel()
	flushtest.ForEachDatabase(t, func(t *testing.T, w *flushtest.Env) {
		loseCommits(w)
		wantRestored(w, flush.Gap{Older: "database", Entries: 2})
		w.AssertRows(flushtest.SelectLines, "a")
		w.Config.AcceptRestored = true
		w.RunPass()
		w.AssertRows(flushtest.SelectLines, "a;d")
		w.AssertLosses("entries")
	}, flushtest.LogQueue())
}

// A recovery ends with a new timeline, as a promotion does: https://www.postgresql.org/docs/current/continuous-archiving.html#BACKUP-TIMELINES
func TestFailoverOfTheDatabaseIsReported(t *testing.T) {
	t.Parallel()
	testcost.Long(t, "the restart of a server")
	server := sqltest.Start(t, sqltest.Postgres, sqltest.Durable(), sqltest.Args("-c", "restore_command=false"))
	w := flushtest.NewEnvOn(t, storetest.Database{Kind: sqlfence.Postgres, URL: server.NewDatabase(t)}, flushtest.StartRedis(t), flushtest.LogQueue())
	loseCommits(w)
	w.RequireNoError(os.WriteFile(filepath.Join(storetest.QueryValue[string](t, w.DB, "SHOW data_directory"), "recovery.signal"), nil, 0o666))
	server.Kill()
	w.RequireNoError(server.Restart())
	w.DB = w.Database.Open(t)
	w.Sink = w.NewSink(w.DB)
	w.Do("DEL", "log")
	w.RunPass()
	w.RunPass()
	losses := w.ReadStatus().Losses
	require.Len(t, losses, 1)
	assert.Contains(t, losses[0].Text, "up to 2 taken entries")

	storetest.Exec(t, w.DB, "DELETE FROM lockkeeper_taken") // that failover explains no later loss
	if _, err := w.NewSession().Pass(t.Context()); !errors.Is(err, flush.ErrRestored) {
		t.Errorf("after a restore, the pass returned %v", err)
	}
}

// rollBackBoth brings back a snapshot with an older score, and with a line that is written.
func rollBackBoth(t *testing.T) *flushtest.Env {
	server := redistest.Start(t)
	w := flushtest.NewEnv(t, flushtest.NewClient(t, server.Addr()), flushtest.Leaderboard(), flushtest.LogQueue())
	w.Do("ZADD", "board", 10, "ann")
	w.Do("RPUSH", "log", "a")
	w.RunPass()
	w.Do("RPUSH", "log", "b")
	w.Do("SAVE")
	w.Do("ZADD", "board", 100, "ann")
	w.RunPass()
	server.Restart()
	return w
}

func TestOneIncidentShowsBothHalts(t *testing.T) {
	t.Parallel()
	w := rollBackBoth(t)
	wantRestored(w, flush.Gap{Older: "redis", Entries: 1})
	halt := w.ReadStatus().Emptied
	require.NotEqual(t, halt, nil)
	assert.Greater(t, halt.LostSeconds, 0)
	assert.False(t, halt.LostAt.IsZero())
	w.AcceptEmpty()
	w.RunPass()
	w.AssertRows(flushtest.SelectPoints, "ann 10")
	w.AssertRows(flushtest.SelectLines, "a;b;b")
}

func TestAcceptRestoredTurnsNoRowBack(t *testing.T) {
	t.Parallel()
	w := rollBackBoth(t)
	w.Config.AcceptRestored = true
	const positions = "SELECT position FROM lockkeeper_taken"
	written := storetest.QueryValue[string](t, w.DB, positions)
	worker := w.StartWorker("halts", w.Sink, nil)
	w.WaitForStatus("it has accepted the entries", func(s flush.Status) bool { return len(s.Losses) > 0 })
	worker.Stop()
	w.RequireHalted(w.NewSession())
	w.AssertRows(positions, written) // an operator may still bring back the newer Redis
	w.Load(flush.LoadOptions{Prefer: flush.PreferDatabase})
	w.RunPass()
	w.AssertRows(flushtest.SelectPoints, "ann 100")
	w.AssertRows(flushtest.SelectLines, "a;b;b")
	w.AssertLosses("entries")
}

func TestEntriesFromAfterARestoreAreWritten(t *testing.T) {
	t.Parallel()
	for _, before := range []string{"", "a"} {
		w := flushtest.NewEnv(t, flushtest.StartRedis(t), flushtest.LogQueue())
		s := w.NewSession()
		if before != "" {
			w.Do("RPUSH", "log", before)
		}
		w.RunPassWith(s)
		restore := backUpTables(w, "lockkeeper_fence", "lockkeeper_taken", "log")
		w.Do("RPUSH", "log", "b")
		w.RunPassWith(s)
		restore()
		w.Do("RPUSH", "log", "c")
		_, _ = s.Pass(t.Context()) // it takes the entry, and fails to write it
		w.AssertReply("0", "LLEN", "log")
		w.RequireNoError(w.NewEngine(w.Conn, nil).AcceptRestored(t.Context()))
		w.RunPass()
		w.AssertRows(flushtest.SelectLines, strings.TrimPrefix(before+";c", ";"))
		w.AssertDirtyAndParked(0, 0)
	}
}
