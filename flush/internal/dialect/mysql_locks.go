package dialect

import (
	"context"
	"database/sql"
	"fmt"
	"math"
	"slices"
	"strconv"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/usersql"
)

// waitSettings returns one statement's timeouts for table and row locks. With 0, MariaDB fails without queuing for
// the lock, so it can't deadlock. MySQL has no per-statement timeout for row locks.
func (s mysql) waitSettings(wait time.Duration) []string {
	if !s.isMariaDB {
		return []string{s.tableWaitSetting()}
	}
	seconds := int(math.Ceil(wait.Seconds()))
	return []string{s.tableWaitSetting(), "innodb_lock_wait_timeout = " + strconv.Itoa(seconds)}
}

// tableWaitSetting returns the shortest timeout for table locks that the server supports.
func (s mysql) tableWaitSetting() string {
	if s.isMariaDB {
		return "lock_wait_timeout = 0"
	}
	return "lock_wait_timeout = 1"
}

// maxExecutionTime returns MySQL's optimizer hint that limits how long a SELECT runs, including its lock waits.
func maxExecutionTime(limit time.Duration) string {
	return "MAX_EXECUTION_TIME(" + strconv.FormatInt(limit.Milliseconds(), 10) + ")"
}

// writesWait is true for MySQL, where an INSERT, UPDATE or DELETE can't have its own timeout for row locks.
func (s mysql) writesWait() bool { return !s.isMariaDB }

// reserveTable takes the table's metadata lock for the rest of the transaction, so that later reads can't block on
// it. Schema errors, such as a missing SELECT privilege, don't abort the transaction and are left for the write to
// report.
func (s mysql) reserveTable(ctx context.Context, tx *sql.Tx, quotedName string) error {
	const minWait = 50 * time.Millisecond
	prefix, hint := s.formatSettings(s.waitSettings(0), maxExecutionTime(minWait))
	text := prefix + "SELECT" + hint + " 1 FROM " + quotedName + " LIMIT 0"
	if s.writesWait() {
		text += " FOR UPDATE" // takes the metadata lock that writes need; with LIMIT 0, it locks no rows
	}
	err := query(ctx, tx, ignoreRow, text)
	if err == nil {
		return nil
	}
	switch code := s.guessCode(err); {
	case slices.Contains(mysqlFacts.busyCodes, code), slices.Contains(mysqlFacts.timeoutCodes, code):
		return fmt.Errorf("%w: %w", ErrBusy, err)
	case s.classify(err, code) == BadSchema:
		return nil
	}
	return err
}

// writtenTables returns the tables that a user's statement writes, so that they can be reserved first. MariaDB needs
// none, because its writes have their own lock timeouts.
func (s mysql) writtenTables(statement *usersql.Statement) []usersql.TableName {
	if !s.writesWait() {
		return nil
	}
	written, _ := findTables(statement)
	return written
}

// lockClause returns the clause that makes a SELECT take the lock. MySQL needs NOWAIT to avoid blocking, whereas
// MariaDB gets a timeout in the statement's prefix. shareLock is needed because under REPEATABLE READ, only a locking
// read sees the latest rows.
func (s mysql) lockClause(p *plan, lock rowLock) string {
	needsNoWait := s.writesWait() && p.limits.lockWait == 0
	switch lock {
	case noLock:
		return ""
	case skipLockedRows:
		return " FOR UPDATE SKIP LOCKED"
	case shareLock:
		if needsNoWait {
			return " FOR SHARE NOWAIT"
		}
		return " LOCK IN SHARE MODE"
	}
	if needsNoWait {
		return " FOR UPDATE NOWAIT"
	}
	return " FOR UPDATE"
}
