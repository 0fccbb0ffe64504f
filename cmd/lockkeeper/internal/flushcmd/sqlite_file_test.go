package flushcmd

import (
	"io/fs"
	"os"
	"testing"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// While the SQLite file is missing, the worker waits instead of creating a new one. It then continues with whichever
// file appears at that path, without carrying over anything from the old one.
func TestWorkerReopensMovedSQLiteFile(t *testing.T) {
	t.Parallel()
	const missing = "the file was moved or deleted while it was open: put it back"
	const replaced = "the file was replaced while it was open"
	for name, tt := range map[string]struct{ wantLog, restoreFrom string }{
		"a copy comes back":        {wantLog: missing, restoreFrom: ".copy"},
		"the same file comes back": {wantLog: missing, restoreFrom: ".old"},
		"a copy replaces it":       {wantLog: replaced, restoreFrom: ".copy"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			env := clitest.NewFlushEnv(t, "").Migrate()
			worker := startActiveWorker(env)
			env.App.SetPoints(1, 1)
			awaitPlayerIDs(env, "1")
			env.Exec("VACUUM INTO '" + env.Database + ".copy'")
			env.App.SetPoints(2, 2)
			awaitPlayerIDs(env, "1,2")
			closeDatabase(env)

			if tt.wantLog == missing {
				move(t, env.Database, env.Database+".old")
				env.App.SetPoints(3, 3)
				worker.WaitForLog(missing)
				_, err := os.Stat(env.Database)
				assert.ErrorIs(t, err, fs.ErrNotExist, "the worker must not create a new file")
			}

			move(t, env.Database+tt.restoreFrom, env.Database)
			env.App.SetPoints(3, 3)
			worker.WaitForLog(tt.wantLog)
			env.App.DB = clitest.OpenDatabase(t, env.Database)
			awaitPlayerIDs(env, "1,2,3") // the copy lacks a commit, so all keys are flushed again

			assertQuery(env, "PRAGMA integrity_check", "ok")
			assert.NotContains(t, worker.Stderr(), "mapping paused")
		})
	}
}

func TestWorkerOpensSQLiteFileThatAppearsLater(t *testing.T) {
	t.Parallel()
	env := clitest.NewFlushEnv(t, "").Migrate()
	closeDatabase(env)
	move(t, env.Database, env.Database+".old")
	env.App.SetPoints(1, 1)

	worker := startWorker(env)
	worker.WaitForLog("the table lockkeeper_fence is missing")

	move(t, env.Database+".old", env.Database)
	worker.WaitForLog("term began")
	env.App.DB = clitest.OpenDatabase(t, env.Database)
	awaitPlayerIDs(env, "1")
}

// closeDatabase closes the test's own connections, which would keep the old file open.
func closeDatabase(env *clitest.FlushEnv) {
	env.T.Helper()
	require.NoError(env.T, env.App.DB.Close())
}

func move(t *testing.T, from, to string) {
	t.Helper()
	require.NoError(t, os.Rename(from, to))
}

func awaitPlayerIDs(env *clitest.FlushEnv, ids string) {
	env.T.Helper()
	awaitQuery(env, "SELECT id FROM player ORDER BY id", ids)
}
