package guard_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper"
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
func loseCommits(env *flushtest.Env) {
	env.T.Helper()
	env.Do("RPUSH", "log", "a")
	env.RunPass()
	restore := backUpTables(env, "lockkeeper_fence", "lockkeeper_taken", flushtest.LogQueue().Table)
	env.Do("RPUSH", "log", "b", "c")
	env.RunPass()
	restore()
	env.Do("RPUSH", "log", "d")
}

// An accepted loss must not hide the next one, even if the job has written nothing in between.
func TestEachLossOfEntriesIsCounted(t *testing.T) {
	t.Parallel()
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), flushtest.LogQueue())
	env.Config.AcceptRestored = true
	loseCommits(env)
	env.Do("DEL", "log")
	env.RunPass()

	env.Exec("DELETE FROM lockkeeper_taken")
	env.RunPass()

	losses := env.ReadStatus().Losses
	require.Len(t, losses, 1)
	assert.Contains(t, losses[0].Text, "up to 3 taken")
	assert.Contains(t, losses[0].Text, "up to 2 more")
}

// The batch IDs of earlier releases don't show how many entries were lost.
func TestLossOfUnknownSizeIsNotCountedAsNone(t *testing.T) {
	t.Parallel()
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), flushtest.LogQueue())
	env.Config.AcceptRestored = true
	env.Do("RPUSH", "log", "a")
	env.RunPass()

	env.Exec("UPDATE lockkeeper_taken SET position = '0-1'")
	env.RunPass()
	env.AssertLosses("entries")

	env.Exec("DELETE FROM lockkeeper_taken")
	env.RunPass()
	losses := env.ReadStatus().Losses
	require.Len(t, losses, 1)
	assert.Contains(t, losses[0].Text, "an unknown number more")
}

// assertTakesHalt runs a worker until its take mappings halt, and checks the gap that it reports.
func assertTakesHalt(env *flushtest.Env, want flush.Gap) {
	env.T.Helper()
	worker := env.StartWorker("halts", env.Sink, nil)
	env.WaitForStatus("the mappings with take halt", func(s flush.Status) bool { return !s.Restored.IsZero() })
	worker.Stop()

	gap := env.ReadStatus().Gap
	require.NotEqual(env.T, gap, nil)
	assert.Equal(env.T, gap.Older, want.Older)
	assert.Equal(env.T, gap.Entries, want.Entries)
	assert.GreaterOrEqual(env.T, gap.Seconds, 1)
}

func TestRestoredDatabaseHaltsTakes(t *testing.T) {
	t.Parallel()
	flushtest.ForEachDatabase(t, func(t *testing.T, env *flushtest.Env) {
		loseCommits(env)
		assertTakesHalt(env, flush.Gap{Older: "database", Entries: 2})
		env.AssertRows(flushtest.SelectLines, "a")

		env.Config.AcceptRestored = true
		env.RunPass()
		env.AssertRows(flushtest.SelectLines, "a;d")
		env.AssertLosses("entries")
	}, flushtest.LogQueue())
}

// Without the halt, a later job would write the entries that a restore has brought back a second time.
func TestForgetRefusesWhileTakesAreHalted(t *testing.T) {
	t.Parallel()
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), flushtest.LogQueue())
	loseCommits(env)
	assertTakesHalt(env, flush.Gap{Older: "database", Entries: 2})
	observer, err := flush.NewObserver(env.Conn, "", env.Config.Job)
	require.NoError(t, err)

	err = observer.Forget(t.Context(), env.NewLocks(lockkeeper.Config{}))

	assert.ErrorContains(t, err, "halted after data loss")
	_, err = env.NewSession().Pass(t.Context())
	assert.ErrorIs(t, err, flush.ErrRestored)
	env.AssertRows(flushtest.SelectLines, "a")
}

