package endtoend

import (
	"context"
	"database/sql"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/sqltest"
	"github.com/lockkeeper/lockkeeper/lab/rig"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// asService is the environment variable that makes the test binary run the service.
const asService = "LOCKKEEPER_ENDTOEND_SERVICE"

// waitTimeout limits each wait. The longest takes about 10 s on an idle host.
const waitTimeout = 3 * time.Minute

func TestMain(m *testing.M) {
	if os.Getenv(asService) == "" {
		m.Run()
		return
	}

	// The service reads its configuration from standard input, and shuts down when that is closed.
	var s service
	if err := json.NewDecoder(os.Stdin).Decode(&s); err != nil {
		log.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	go func() { // ends with the process
		defer cancel()
		_, _ = io.Copy(io.Discard, os.Stdin)
	}()
	if err := s.run(ctx); err != nil {
		log.Fatal(err)
	}
}

// An app is the rest of the application, with its own Redis server and database.
type app struct {
	t       *testing.T
	service service
	redis   *redis.Client
	db      *sql.DB
}

// newApp starts the servers for s, and creates the application's tables. options is the query string of the DSN.
func newApp(t *testing.T, s service, options string) *app {
	s.RedisAddr = redistest.Start(t).Addr()
	s.DSN = startDatabase(t, s.Dialect) + "?" + options

	db, err := sql.Open(s.Driver, s.DSN)
	require.NoError(t, err)
	t.Cleanup(func() { assert.NoError(t, db.Close()) })
	err = db.PingContext(t.Context())
	if err != nil && strings.Contains(err.Error(), "requires cgo") && os.Getenv("CI") != "true" {
		t.Skip(err)
	}
	require.NoError(t, err)

	a := &app{t: t, service: s, db: db, redis: redis.NewClient(&redis.Options{Addr: s.RedisAddr, ReadTimeout: waitTimeout})}
	t.Cleanup(func() { assert.NoError(t, a.redis.Close()) })
	a.createTables()
	return a
}

// startDatabase returns the DSN of an empty database, without options.
func startDatabase(t *testing.T, dialect sqlfence.Dialect) string {
	switch dialect {
	case sqlfence.SQLite:
		return filepath.Join(t.TempDir(), "app.db")
	case sqlfence.Postgres:
		server := sqltest.Start(t, sqltest.Postgres, sqltest.Args("-c", "timezone="+zone))
		dsn, _, _ := strings.Cut(server.NewDatabase(t), "?")
		return dsn
	}

	kind := sqltest.MariaDB
	if dialect == sqlfence.MySQL {
		kind = sqltest.MySQL
	}
	// With the default lock timeout of 50 s, a worker that waits for a held row would look like a slow host.
	server := sqltest.Start(t, kind, sqltest.Args("--default-time-zone=+08:00", "--innodb-lock-wait-timeout=3600"))
	u, err := url.Parse(server.NewDatabase(t))
	require.NoError(t, err)
	return fmt.Sprintf("%s@tcp(%s)%s", u.User, u.Host, u.Path)
}

func (a *app) createTables() {
	timeType, bytesType := "DATETIME", "BLOB"
	if a.service.Dialect == sqlfence.Postgres {
		timeType, bytesType = "timestamp", "bytea"
	}

	for _, statement := range []string{
		"CREATE TABLE articles (id BIGINT PRIMARY KEY, views BIGINT NOT NULL DEFAULT 0)",
		"CREATE TABLE photos (id BIGINT PRIMARY KEY, likes BIGINT NOT NULL DEFAULT 0 CHECK (likes >= 0), last_visitor " + bytesType + ")",
		// Comments have no unique key, so that an entry that is written twice shows up as two rows.
		"CREATE TABLE comments (article_id BIGINT NOT NULL, body VARCHAR(20) NOT NULL CHECK (length(body) <= 20), " +
			"posted_at " + timeType + " NOT NULL, FOREIGN KEY (article_id) REFERENCES articles (id))",
		"CREATE TABLE users (id BIGINT PRIMARY KEY, name VARCHAR(20) CHECK (length(name) <= 20))",
		"CREATE TABLE slots (starts_at " + timeType + " PRIMARY KEY)",
		"CREATE TABLE ticks (scheduled BIGINT NOT NULL, service VARCHAR(20) NOT NULL)",
		"INSERT INTO articles (id) VALUES (1), (2), (3)",
		"INSERT INTO photos (id) VALUES (1), (2), (3)",
	} {
		_, err := a.db.ExecContext(a.t.Context(), statement)
		require.NoError(a.t, err, statement)
	}
}

// startService starts a process, and kills it at the end of the test.
func (a *app) startService(name string) *rig.Child {
	logFile, err := os.Create(filepath.Join(a.t.TempDir(), "log"))
	require.NoError(a.t, err)
	defer logFile.Close() // the process has its own descriptor

	process, err := rig.StartChild(asService, logFile, "TZ="+zone)
	require.NoError(a.t, err)
	a.t.Cleanup(func() {
		process.Kill()
		logged, err := os.ReadFile(logFile.Name())
		assert.NoError(a.t, err)
		a.t.Logf("log of the %s service:\n%s", name, logged)
		assert.False(a.t, strings.Contains(string(logged), "DATA RACE"), "a killed process reports races only in its log")
	})

	s := a.service
	s.Name = name
	process.Tell(s)
	return process
}

// do runs a Redis command.
func (a *app) do(args ...any) {
	a.t.Helper()
	require.NoError(a.t, a.redis.Do(a.t.Context(), args...).Err())
}

// beginTx begins a transaction. On SQLite, that can time out while the service is writing.
func (a *app) beginTx() *sql.Tx {
	a.t.Helper()
	var tx *sql.Tx
	a.retry(func() (err error) {
		tx, err = a.db.BeginTx(a.t.Context(), nil)
		return err
	})
	return tx
}

// checkRows returns an error unless a query returns want, with spaces between columns and semicolons between rows.
func (a *app) checkRows(query, want string) error {
	got, err := a.queryText(query)
	if err != nil {
		return fmt.Errorf("%s: %w", query, err)
	}
	if got != want {
		return fmt.Errorf("%s: got %q, want %q", query, got, want)
	}
	return nil
}

func (a *app) assertRows(query, want string) {
	a.t.Helper()
	assert.NoError(a.t, a.checkRows(query, want))
}

func (a *app) waitForRows(query, want string) {
	a.t.Helper()
	a.retry(func() error { return a.checkRows(query, want) })
}

// retry calls try until it succeeds. After waitTimeout, it stops the test with the last error.
func (a *app) retry(try func() error) {
	a.t.Helper()
	deadline := time.Now().Add(waitTimeout)
	for err := try(); err != nil; err = try() {
		if time.Now().After(deadline) {
			a.t.Fatalf("after %s: %v", waitTimeout, err)
		}
		time.Sleep(50 * time.Millisecond)
	}
}

func (a *app) queryText(query string) (string, error) {
	rows, err := a.db.QueryContext(a.t.Context(), query)
	if err != nil {
		return "", err
	}
	defer rows.Close()

	columns, err := rows.Columns()
	if err != nil {
		return "", err
	}
	values := make([]string, len(columns))
	targets := make([]any, len(columns))
	for i := range values {
		targets[i] = &values[i]
	}

	var lines []string
	for rows.Next() {
		if err := rows.Scan(targets...); err != nil {
			return "", err
		}
		lines = append(lines, strings.Join(values, " "))
	}
	return strings.Join(lines, ";"), rows.Err()
}
