package dialect

import (
	"context"
	"database/sql"
	"fmt"
	"math/rand/v2"
)

// After a deadlock, MySQL and MariaDB roll the transaction back, but keep running the session's statements. If a
// mapping's Go function continued, they would commit one by one, and the retry would repeat them. So such a job runs its
// transactions with autocommit off, and a RollbackMarker shows afterward whether the server has started over.

// These extend mysqlSetTimeoutsFormat and mysqlRestoreTimeouts.
const (
	mysqlDisableAutocommit = ", @lockkeeper_autocommit = @@autocommit, SESSION autocommit = 0"
	mysqlRestoreAutocommit = ", SESSION autocommit = @lockkeeper_autocommit, @lockkeeper_autocommit = NULL"
)

// A RollbackMarker is a random number that a transaction has written to lockkeeper_fence, so a rollback undoes it. A
// savepoint wouldn't do, because it also disappears if the function commits implicitly, as with CREATE TABLE.
type RollbackMarker struct {
	resource string // "" if the server needs no marker
	number   int64
}

// WriteRollbackMarker prepares for CheckNotRolledBack.
func (db *DB) WriteRollbackMarker(ctx context.Context, tx *sql.Tx, job string, epoch int64) (RollbackMarker, error) {
	if !db.server.facts().continuesAfterRollback {
		return RollbackMarker{}, nil
	}

	// Epochs alternate between two rows, so that a worker that freezes in its function doesn't block its successor.
	marker := RollbackMarker{resource: fmt.Sprintf("flush-func-%d:%s", epoch%2, job), number: rand.Int64()}
	const text = "INSERT INTO lockkeeper_fence (resource, fence, owner, epoch, claimed_at) VALUES (?, ?, '', 0, '') " +
		"ON DUPLICATE KEY UPDATE fence = ?"
	_, err := tx.ExecContext(ctx, text, marker.resource, marker.number, marker.number)
	return marker, wrapError("write the rollback marker to lockkeeper_fence", err)
}

// CheckNotRolledBack returns ErrBusy if the server has rolled the transaction back since it wrote marker.
func (db *DB) CheckNotRolledBack(ctx context.Context, tx *sql.Tx, marker RollbackMarker) error {
	if marker.resource == "" {
		return nil
	}

	const text = "SELECT count(*) = 0 FROM lockkeeper_fence WHERE resource = ? AND fence = ? LIMIT 1"
	var isUndone bool
	if err := query(ctx, tx, scanInto(&isUndone), text, marker.resource, marker.number); err != nil {
		return err
	}
	if isUndone {
		return fmt.Errorf("%w, and the mapping's function continued after the server had rolled back", ErrBusy)
	}
	return nil
}
