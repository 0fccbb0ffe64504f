package sqlopen_test

import (
	"database/sql"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/sql/sqlerr"
	"github.com/lockkeeper/lockkeeper/internal/sql/sqlopen"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/sqltest"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
)

func TestOneReadOnlyErrorReplacesAllConnections(t *testing.T) {
	db, _, err := sqlopen.Open(t.Context(), sqltest.Shared(t, sqltest.Postgres).NewDatabase(t))
	require.NoError(t, err)
	defer db.Close()
	var conns []*sql.Conn
	for range 3 {
		conn, err := db.Conn(t.Context())
		require.NoError(t, err)
		_, err = conn.ExecContext(t.Context(), "SET default_transaction_read_only = on")
		require.NoError(t, err)
		conns = append(conns, conn)
	}
	for _, conn := range conns {
		require.NoError(t, conn.Close())
	}

	_, err = db.ExecContext(t.Context(), "CREATE TABLE t ()")
	require.Equal(t, sqlerr.Code(err), "25006")

	storetest.Exec(t, db, "CREATE TABLE t ()")
	backend := storetest.QueryValue[int](t, db, "SELECT pg_backend_pid()")
	assert.Equal(t, storetest.QueryValue[int](t, db, "SELECT pg_backend_pid()"), backend, "a new connection must be reused")
}
