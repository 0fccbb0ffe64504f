package dialect

import (
	"context"
	"database/sql"
	"fmt"
)

// After a deadlock, MySQL and MariaDB roll the transaction back, but keep running the session's statements. If a
// mapping's Go function continued, they would commit one by one, and the retry would repeat them. So such a job runs its
// transactions with autocommit off, and CheckNotRolledBack finds out afterward whether the server has started over.

// These extend mysqlSetTimeoutsFormat and mysqlRestoreTimeouts.
const (
	mysqlDisableAutocommit = ", @lockkeeper_autocommit = @@autocommit, SESSION autocommit = 0"
	mysqlRestoreAutocommit = ", SESSION autocommit = @lockkeeper_autocommit, @lockkeeper_autocommit = NULL"
)

// CheckNotRolledBack returns ErrBusy if the server has undone the transaction's moves, or its unparking of entries. A
// savepoint wouldn't tell, because it also disappears if the function commits implicitly, as with CREATE TABLE.
func (db *DB) CheckNotRolledBack(ctx context.Context, tx *sql.Tx, job string, moves []Move, unparked []int64) error {
	if !db.server.facts().continuesAfterRollback || len(moves)+len(unparked) == 0 {
		return nil
	}

	var text string
	var args []any
	if len(moves) > 0 {
		text = "SELECT count(*) = 0 FROM lockkeeper_taken WHERE job = ? AND slot = ? AND position = ?"
		args = []any{db.server.encodeBytes(job), moves[0].Slot, moves[0].To}
	} else {
		text, args = fromParked(db.server, job, unparked[:1])
		text = "SELECT count(*) > 0" + text
	}

	var isUndone bool
	if err := query(ctx, tx, scanInto(&isUndone), text+" LIMIT 1", args...); err != nil {
		return err
	}
	if isUndone {
		return fmt.Errorf("%w, and the mapping's function continued after the server had rolled back", ErrBusy)
	}
	return nil
}
