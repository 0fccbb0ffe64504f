package dialect_test

import (
	"context"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
)

func TestListWritersReportsAFailedQuery(t *testing.T) {
	db := openLive(t, storetest.NewPlace(t, "PostgreSQL"))
	db.exec("CREATE TABLE t (n int)")

	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	if writers, err := db.ListWriters(canceled, db.pool, "t"); err == nil {
		t.Errorf("canceled query: got the writers %q, want an error", writers)
	}

	// An error that never goes away would make orphans wait forever.
	db.exec("REVOKE SELECT ON pg_locks FROM PUBLIC")
	user := db.asUser()
	if _, err := user.ListWriters(t.Context(), user.pool, "t"); err != nil {
		t.Errorf("without access to pg_locks: got %v, want no error", err)
	}
}
