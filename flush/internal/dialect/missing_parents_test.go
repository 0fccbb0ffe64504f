package dialect_test

import (
	"context"
	"slices"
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

	assert.Len(t, missingIn[0], 0)
	assert.SliceEqual(t, missingIn[1], []string{"users"})
	assert.True(t, isComplete)
}

func TestLookupReportsExactlyTheTablesThatLackAParent(t *testing.T) {
	forEachLiveDB(t, func(t *testing.T, db *liveDB) {
		db.exec("CREATE TABLE posts (id bigint PRIMARY KEY)", "INSERT INTO posts VALUES (1)",
			"CREATE TABLE users (id bigint PRIMARY KEY)", "INSERT INTO users VALUES (1)",
			`CREATE TABLE likes (post bigint, who bigint, PRIMARY KEY (post, who),
				FOREIGN KEY (post) REFERENCES posts (id), FOREIGN KEY (who) REFERENCES users (id))`)
		key := []dialect.Column{column(t, "post", "int64"), column(t, "who", "int64")}
		likes := &dialect.Table{Name: "likes", Key: key, PKPrefixWidth: len(key)}
		const stored, missing int64 = 1, 9
		rows := [][]any{{stored, stored}, {missing, stored}, {stored, missing}, {missing, missing}}

		missingIn, isComplete := db.FindMissingParents(t.Context(), db.pool, likes, rows)

		assert.True(t, isComplete)
		for i, want := range [][]string{nil, {"posts"}, {"users"}, {"posts", "users"}} {
			slices.Sort(missingIn[i])
			assert.SliceEqual(t, missingIn[i], want, rows[i])
		}
	})
}
