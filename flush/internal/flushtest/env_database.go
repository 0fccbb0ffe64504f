package flushtest

import (
	"database/sql"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// Exec runs SQL statements, skipping empty ones.
func (env *Env) Exec(statements ...string) {
	env.T.Helper()
	for _, statement := range statements {
		if statement != "" {
			storetest.Exec(env.T, env.DB, statement)
		}
	}
}

// CreatePosts creates the table post, whose rows 1 to 3 have 100, 200 and 300 views.
func (env *Env) CreatePosts() *Env {
	env.T.Helper()
	storetest.Exec(env.T, env.DB, "CREATE TABLE post (id bigint PRIMARY KEY, title text NOT NULL, views bigint NOT NULL CHECK (views < 1000000), likes bigint)")
	storetest.Exec(env.T, env.DB, "INSERT INTO post VALUES (1, 'a', 100, 0), (2, 'b', 200, 0), (3, 'c', 300, 0)")
	return env
}

// CreateCounts creates the table counts with the rows 1 to 3.
func (env *Env) CreateCounts() {
	storetest.Exec(env.T, env.DB, "CREATE TABLE counts (id bigint PRIMARY KEY, n bigint NOT NULL, note varchar(20))")
	storetest.Exec(env.T, env.DB, "INSERT INTO counts (id, n) VALUES (1, 0), (2, 0), (3, 0)")
}

// CreateVisits creates a table with a wall-clock column and, if the database supports it, a time-zone-aware column.
// The returned query reads the first as stored and the second in UTC.
func (env *Env) CreateVisits() (query string) {
	switch env.Database.Kind {
	case sqlfence.Postgres:
		env.Exec("CREATE TABLE visit (id bigint PRIMARY KEY, wall timestamp, moment timestamptz, made timestamp)")
		return "SELECT wall::text, (moment AT TIME ZONE 'UTC')::text FROM visit ORDER BY id"
	case sqlfence.SQLite:
		env.Exec("CREATE TABLE visit (id bigint PRIMARY KEY, wall datetime, moment text, made datetime)")
		// SQLite has no such type, so moment holds local time in the tests' zone, UTC+8.
		return "SELECT wall || '', datetime(moment, '-8 hours') FROM visit ORDER BY id"
	}

	env.Exec("CREATE TABLE visit (id bigint PRIMARY KEY, wall datetime, moment timestamp NULL, made datetime(6))")
	return "SELECT CAST(wall AS char), CAST(CONVERT_TZ(moment, @@time_zone, '+00:00') AS char) FROM visit ORDER BY id"
}

// HoldLocks begins a transaction of the application, which keeps the locks of a statement until the test commits it.
func (env *Env) HoldLocks(statement string) *sql.Tx {
	env.T.Helper()
	tx, err := env.DB.BeginTx(env.T.Context(), nil)
	env.RequireNoError(err)
	env.T.Cleanup(func() { _ = tx.Rollback() }) // it has no effect after a commit
	_, err = tx.ExecContext(env.T.Context(), statement)
	env.RequireNoError(err)
	return tx
}

// AssertRows checks a query's result, as formatted by [QueryText].
func (env *Env) AssertRows(query, want string) {
	env.T.Helper()
	if got := QueryText(env.T, env.DB, query); got != want {
		env.T.Errorf("%s:\ngot  %s\nwant %s", query, got, want)
	}
}

// AssertTables calls [Env.AssertRows] for several queries, each written without the leading SELECT.
func (env *Env) AssertTables(want map[string]string) {
	env.T.Helper()
	for query, rows := range want {
		env.AssertRows("SELECT "+query, rows)
	}
}

// WaitForRows waits until a query returns want, as formatted by [QueryText].
func (env *Env) WaitForRows(query, want string) {
	env.T.Helper()
	env.WaitFor(query+" gives "+want, func() bool { return QueryText(env.T, env.DB, query) == want })
}

// QueryText returns the result of a query in the same form for all databases: rows with ";" between them, columns with
// a space, and NULL as "-".
func QueryText(t *testing.T, db *sql.DB, query string) string {
	t.Helper()
	return strings.Join(QueryLines(t, db, query, " "), ";")
}

// QueryLines returns one string per row, with the columns joined by the given separator.
func QueryLines(t *testing.T, db *sql.DB, query, between string) []string {
	t.Helper()
	rows, err := db.QueryContext(t.Context(), query)
	if err != nil {
		t.Fatalf("%s: %v", query, err)
	}
	defer func() { _ = rows.Close() }()
	types, err := rows.ColumnTypes()
	require.NoError(t, err)

	var found []string
	for rows.Next() {
		values := make([]any, len(types))
		dest := make([]any, len(types))
		for i := range values {
			dest[i] = &values[i]
		}
		require.NoError(t, rows.Scan(dest...))
		words := make([]string, len(types))
		for i, v := range values {
			words[i] = formatValue(v, types[i].DatabaseTypeName())
		}
		found = append(found, strings.Join(words, between))
	}
	require.NoError(t, rows.Err())

	return found
}

// formatValue returns one value of a database as text, and bytes as x with hexadecimal digits.
func formatValue(v any, typ string) string {
	switch v := v.(type) {
	case nil:
		return "-"
	case []byte:
		if typ == "BYTEA" || strings.Contains(typ, "BLOB") || strings.Contains(typ, "BINARY") {
			return fmt.Sprintf("x%x", v)
		}
		return string(v)
	case bool:
		return map[bool]string{false: "0", true: "1"}[v]
	case time.Time:
		if typ == "DATE" {
			return v.Format(time.DateOnly)
		}
		if typ == "DATETIME" && v.Location() == time.Local { // loc=Local gave the stored time a zone
			return v.Format("2006-01-02T15:04:05.999999999Z")
		}
		return v.UTC().Format(time.RFC3339Nano)
	}

	return fmt.Sprint(v)
}
