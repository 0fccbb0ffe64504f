package dialect

import (
	"context"
	"database/sql"
	"fmt"

	"github.com/lockkeeper/lockkeeper/internal/sql/sqltx"
)

// postgresHasIdleTimeout is true in a session whose idle timeout is short enough. A value of 0 disables the timeout.
var postgresHasIdleTimeout = fmt.Sprintf(
	"current_setting('idle_in_transaction_session_timeout')::interval BETWEEN '1ms' AND '%dms'",
	IdleTimeout.Milliseconds())

// beginWithTimeouts sets only the idle timeout, because limitWaits sets the lock timeout of each write. A local setting
// needs no privilege, and works behind a pooler.
//
// A pool saves the extra round trip if its sessions have an idle timeout of at most 30 s. On MariaDB and MySQL, where
// there can be two, the sessions also need an innodb_lock_wait_timeout of at most 5 s.
func (postgres) beginWithTimeouts(
	ctx context.Context, pool *sql.DB, opts *sql.TxOptions, _ txSettings,
) (*sql.Tx, sqltx.EndFunc, error) {
	tx, end, err := sqltx.Plain(pool)(ctx, opts)
	if err != nil {
		return nil, nil, err
	}

	text := fmt.Sprintf("SELECT set_config('idle_in_transaction_session_timeout', '%d', true) WHERE NOT (%s)",
		IdleTimeout.Milliseconds(), postgresHasIdleTimeout)
	if err := setTimeouts(ctx, tx, text); err != nil {
		end.Rollback()
		return nil, nil, err
	}
	return tx, end, nil
}
