package sqlopen_test

import (
	"database/sql"
	"os"
	"path/filepath"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/sql/sqlopen"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
)

func requireOpenWith(t *testing.T, path string, access sqlopen.Access) *sql.DB {
	t.Helper()
	db, _, err := requireParse(t, "sqlite:"+path).WithAccess(access).Open(t.Context())
	require.NoError(t, err)
	t.Cleanup(func() { assert.NoError(t, db.Close()) })
	return db
}

// openAsApplication opens a file with SQLite's defaults, so without a busy timeout.
func openAsApplication(t *testing.T, path string) *sql.DB {
	t.Helper()
	db, err := sql.Open("sqlite", path)
	require.NoError(t, err)
	t.Cleanup(func() { assert.NoError(t, db.Close()) })
	return db
}

func TestOnlyANewFileOfOurOwnGetsWAL(t *testing.T) {
	for name, tt := range map[string]struct {
		existing string // the statement that creates the file
		access   sqlopen.Access
		want     string
	}{
		"new file of our own":        {access: sqlopen.CreateWithWAL, want: "wal"},
		"new file of an application": {access: sqlopen.Create, want: "delete"},
		"empty file":                 {existing: "PRAGMA user_version", access: sqlopen.CreateWithWAL, want: "delete"},
		"file with a table":          {existing: "CREATE TABLE a (n)", access: sqlopen.CreateWithWAL, want: "delete"},
		"file that uses WAL":         {existing: "PRAGMA journal_mode = WAL", access: sqlopen.ReadWrite, want: "wal"},
	} {
		t.Run(name, func(t *testing.T) {
			path := storetest.NewFile(t)
			if tt.existing != "" {
				storetest.Exec(t, openAsApplication(t, path), tt.existing)
			}

			db := requireOpenWith(t, path, tt.access)
			storetest.Exec(t, db, "CREATE TABLE t (n)")

			assert.Equal(t, storetest.QueryValue[string](t, openAsApplication(t, path), "PRAGMA journal_mode"), tt.want)
			assert.Equal(t, storetest.QueryValue[int](t, db, "PRAGMA synchronous"), 3, "EXTRA")
		})
	}
}

func TestAccessToExistingFileCreatesNone(t *testing.T) {
	for name, access := range map[string]sqlopen.Access{"read and write": sqlopen.ReadWrite, "read": sqlopen.ReadOnly} {
		t.Run(name, func(t *testing.T) {
			missing := requireParse(t, "sqlite:"+storetest.NewFile(t))

			_, _, err := missing.WithAccess(access).Open(t.Context())

			assert.ErrorContains(t, err, "unable to open database file")
			assert.True(t, missing.IsMissingFile())
		})
	}
}

func copyFile(t *testing.T, from, to string) {
	t.Helper()
	content, err := os.ReadFile(from)
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(to, content, 0o600))
}

// The last connection to close copies the log into the file, unless it is read-only:
// https://sqlite.org/wal.html#avoiding_excessively_large_wal_files
func TestReadOnlyAccessSeesCommittedRowsAndWritesNothing(t *testing.T) {
	for name, tt := range map[string]struct {
		mode       string
		hasCrashed bool
		wantFiles  int
	}{
		"rollback journal":  {mode: "DELETE", wantFiles: 1},
		"WAL":               {mode: "WAL", wantFiles: 1},
		"WAL after a crash": {mode: "WAL", hasCrashed: true, wantFiles: 3},
	} {
		t.Run(name, func(t *testing.T) {
			original, path := storetest.NewFile(t), filepath.Join(t.TempDir(), "app.db")
			app := openAsApplication(t, original)
			storetest.Exec(t, app, "PRAGMA journal_mode = "+tt.mode+"; CREATE TABLE t (n); INSERT INTO t VALUES (7)")
			if tt.hasCrashed {
				copyFile(t, original+"-wal", path+"-wal")
			} else {
				require.NoError(t, app.Close())
			}
			copyFile(t, original, path)
			before, err := os.ReadFile(path)
			require.NoError(t, err)

			db := requireOpenWith(t, path, sqlopen.ReadOnly)
			assert.Equal(t, storetest.QueryValue[int](t, db, "SELECT n FROM t"), 7)
			_, err = db.Exec("INSERT INTO t VALUES (8)")
			assert.ErrorContains(t, err, "readonly")
			require.NoError(t, db.Close())

			after, err := os.ReadFile(path)
			require.NoError(t, err)
			assert.True(t, string(after) == string(before), "the file must be unchanged")
			files, _ := filepath.Glob(path + "*")
			assert.Len(t, files, tt.wantFiles)
		})
	}
}

// A connection to the old file would replay the new file's journal.
func TestConnectionToMovedFileIsNotReused(t *testing.T) {
	t.Parallel()
	for _, access := range []sqlopen.Access{sqlopen.ReadWrite, sqlopen.ReadOnly} {
		path := storetest.NewFile(t)
		storetest.Exec(t, openAsApplication(t, path), "CREATE TABLE t AS SELECT 'old' AS name")
		ours := requireOpenWith(t, path, access)

		require.NoError(t, os.Rename(path, path+".old"))
		storetest.Exec(t, openAsApplication(t, path), "CREATE TABLE t AS SELECT 'new' AS name")

		assert.Equal(t, storetest.QueryValue[string](t, ours, "SELECT name FROM t"), "new")
	}
}

func TestInMemoryDatabaseIsSharedOnlyByItsOwnConnections(t *testing.T) {
	db, err := sqlopen.OpenInMemory()
	require.NoError(t, err)
	defer db.Close()
	other, err := sqlopen.OpenInMemory()
	require.NoError(t, err)
	defer other.Close()
	storetest.Exec(t, db, "CREATE TABLE t (n)")

	first, err := db.Conn(t.Context()) // so that the next query needs a second connection
	require.NoError(t, err)
	defer first.Close()

	const countTables = "SELECT count(*) FROM sqlite_schema"
	assert.Equal(t, storetest.QueryValue[int](t, db, countTables), 1)
	assert.Equal(t, storetest.QueryValue[int](t, other, countTables), 0)
}
