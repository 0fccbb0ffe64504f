package store_test

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/store"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
)

func TestParse(t *testing.T) {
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
		d, err := store.Parse(url)
		require.NoError(t, err, url)
		assert.Equal(t, d.String(), want, url)
	}
	bad := map[string]string{
		"":                                  "empty",
		"players":                           "unknown database type",
		"players.txt":                       "unknown database type",
		"oracle://u:secret@host/db":         "unknown database type",
		"sqlite:":                           "no file",
		"sqlite://players.db":               "absolute path",
		"sqlite::memory:":                   "lost when the process exits",
		"sqlite:players.db?synchronous=off": "options after ?",
		"sqlite:folder/":                    "is a directory",
		"://u:secret@host":                  "unknown database type",
		"\x00://u:secret@host":              "unknown database type",
		"u:secret@tcp(host:3306)/db":        "unknown database type",
		"Host=h;Password=secret":            "unknown database type",
	}
	for url, want := range bad {
		_, err := store.Parse(url)
		require.ErrorIs(t, err, store.ErrURL, url)
		assert.Contains(t, err.Error(), want, url)
		if err != nil && strings.Contains(err.Error(), "sec") {
			t.Errorf("Parse(%q) repeats the password: %v", url, err)
		}
	}
}

// TestSettings checks every connection of a pool, since each has settings of its own.
func TestSettings(t *testing.T) {
	db := storetest.OpenFile(t, storetest.NewFile(t))
	for range 4 {
		conn, err := db.Conn(t.Context())
		require.NoError(t, err)
		defer func() { _ = conn.Close() }()
		for pragma, want := range map[string]string{
			"journal_mode": "wal",
			"synchronous":  "2", // FULL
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

// TestImmediate checks that a transaction takes the write lock when it begins. Otherwise, two
// transactions that read before they write would fail.
func TestImmediate(t *testing.T) {
	path := storetest.NewFile(t)
	a, b := storetest.OpenFile(t, path), storetest.OpenFile(t, path)
	storetest.Exec(t, a, "CREATE TABLE t (n INTEGER) STRICT")
	storetest.Exec(t, b, "PRAGMA busy_timeout(1)") // on one connection
	b.SetMaxOpenConns(1)
	storetest.Exec(t, b, "PRAGMA busy_timeout(1)")

	tx, err := a.BeginTx(t.Context(), nil)
	require.NoError(t, err)
	_, err = b.BeginTx(t.Context(), nil)
	assert.ErrorContains(t, err, "SQLITE_BUSY", "a second transaction began")
	require.NoError(t, tx.Rollback())
}

func TestOpenNamesWithSpecialCharacters(t *testing.T) {
	folder := t.TempDir()
	for _, name := range []string{"a b.db", "50%25.db", "a#b.db", "a&_txlock=deferred.db", "ü.db", "plain"} {
		db := storetest.OpenFile(t, filepath.Join(folder, name))
		storetest.Exec(t, db, "CREATE TABLE t (n INTEGER) STRICT")
		_, err := os.Stat(filepath.Join(folder, name))
		assert.NoError(t, err, "the file has another name")
	}
}

func TestOpenRelative(t *testing.T) {
	folder := t.TempDir()
	t.Chdir(folder)
	db, _, err := store.Open(t.Context(), "test.db")
	require.NoError(t, err)
	defer func() { _ = db.Close() }()
	t.Chdir(t.TempDir())
	db.SetMaxIdleConns(0) // connect again from another folder
	storetest.Exec(t, db, "CREATE TABLE t (n INTEGER) STRICT")
	assert.Equal(t, storetest.QueryValue[int](t, db, "SELECT count(*) FROM sqlite_schema"), 1, "the second connection has opened another file")
	files, _ := filepath.Glob(filepath.Join(folder, "*probe*"))
	assert.LessOrEqual(t, len(files), 0, "left behind", files)
}

func TestOpenFails(t *testing.T) {
	folder := t.TempDir()
	text := filepath.Join(folder, "text.db")
	require.NoError(t, os.WriteFile(text, []byte(strings.Repeat("this is no database\n", 100)), 0o600))
	type testCase struct{ path, want string }
	tests := []testCase{
		{filepath.Join(folder, "none", "x.db"), "does not exist: create it"},
		{filepath.Join(text, "x.db"), "not a"},
		{folder, "this is a directory, not a file"},
		{text, "file is not a database"},
	}
	if dir := unwritableDir(t); dir != "" {
		tests = append(tests, testCase{filepath.Join(dir, "x.db"), "the directory must be writable"})
	}
	for _, tt := range tests {
		db, _, err := store.Open(t.Context(), "sqlite:"+tt.path)
		if err == nil {
			_ = db.Close()
		}
		require.ErrorContains(t, err, tt.want, tt.path)
		assert.Contains(t, err.Error(), "sqlite:"+tt.path, tt.path)
		if errors.Is(err, store.ErrURL) {
			t.Errorf("Open(%s): matches ErrURL", tt.path)
		}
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

// TestPrepareTouchesNothing: --print shows a migration and creates no file.
func TestPrepareTouchesNothing(t *testing.T) {
	path := storetest.NewFile(t)
	d, err := store.Parse("sqlite:" + path)
	require.NoError(t, err)
	db, err := d.Prepare()
	require.NoError(t, err)
	require.NoError(t, db.Close())
	_, err = os.Stat(path)
	assert.ErrorIs(t, err, os.ErrNotExist, "the file is there")
	_, _, err = (store.Database{}).Open(t.Context())
	assert.ErrorIs(t, err, store.ErrURL, "the zero database")
}

// TestOpenTogether: several connections open a new file at the same time, and all switch it to WAL mode.
func TestOpenTogether(t *testing.T) {
	for range 10 {
		path := storetest.NewFile(t)
		var wg sync.WaitGroup
		for range 6 {
			wg.Go(func() {
				db, _, err := store.Open(context.Background(), "sqlite:"+path)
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
		d, err := store.Parse(url)
		require.NoError(t, err)
		got := d.PathAdvice()
		assert.Contains(t, got, want, url)
		assert.Equal(t, got == "", want == "", url)
	}
}
