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
			s := clitest.NewFlushEnv(t, "").Migrate()
			p := works(s)
			s.App.SetPoints(1, 1)
			hasPlayers(s, "1")
			s.Exec("VACUUM INTO '" + s.Database + ".copy'")
			s.App.SetPoints(2, 2)
			hasPlayers(s, "1,2")
			closeDatabase(s)

			if tt.says == missing {
				move(t, s.Database, s.Database+".old")
				s.App.SetPoints(3, 3)
				p.WaitForLog(missing)
				_, err := os.Stat(s.Database)
				assert.ErrorIs(t, err, fs.ErrNotExist, "the worker has made a new file")
			}
			move(t, s.Database+tt.back, s.Database)
			s.App.SetPoints(3, 3)
			p.WaitForLog(tt.says)
			s.App.DB = clitest.OpenDatabase(t, s.Database)
			hasPlayers(s, "1,2,3") // a copy lacks a commit, so it gets all keys again
			assert.Equal(t, rows(t, s.App.DB, "PRAGMA integrity_check"), "ok", "the file is damaged")
			assert.NotContains(t, p.Stderr(), "mapping paused", "the mapping was paused")
		})
	}
}

// TestFileComesAfterStart: a worker that was started without the file takes the one that comes.
func TestFileComesAfterStart(t *testing.T) {
	t.Parallel()
	s := clitest.NewFlushEnv(t, "").Migrate()
	closeDatabase(s)
	move(t, s.Database, s.Database+".old")
	s.App.SetPoints(1, 1)
	p := runs(s)
	p.WaitForLog("the table lockkeeper_fence is missing")
	move(t, s.Database+".old", s.Database)
	p.WaitForLog("term began")
	s.App.DB = clitest.OpenDatabase(t, s.Database)
	hasPlayers(s, "1")
}

// closeDatabase closes the test's own connections, which would keep the old file.
func closeDatabase(s *clitest.FlushEnv) {
	s.T.Helper()
	require.NoError(s.T, s.App.DB.Close())
}

func move(t *testing.T, from, to string) {
	t.Helper()
	require.NoError(t, os.Rename(from, to))
}

// hasPlayers waits until the database has these players.
func hasPlayers(s *clitest.FlushEnv, ids string) {
	s.T.Helper()
	redistest.WaitFor(s.T, "the players are "+ids, func() bool {
		return rows(s.T, s.App.DB, "SELECT id FROM player ORDER BY id") == ids
	})
}
