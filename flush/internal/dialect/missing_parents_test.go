package dialect_test

import (
	"context"
	"testing"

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
