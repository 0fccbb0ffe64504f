package sqlopen_test

import (
	"context"
	"database/sql"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/sql/sqlopen"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

func requireParse(t *testing.T, url string) sqlopen.Database {
	t.Helper()
	parsed, err := sqlopen.Parse(url)
	require.NoError(t, err, url)
	return parsed
}

// requireOpen opens a database as the binary does, and checks the dialect that it detects.
func requireOpen(t *testing.T, database storetest.Database) *sql.DB {
	t.Helper()
	db, kind, err := sqlopen.Open(t.Context(), database.URL)
	require.NoError(t, err)
	t.Cleanup(func() { assert.NoError(t, db.Close()) })
	require.Equal(t, kind, database.Kind)
	return db
}

func requireOpenFile(t *testing.T, path string) *sql.DB {
	t.Helper()
	return requireOpen(t, storetest.Database{Kind: sqlfence.SQLite, URL: "sqlite:" + path})
}

// openError returns the error from opening a URL. It closes the database if there is none.
func openError(ctx context.Context, url string) error {
	db, _, err := sqlopen.Open(ctx, url)
	if err == nil {
		_ = db.Close()
	}
	return err
}

func TestParseNormalizesSQLiteURLs(t *testing.T) {
	good := map[string]string{
		"sqlite:players.db":         "sqlite:players.db",
		"sqlite:data/players":       "sqlite:data/players",
		"sqlite:/var/lib/app.db":    "sqlite:/var/lib/app.db",
		"sqlite:///var/lib/app.db":  "sqlite:/var/lib/app.db",
		"SQLite:players.db":         "sqlite:players.db",
		"players.db":                "sqlite:players.db",
		"./a b/players.sqlite":      "sqlite:./a b/players.sqlite",
		"sqlite:50%#1&mode=ro.data": "sqlite:50%#1&mode=ro.data",
	}
	for url, want := range good {
		t.Run(url, func(t *testing.T) { assert.Equal(t, requireParse(t, url).String(), want) })
	}
}

func TestParseRejectsUnknownAndInvalidFileURLs(t *testing.T) {
	bad := map[string]string{
		"":                                  "empty",
		"players":                           "unknown database type",
		"players.txt":                       "unknown database type",
		"oracle://u:secret@host/db":         "unknown database type",
		"sqlite:":                           "no file",
		"sqlite://players.db":               "absolute path",
		"sqlite::memory:":                   "lost when the process exits",
		"sqlite:players.db?synchronous=off": "options after ?",
		"sqlite:dir/":                       "is a directory",
		"://u:secret@host":                  "unknown database type",
		"\x00://u:secret@host":              "unknown database type",
		"u:secret@tcp(host:3306)/db":        "unknown database type",
		"Host=h;Password=secret":            "unknown database type",
	}
	for url, want := range bad {
		t.Run(url, func(t *testing.T) {
			_, err := sqlopen.Parse(url)

			require.ErrorIs(t, err, sqlopen.ErrURL)
			assert.ErrorContains(t, err, want)
			assert.NotContains(t, err.Error(), "sec", "the password must not leak")
		})
	}
}

func TestEverySQLiteConnectionHasItsPragmas(t *testing.T) {
	db := requireOpenFile(t, storetest.NewFile(t))
	for range 4 {
		conn, err := db.Conn(t.Context())
		require.NoError(t, err)
		defer func() { _ = conn.Close() }()

		for pragma, want := range map[string]string{
			"journal_mode": "wal",
			"synchronous":  "3", // EXTRA
			"busy_timeout": "5000",
			"foreign_keys": "1",
		} {
			var got string
			err := conn.QueryRowContext(t.Context(), "PRAGMA "+pragma).Scan(&got)
			assert.NoError(t, err, pragma)
			assert.Equal(t, got, want, pragma)
		}
	}
}

// Otherwise, two transactions that read before they write would fail.
func TestSQLiteTransactionAcquiresWriteLockAtBegin(t *testing.T) {
	path := storetest.NewFile(t)
	a, b := requireOpenFile(t, path), requireOpenFile(t, path)
	storetest.Exec(t, a, "CREATE TABLE t (n INTEGER) STRICT")
	storetest.Exec(t, b, "PRAGMA busy_timeout(1)") // on one connection
	b.SetMaxOpenConns(1)
	storetest.Exec(t, b, "PRAGMA busy_timeout(1)")

	tx, err := a.BeginTx(t.Context(), nil)
	require.NoError(t, err)
	_, err = b.BeginTx(t.Context(), nil)
	assert.ErrorContains(t, err, "SQLITE_BUSY", "the first transaction must hold the write lock")
	require.NoError(t, tx.Rollback())
}

func TestOpenNamesWithSpecialCharacters(t *testing.T) {
	dir := t.TempDir()
	for _, name := range []string{"a b.db", "50%25.db", "a#b.db", "a&_txlock=deferred.db", "ü.db", "plain"} {
		db := requireOpenFile(t, filepath.Join(dir, name))
		storetest.Exec(t, db, "CREATE TABLE t (n INTEGER) STRICT")
		_, err := os.Stat(filepath.Join(dir, name))
		assert.NoError(t, err, "the file must have exactly this name")
	}
}

func TestRelativePathSurvivesChdir(t *testing.T) {
	dir := t.TempDir()
	t.Chdir(dir)
	db, _, err := sqlopen.Open(t.Context(), "test.db")
	require.NoError(t, err)
	defer func() { _ = db.Close() }()

	t.Chdir(t.TempDir())
	db.SetMaxIdleConns(0) // connect again from another directory
	storetest.Exec(t, db, "CREATE TABLE t (n INTEGER) STRICT")

	tables := storetest.QueryValue[int](t, db, "SELECT count(*) FROM sqlite_schema")
	assert.Equal(t, tables, 1, "new connections must open the same file")
}

func TestOpenExplainsFileErrors(t *testing.T) {
	dir := t.TempDir()
	text := filepath.Join(dir, "text.db")
	require.NoError(t, os.WriteFile(text, []byte(strings.Repeat("this is no database\n", 100)), 0o600))
	type testCase struct{ path, want string }
	tests := map[string]testCase{
		"missing directory": {path: filepath.Join(dir, "none", "x.db"), want: "does not exist: correct the path, or create it"},
		"parent is a file":  {path: filepath.Join(text, "x.db"), want: "not a"},
		"directory":         {path: dir, want: "this is a directory, not a file"},
		"text file":         {path: text, want: "file is not a database"},
	}
	if readOnly := unwritableDir(t); readOnly != "" {
		tests["read-only"] = testCase{path: filepath.Join(readOnly, "x.db"), want: "the directory must be writable"}
	}

	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			err := openError(t.Context(), "sqlite:"+tt.path)

			assert.ErrorContains(t, err, tt.want)
			assert.ErrorContains(t, err, "sqlite:"+tt.path)
			assert.NotErrorIs(t, err, sqlopen.ErrURL)
		})
	}
}

