package flushcmd

import (
	"io/fs"
	"os"
	"testing"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// TestFileMoved: while the database's file is away, a worker waits for it and makes no new one. Then it
// goes on with the file that takes the place, and mixes nothing of the old one into it.
func TestFileMoved(t *testing.T) {
	t.Parallel()
	const missing, replaced = "the file was moved or deleted while it was open: put it back", "the file was replaced while it was open"
	for name, tt := range map[string]struct{ says, back string }{
		"a copy comes back":        {missing, ".copy"},
		"the same file comes back": {missing, ".old"},
		"a copy replaces it":       {replaced, ".copy"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			env := clitest.NewFlushEnv(t, "").Migrate()
			process := works(env)
			env.App.SetPoints(1, 1)
			hasPlayers(env, "1")
			env.Exec("VACUUM INTO '" + env.Database + ".copy'")
			env.App.SetPoints(2, 2)
			hasPlayers(env, "1,2")
			closeDatabase(env)

			if tt.says == missing {
				move(t, env.Database, env.Database+".old")
				env.App.SetPoints(3, 3)
				process.WaitForLog(missing)
				_, err := os.Stat(env.Database)
				assert.ErrorIs(t, err, fs.ErrNotExist, "the worker has made a new file")
			}
			move(t, env.Database+tt.back, env.Database)
			env.App.SetPoints(3, 3)
			process.WaitForLog(tt.says)
			env.App.DB = clitest.OpenDatabase(t, env.Database)
			hasPlayers(env, "1,2,3") // a copy lacks a commit, so it gets all keys again
			assert.Equal(t, rows(t, env.App.DB, "PRAGMA integrity_check"), "ok", "the file is damaged")
			assert.NotContains(t, process.Stderr(), "mapping paused", "the mapping was paused")
		})
	}
}

// TestFileComesAfterStart: a worker that was started without the file takes the one that comes.
func TestFileComesAfterStart(t *testing.T) {
	t.Parallel()
	env := clitest.NewFlushEnv(t, "").Migrate()
	closeDatabase(env)
	move(t, env.Database, env.Database+".old")
	env.App.SetPoints(1, 1)
	process := runs(env)
	process.WaitForLog("the table lockkeeper_fence is missing")
	move(t, env.Database+".old", env.Database)
	process.WaitForLog("term began")
	env.App.DB = clitest.OpenDatabase(t, env.Database)
	hasPlayers(env, "1")
}

// closeDatabase closes the test's own connections, which would keep the old file.
func closeDatabase(env *clitest.FlushEnv) {
	env.T.Helper()
	require.NoError(env.T, env.App.DB.Close())
}

func move(t *testing.T, from, to string) {
	t.Helper()
	require.NoError(t, os.Rename(from, to))
}

// hasPlayers waits until the database has these players.
func hasPlayers(env *clitest.FlushEnv, ids string) {
	env.T.Helper()
	redistest.WaitFor(env.T, "the players are "+ids, func() bool {
		return rows(env.T, env.App.DB, "SELECT id FROM player ORDER BY id") == ids
	})
}
