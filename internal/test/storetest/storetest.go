package storetest

import (
	"context"
	"crypto/rand"
	"database/sql"
	"errors"
	"fmt"
	"net/url"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/store"
	"github.com/lockkeeper/lockkeeper/internal/test/sqltest"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

func NewFile(t *testing.T) string {
	t.Helper()
	return filepath.Join(t.TempDir(), "test.db")
}

// OpenFile opens a file of SQLite with the settings of the product.
func OpenFile(t *testing.T, path string) *sql.DB {
	t.Helper()
	return Database{Kind: sqlfence.SQLite, URL: "sqlite:" + path}.Open(t)
}

// A Database is a database of one test.
type Database struct {
	Kind         sqlfence.Dialect
	URL          string
	Plain        bool // not opened by package store: without its settings
	LongTimeouts bool // opened by OpenPatiently
}

// Every test of the fence runs on all of Kinds. The races also run on Variants, which are other ways to
// open and configure a server.
var (
	Kinds    = []string{"SQLite", "PostgreSQL", "MariaDB", "MySQL"}
	Variants = []string{"PostgreSQL behind a pooler", "PostgreSQL with REPEATABLE READ", "MariaDB with REPEATABLE READ"}
)

// Installed returns those of Kinds that this machine has, for a test that uses all of them at the same time.
// Only MySQL may be missing.
func Installed() []string {
	return slices.DeleteFunc(slices.Clone(Kinds), func(name string) bool { return name == "MySQL" && !sqltest.Installed(sqltest.MySQL) })
}

// ForDatabases runs a test on each of the named databases.
func ForDatabases(t *testing.T, names []string, f func(t *testing.T, p Database)) {
	t.Helper()
	for _, name := range names {
		t.Run(name, func(t *testing.T) { f(t, NewDatabase(t, name)) })
	}
}

// NewDatabase makes an empty database.
func NewDatabase(t *testing.T, name string) Database {
	t.Helper()
	switch name {
	case "SQLite":
		return Database{Kind: sqlfence.SQLite, URL: "sqlite:" + NewFile(t)}
	case "PostgreSQL":
		return Database{Kind: sqlfence.Postgres, URL: sqltest.Shared(t, sqltest.Postgres).NewDatabase(t)}
	case "MariaDB":
		return Database{Kind: sqlfence.MariaDB, URL: sqltest.Shared(t, sqltest.MariaDB).NewDatabase(t)}
	case "MySQL":
		return Database{Kind: sqlfence.MySQL, URL: sqltest.Shared(t, sqltest.MySQL).NewDatabase(t)}
	case "PostgreSQL behind a pooler":
		p := NewDatabase(t, "PostgreSQL")
		p.URL += "&pooler=true"
		return p
	case "PostgreSQL with REPEATABLE READ":
		p := NewDatabase(t, "PostgreSQL")
		u, _ := url.Parse(p.URL)
		Exec(t, p.Open(t), "ALTER DATABASE "+u.Path[1:]+" SET default_transaction_isolation = 'repeatable read'")
		return p
	case "MariaDB with REPEATABLE READ", "MySQL with REPEATABLE READ":
		kind, _, _ := strings.Cut(name, " ")
		p := NewDatabase(t, kind)
		p.Plain = true
		return p
	}

	t.Fatalf("no place %q", name)
	return Database{}
}

// IsMySQL reports whether this is MySQL or MariaDB.
func (p Database) IsMySQL() bool { return p.Kind == sqlfence.MySQL || p.Kind == sqlfence.MariaDB }

// Open opens the database, each time with new connections.
func (p Database) Open(t *testing.T) *sql.DB {
	t.Helper()
	var db *sql.DB
	var err error
	kind := p.Kind
	if p.Plain {
		u, _ := url.Parse(p.URL)
		db, err = sql.Open("mysql", fmt.Sprintf("%s@tcp(%s)%s", u.User, u.Host, u.Path))
	} else if p.LongTimeouts {
		db, kind, err = OpenWithLongTimeouts(t.Context(), p.URL)
	} else {
		db, kind, err = store.Open(t.Context(), p.URL)
	}

	if err != nil {
		t.Fatal(err)
	}

	if kind != p.Kind {
		t.Fatalf("this is %s", kind)
	}

	t.Cleanup(func() {
		if err := db.Close(); err != nil {
			t.Error(err)
		}
	})
	return db
}

// OpenWithLongTimeouts is store.Open with sessions that may be idle or wait for a lock for an hour. A slow machine can exceed
// the few seconds that the product allows.
func OpenWithLongTimeouts(ctx context.Context, url string) (*sql.DB, sqlfence.Dialect, error) {
	d, err := store.Parse(url)
	if err != nil {
		return nil, 0, err
	}

	db, kind, err := d.WithLimits(time.Hour, time.Hour).Open(ctx)
	if err != nil || kind != sqlfence.SQLite {
		return db, kind, err
	}

	for range db.Stats().MaxOpenConnections { // each has its own settings
		conn, err := db.Conn(ctx)
		if err == nil {
			defer conn.Close()

			_, err = conn.ExecContext(ctx, "PRAGMA busy_timeout(3600000); PRAGMA synchronous(OFF)")
		}

		if err != nil {
			return nil, 0, errors.Join(err, db.Close())
		}
	}

	return db, kind, nil
}

// NewFenceStore returns a store of fences in a database, and creates its table.
func (p Database) NewFenceStore(t *testing.T, db *sql.DB) *sqlfence.Store {
	t.Helper()
	s, err := sqlfence.New(db, p.Kind)
	if err != nil {
		t.Fatal(err)
	}

	if err := s.Migrate(t.Context()); err != nil {
		t.Fatal(err)
	}

	return s
}

func Exec(t *testing.T, db *sql.DB, query string, args ...any) {
	t.Helper()
	if _, err := db.ExecContext(t.Context(), query, args...); err != nil {
		t.Fatalf("%s: %v", query, err)
	}
}

// QueryValue returns the single value of a query.
func QueryValue[T any](t *testing.T, db *sql.DB, query string, args ...any) T {
	t.Helper()
	var v T
	if err := db.QueryRowContext(t.Context(), query, args...).Scan(&v); err != nil {
		t.Fatalf("%s: %v", query, err)
	}

	return v
}

// A Holder is a sqlfence.Holder without a lock.
type Holder struct {
	fence  lockkeeper.Fence
	owner  string
	Held   bool
	Raised int // how often its fence was raised
}

func NewHolder(fence lockkeeper.Fence) *Holder {
	return &Holder{fence: fence, owner: rand.Text(), Held: true}
}

func (h *Holder) Fence() lockkeeper.Fence { return h.fence }
func (h *Holder) Owner() string           { return h.owner }

func (h *Holder) RaiseFence(_ context.Context, seen lockkeeper.Fence) error {
	if !h.Held {
		return lockkeeper.ErrLost
	}

	h.Raised++
	h.fence = seen + 1
	return nil
}

func RequireClaim(t *testing.T, s *sqlfence.Store, h sqlfence.Holder) *sqlfence.Claim {
	t.Helper()
	c, err := s.Claim(t.Context(), "r", h)
	if err != nil {
		t.Fatal(err)
	}

	return c
}

// CreateLedger creates the table of fences, and the table t for put.
func (p Database) CreateLedger(t *testing.T) (*sql.DB, *sqlfence.Store) {
	t.Helper()
	db := p.Open(t)
	s := p.NewFenceStore(t, db)
	Exec(t, db, "CREATE TABLE t (id "+map[sqlfence.Dialect]string{
		sqlfence.SQLite:   "INTEGER PRIMARY KEY",
		sqlfence.Postgres: "bigserial PRIMARY KEY",
		sqlfence.MariaDB:  "BIGINT AUTO_INCREMENT PRIMARY KEY",
		sqlfence.MySQL:    "BIGINT AUTO_INCREMENT PRIMARY KEY",
	}[p.Kind]+", v VARCHAR(40) NOT NULL)")
	return db, s
}

// Schema describes the tables of a database.
func (p Database) Schema(t *testing.T, db *sql.DB) string {
	t.Helper()
	query := "SELECT type, name, coalesce(sql, ''), '', '' FROM sqlite_schema ORDER BY name"
	if p.Kind != sqlfence.SQLite {
		current := map[sqlfence.Dialect]string{sqlfence.Postgres: "current_schema()", sqlfence.MariaDB: "database()", sqlfence.MySQL: "database()"}[p.Kind]
		query = `SELECT table_name, column_name, data_type, is_nullable, coalesce(collation_name, '')
			FROM information_schema.columns WHERE table_schema = ` + current + ` ORDER BY table_name, ordinal_position`
	}

	rows, err := db.QueryContext(t.Context(), query)
	if err != nil {
		t.Fatal(err)
	}

	var b strings.Builder
	for rows.Next() {
		var of [5]string
		if err := rows.Scan(&of[0], &of[1], &of[2], &of[3], &of[4]); err != nil {
			t.Fatal(err)
		}

		b.WriteString(strings.Join(of[:], " ") + "\n")
	}

	if err := errors.Join(rows.Err(), rows.Close()); err != nil {
		t.Fatal(err)
	}

	return b.String()
}

// WaitForBlockedSession waits until a session of a server waits for a lock. SQLite does not show that.
func (p Database) WaitForBlockedSession(t *testing.T, db *sql.DB) {
	t.Helper()
	query, ok := map[sqlfence.Dialect]string{
		sqlfence.Postgres: "SELECT count(*) FROM pg_stat_activity WHERE wait_event_type = 'Lock' AND datname = current_database()",
		sqlfence.MariaDB:  "SELECT variable_value FROM information_schema.global_status WHERE variable_name = 'INNODB_ROW_LOCK_CURRENT_WAITS'",
		sqlfence.MySQL:    "SELECT variable_value FROM performance_schema.global_status WHERE variable_name = 'INNODB_ROW_LOCK_CURRENT_WAITS'",
	}[p.Kind]
	for deadline := time.Now().Add(time.Minute); ok && QueryValue[int](t, db, query) == 0; {
		if time.Now().After(deadline) {
			t.Fatal("no session waits for a lock")
		}

		<-After(5)
	}
}

// After returns a channel that gets a value after so many ms.
func After(ms int) <-chan time.Time { return time.After(time.Duration(ms) * time.Millisecond) }
