package sqlopen

import (
	"context"
	"database/sql/driver"
	"sync/atomic"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/stdlib"
)

// replaceAfterReadOnly makes a pool replace its connections once the server rejects a write as read-only, because a
// former primary can keep them open. It replaces all of them, so that none reads outdated rows while others write to
// the new primary. The caller's retry backoff limits how often that happens.
func replaceAfterReadOnly(cfg *pgx.ConnConfig) stdlib.OptionOpenDB {
	const generationKey = "generation"
	var generation atomic.Int64 // a connection is reused only within the generation in which it was opened

	cfg.AfterConnect = func(_ context.Context, conn *pgconn.PgConn) error {
		conn.CustomData()[generationKey] = generation.Load()
		return nil
	}

	staysOpen := cfg.OnPgError
	cfg.OnPgError = func(conn *pgconn.PgConn, err *pgconn.PgError) bool {
		if err.Code == "25006" { // read_only_sql_transaction
			generation.Add(1)
		}

		return staysOpen(conn, err)
	}

	return stdlib.OptionResetSession(func(_ context.Context, conn *pgx.Conn) error {
		if conn.PgConn().CustomData()[generationKey] != generation.Load() {
			return driver.ErrBadConn
		}

		return nil
	})
}
