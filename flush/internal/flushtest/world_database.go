package flushtest

import (
	"database/sql"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// Exec runs SQL statements, apart from empty ones.
func (w *Env) Exec(statements ...string) {
	w.T.Helper()
	for _, statement := range statements {
		if statement != "" {
			storetest.Exec(w.T, w.DB, statement)
		}
	}
}

// CreatePosts makes the table post, whose rows 1 to 3 have 100, 200 and 300 views.
func (w *Env) CreatePosts() *Env {
	w.T.Helper()
	storetest.Exec(w.T, w.DB, "CREATE TABLE post (id bigint PRIMARY KEY, title text NOT NULL, views bigint NOT NULL CHECK (views < 1000000), likes bigint)")
	storetest.Exec(w.T, w.DB, "INSERT INTO post VALUES (1, 'a', 100, 0), (2, 'b', 200, 0), (3, 'c', 300, 0)")
	return w
}

// CreateCounts makes the table counts with the rows 1 to 3.
func (w *Env) CreateCounts() {
	storetest.Exec(w.T, w.DB, "CREATE TABLE counts (id bigint PRIMARY KEY, n bigint NOT NULL, note varchar(20))")
	storetest.Exec(w.T, w.DB, "INSERT INTO counts (id, n) VALUES (1, 0), (2, 0), (3, 0)")
}

// CreateVisits makes a table with a column that has no zone, and one that has moments if the database has such a type. It
// returns a query for the digits of the first one, and the second one in UTC.
func (w *Env) CreateVisits() (query string) {
	switch w.Database.Kind {
	case sqlfence.Postgres:
		w.Exec("CREATE TABLE visit (id bigint PRIMARY KEY, wall timestamp, moment timestamptz, made timestamp)")
		return "SELECT wall::text, (moment AT TIME ZONE 'UTC')::text FROM visit ORDER BY id"
	case sqlfence.SQLite:
		w.Exec("CREATE TABLE visit (id bigint PRIMARY KEY, wall datetime, moment text, made datetime)")
		// SQLite has no such type, so moment has the digits of the tests' zone, which is 8 hours ahead of UTC.
		return "SELECT wall || '', datetime(moment, '-8 hours') FROM visit ORDER BY id"
	}
	w.Exec("CREATE TABLE visit (id bigint PRIMARY KEY, wall datetime, moment timestamp NULL, made datetime(6))")
	return "SELECT CAST(wall AS char), CAST(moment AS char) FROM visit ORDER BY id"
}

// HoldLocks begins a transaction of the application, which keeps the locks of a statement until the test commits it.
func (w *Env) HoldLocks(statement string) *sql.Tx {
	w.T.Helper()
	tx, err := w.DB.BeginTx(w.T.Context(), nil)
	w.RequireNoError(err)
	w.T.Cleanup(func() { _ = tx.Rollback() }) // it has no effect after a commit
	_, err = tx.ExecContext(w.T.Context(), statement)
	w.RequireNoError(err)
	return tx
}

// AssertRows compares the result of a query, in the form of [QueryText].
func (w *Env) AssertRows(query, want string) {
	w.T.Helper()
	if got := QueryText(w.T, w.DB, query); got != want {
		w.T.Errorf("%s:\ngot  %s\nwant %s", query, got, want)
	}
}

// AssertTables is [World.WantRows] for several queries, which lack the word SELECT.
func (w *Env) AssertTables(want map[string]string) {
	w.T.Helper()
	for query, rows := range want {
		w.AssertRows("SELECT "+query, rows)
	}
}

// WaitForRows waits until a query has a result, in the form of [QueryText].
func (w *Env) WaitForRows(query, want string) {
	w.T.Helper()
	w.WaitFor(query+" gives "+want, func() bool { return QueryText(w.T, w.DB, query) == want })
}

// QueryText returns the result of a query in the same form for all databases: rows with ";" between them, columns with
// a space, and NULL as "-".
func QueryText(t *testing.T, db *sql.DB, query string) string {
	t.Helper()
	return strings.Join(QueryLines(t, db, query, " "), ";")
}

// QueryLines returns the rows of a query, with a text between the columns.
func QueryLines(t *testing.T, db *sql.DB, query, between string) []string {
	t.Helper()
	rows, err := db.QueryContext(t.Context(), query)
	if err != nil {
		t.Fatalf("%s: %v", query, err)
	}
	defer func() { _ = rows.Close() }()
	types, err := rows.ColumnTypes()
	if err != nil {
		t.Fatal(err)
	}
	var found []string
	for rows.Next() {
		values := make([]any, len(types))
		dest := make([]any, len(types))
		for i := range values {
			dest[i] = &values[i]
		}
		if err := rows.Scan(dest...); err != nil {
			t.Fatal(err)
		}
		words := make([]string, len(types))
		for i, v := range values {
			words[i] = formatValue(v, types[i].DatabaseTypeName())
		}
		found = append(found, strings.Join(words, between))
	}
	if err := rows.Err(); err != nil {
		t.Fatal(err)
	}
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
		return v.UTC().Format(time.RFC3339Nano)
	}
	return fmt.Sprint(v)
}
