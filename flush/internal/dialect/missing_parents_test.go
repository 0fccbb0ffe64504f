package dialect_test

import (
	"context"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
)

func TestListWritersReportsAFailedQuery(t *testing.T) {
	db := openLive(t, storetest.NewDatabase(t, "PostgreSQL"))
	db.exec("CREATE TABLE t (n int)")

	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	writers, err := db.ListWriters(canceled, db.pool, "t")
	assert.Error(t, err, "canceled query", writers)

	// An error that never goes away would make orphans wait forever.
	db.exec("REVOKE SELECT ON pg_locks FROM PUBLIC")
	user := db.asUser()
	_, err = user.ListWriters(t.Context(), user.pool, "t")
	assert.NoError(t, err, "without access to pg_locks")
}

// An incomplete lookup costs a trial write for each orphan.
func TestLookupFindsOrphansOfIntegerThatReferencesNumeric(t *testing.T) {
	db := openLive(t, storetest.NewDatabase(t, "PostgreSQL"))
	db.exec("CREATE TABLE users (id numeric(20) PRIMARY KEY)",
		"INSERT INTO users VALUES (1)",
		"CREATE TABLE profiles (id bigint PRIMARY KEY REFERENCES users)")
	id := dialect.Column{Name: "id", Type: value.Type{Kind: value.Int64}}
	profiles := &dialect.Table{Name: "profiles", Key: []dialect.Column{id}, PKPrefixWidth: 1}

	missingIn, isComplete := db.FindMissingParents(t.Context(), db.pool, profiles, [][]any{{int64(1)}, {int64(2)}})

	assert.SliceEqual(t, missingIn, []string{"", "users"})
	assert.True(t, isComplete)
}
