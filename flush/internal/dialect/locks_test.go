package dialect_test

import (
	"context"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
)

// The worker makes these reads between its writes, so one that waited would stop every mapping of the job.
func TestReadsBetweenWritesDoNotWaitForLockedTable(t *testing.T) {
	db := openLive(t, storetest.NewDatabase(t, "PostgreSQL"))
	db.exec("CREATE TABLE users (name text PRIMARY KEY, n int DEFAULT 0) PARTITION BY LIST (name)",
		"CREATE TABLE all_users PARTITION OF users DEFAULT",
		"CREATE TABLE orders (name text PRIMARY KEY REFERENCES users)")
	newTable := func(name string) *dialect.Table {
		key := dialect.Column{Name: "name", Type: value.Type{Kind: value.Text}}
		return &dialect.Table{Name: name, Key: []dialect.Column{key}, PKPrefixWidth: 1}
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	users, knownOrders := newTable("users"), newTable("orders")
	rows := [][]any{{"ann"}}
	missingIn, _ := db.FindMissingParents(ctx, db.pool, knownOrders, rows)
	assert.SliceEqual(t, missingIn[0], []string{"users"})

	migration, err := db.pool.Begin()
	db.requireNoError(err)
	defer migration.Rollback()
	_, err = migration.Exec("LOCK TABLE users")
	db.requireNoError(err)

	const hasSpaces = false
	isAmbiguous, err := db.HasAmbiguousPrefix(ctx, db.pool, users, 1, hasSpaces)
	assert.NoError(t, err)
	assert.True(t, isAmbiguous, "an unknown collation may ignore case")
	assert.True(t, db.MayHaveTrigger(ctx, db.pool, users), "the triggers are unknown")
	assert.Len(t, db.ParentKeys(ctx, db.pool, users, rows[0]), 0)
	_, err = db.ListWriters(ctx, db.pool, "users")
	assert.NoError(t, err)
	db.ClearMissingForStoredRows(ctx, db.pool, users, rows, missingIn)
	assert.Len(t, missingIn[0], 0, "the row may exist")
	for name, orders := range map[string]*dialect.Table{"cached catalog": knownOrders, "unread catalog": newTable("orders")} {
		missingIn, isComplete := db.FindMissingParents(ctx, db.pool, orders, rows)
		assert.Len(t, missingIn[0], 0, name)
		assert.False(t, isComplete, name)
	}
	assert.NoError(t, ctx.Err(), "a read has waited for the lock")
}
