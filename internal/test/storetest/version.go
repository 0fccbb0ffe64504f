package storetest

import (
	"database/sql"
	"testing"
)

// NewPostgresWith creates a PostgreSQL database for a test of a feature that a major version added. It skips the test on
// an older server. make test-versions-newest runs it.
func NewPostgresWith(t *testing.T, feature string, major int) Database {
	t.Helper()
	database := NewDatabase(t, "PostgreSQL")
	have := PostgresMajor(t, database.Open(t))
	if have < major {
		t.Skipf("PostgreSQL %d lacks %s, which needs version %d", have, feature, major)
	}

	return database
}

// PostgresMajor returns the major version of a PostgreSQL server.
func PostgresMajor(t *testing.T, db *sql.DB) int {
	t.Helper()
	return QueryValue[int](t, db, "SELECT current_setting('server_version_num')::int / 10000")
}