// unwritableDir returns a directory in which this user can't create files, or "" if there is none. Root ignores file
// modes, but can't create files in a mounted /proc.
func unwritableDir(t *testing.T) string {
	t.Helper()
	if os.Geteuid() != 0 {
		dir := t.TempDir()
		require.NoError(t, os.Chmod(dir, 0o500))
		return dir
	}
	if _, err := os.Stat("/proc/self"); err == nil {
		return "/proc"
	}
	return ""
}

// The --print flag must show a migration without creating the database.
func TestPrepareCreatesNoFile(t *testing.T) {
	path := storetest.NewFile(t)

	db, err := requireParse(t, "sqlite:"+path).Prepare()
	require.NoError(t, err)
	require.NoError(t, db.Close())

	_, err = os.Stat(path)
	assert.ErrorIs(t, err, os.ErrNotExist)
}

func TestOpenRejectsZeroDatabase(t *testing.T) {
	_, _, err := (sqlopen.Database{}).Open(t.Context())

	assert.ErrorIs(t, err, sqlopen.ErrURL)
}

// All connections race to switch the new file to WAL mode.
func TestConcurrentOpensOfNewFileSucceed(t *testing.T) {
	for range 10 {
		path := storetest.NewFile(t)
		var wg sync.WaitGroup
		for range 6 {
			wg.Go(func() {
				db, _, err := sqlopen.Open(context.Background(), "sqlite:"+path)
				if err != nil {
					t.Error(err)
					return
				}
				assert.NoError(t, db.Close())
			})
		}
		wg.Wait()
	}
}

// SQLAlchemy users write three slashes before a relative path, and four before an absolute one.
func TestPathAdvice(t *testing.T) {
	dir := t.TempDir()
	t.Chdir(dir)
	require.NoError(t, errors.Join(os.Mkdir("instance", 0o700), os.WriteFile("existing.db", nil, 0o600)))
	for url, want := range map[string]string{
		"sqlite:///./missing.db":             "use sqlite:./missing.db",
		"sqlite:///../data/missing.db":       "use sqlite:../data/missing.db",
		"sqlite:///missing.db":               "use sqlite:missing.db",
		"sqlite:///instance/missing.db":      "use sqlite:instance/missing.db",
		"sqlite:~/missing.db":                "~ is not expanded",
		"sqlite:missing.db":                  "",
		"sqlite:/missing.db":                 "",
		"sqlite:////missing.db":              "",
		"sqlite://" + dir + "/missing.db":    "",
		"sqlite:///." + dir + "/existing.db": "",
		"postgres://u@host/db":               "",
	} {
		advice := requireParse(t, url).PathAdvice()

		if want == "" {
			assert.Equal(t, advice, "", url)
		} else {
			assert.Contains(t, advice, want, url)
		}
	}
}