// A recovery ends with a new timeline, as a promotion does:
// https://www.postgresql.org/docs/current/continuous-archiving.html#BACKUP-TIMELINES
func TestFailoverOfTheDatabaseIsReported(t *testing.T) {
	t.Parallel()
	testcost.Long(t, "the restart of a server")
	server := sqltest.Start(t, sqltest.Postgres, sqltest.Durable(), sqltest.Args("-c", "restore_command=false"))
	database := storetest.Database{Kind: sqlfence.Postgres, URL: server.NewDatabase(t)}
	env := flushtest.NewEnvOn(t, database, flushtest.StartRedis(t), flushtest.LogQueue())
	loseCommits(env)

	dataDir := storetest.QueryValue[string](t, env.DB, "SHOW data_directory")
	env.RequireNoError(os.WriteFile(filepath.Join(dataDir, "recovery.signal"), nil, 0o666))
	server.Kill()
	env.RequireNoError(server.Restart())
	env.DB = env.Database.Open(t)
	env.Sink = env.NewSink(env.DB)
	env.Do("DEL", "log")
	env.RunPass()
	env.RunPass()

	losses := env.ReadStatus().Losses
	require.Len(t, losses, 1)
	assert.Contains(t, losses[0].Text, "up to 2 taken entries")

	env.Exec("DELETE FROM lockkeeper_taken") // that failover explains no later loss
	_, err := env.NewSession().Pass(t.Context())
	assert.ErrorIs(t, err, flush.ErrRestored)
}

// rollBackBoth restores a Redis snapshot that has an older score, and a queue entry that was already written.
func rollBackBoth(t *testing.T) *flushtest.Env {
	server := redistest.Start(t)
	env := flushtest.NewEnv(t, flushtest.NewClient(t, server.Addr()), flushtest.Leaderboard(), flushtest.LogQueue())
	env.Do("ZADD", "board", 10, "ann")
	env.Do("RPUSH", "log", "a")
	env.RunPass()
	env.Do("RPUSH", "log", "b")
	env.Do("SAVE")
	env.Do("ZADD", "board", 100, "ann")
	env.RunPass()
	server.Restart()
	return env
}

func TestOneIncidentShowsBothHalts(t *testing.T) {
	t.Parallel()
	env := rollBackBoth(t)

	assertTakesHalt(env, flush.Gap{Older: "redis", Entries: 1})
	halt := env.ReadStatus().Emptied
	require.NotEqual(t, halt, nil)
	assert.Greater(t, halt.LostSeconds, 0)
	assert.False(t, halt.LostAt.IsZero(), "the halt must record the time of the loss")

	env.AcceptEmpty()
	env.RunPass()
	env.AssertRows(flushtest.SelectPoints, "ann 10")
	env.AssertRows(flushtest.SelectLines, "a;b;b")
}

func TestAcceptRestoredRevertsNoRow(t *testing.T) {
	t.Parallel()
	env := rollBackBoth(t)
	env.Config.AcceptRestored = true
	const positions = "SELECT position FROM lockkeeper_taken"
	written := storetest.QueryValue[string](t, env.DB, positions)

	worker := env.StartWorker("halts", env.Sink, nil)
	env.WaitForStatus("it has accepted the entries", func(s flush.Status) bool { return len(s.Losses) > 0 })
	worker.Stop()
	env.RequireHalted(env.NewSession())
	env.AssertRows(positions, written) // an operator may still restore the newer Redis

	env.Load(flush.LoadOptions{Prefer: flush.PreferDatabase})
	env.RunPass()
	env.AssertRows(flushtest.SelectPoints, "ann 100")
	env.AssertRows(flushtest.SelectLines, "a;b;b")
	env.AssertLosses("entries")
}

func TestEntriesFromAfterARestoreAreWritten(t *testing.T) {
	t.Parallel()
	for name, before := range map[string]string{"empty backup": "", "backup with an entry": "a"} {
		t.Run(name, func(t *testing.T) {
			env := flushtest.NewEnv(t, flushtest.StartRedis(t), flushtest.LogQueue())
			session := env.NewSession()
			if before != "" {
				env.Do("RPUSH", "log", before)
			}
			env.RunPassWith(session)
			restore := backUpTables(env, "lockkeeper_fence", "lockkeeper_taken", "log")
			env.Do("RPUSH", "log", "b")
			env.RunPassWith(session)

			restore()
			env.Do("RPUSH", "log", "c")
			_, _ = session.Pass(t.Context()) // it takes the entry, and fails to write it
			env.AssertReply("0", "LLEN", "log")

			env.RequireNoError(env.NewEngine(env.Conn, nil).AcceptRestored(t.Context()))
			env.RunPass()
			env.AssertRows(flushtest.SelectLines, strings.TrimPrefix(before+";c", ";"))
			env.AssertDirtyAndParked(0, 0)
		})
	}
}
