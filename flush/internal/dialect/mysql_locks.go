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

// shortestLockWait asks waitSettings for the shortest lock timeouts that a statement can have.
const shortestLockWait time.Duration = 0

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

// writesWait reports whether a write blocks on locked rows. It does on MySQL, where an INSERT, UPDATE or DELETE can't
// have its own timeout for row locks. The worker then takes the locks in advance with a SELECT, which can fail fast.
func (s mysql) writesWait() bool { return !s.isMariaDB }

// reserveTable takes the table's metadata lock for the rest of the transaction, so that later reads can't block on it.
func (s mysql) reserveTable(ctx context.Context, tx *sql.Tx, quotedName string) error {
	err := query(ctx, tx, ignoreRow, s.reserveTableSQL(quotedName))
	if err == nil {
		return nil
	}

	code := s.guessCode(err)
	if slices.Contains(mysqlFacts.busyCodes, code) || slices.Contains(mysqlFacts.timeoutCodes, code) {
		return fmt.Errorf("%w: %w", ErrBusy, err)
	}
	// A schema error, such as a missing SELECT privilege, doesn't abort the transaction. It is left for the write to
	// report.
	if s.classify(err, code) == BadSchema {
		return nil
	}
	return err
}

// reserveTableSQL returns a query that takes the metadata lock, but reads and locks no rows.
func (s mysql) reserveTableSQL(quotedName string) string {
	const minWait = 50 * time.Millisecond
	// MariaDB takes its timeouts in the prefix. MySQL takes them in the hint, and gives up after minWait instead of
	// the full second of its shortest lock timeout.
	prefix, hint := s.formatSettings(s.waitSettings(shortestLockWait), maxExecutionTime(minWait))
	text := prefix + "SELECT" + hint + " 1 FROM " + quotedName + " LIMIT 0"
	if s.writesWait() {
		// FOR UPDATE takes the kind of metadata lock that writes need.
		text += " FOR UPDATE"
	}
	return text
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

// lockClause returns the clause that makes a SELECT take the lock. To avoid blocking, MySQL needs NOWAIT, whereas
// MariaDB relies on the timeout from waitSettings.
func (s mysql) lockClause(p *plan, lock rowLock) string {
	needsNoWait := s.writesWait() && p.limits.lockWait == 0
	switch lock {
	case noLock:
		return ""
	case skipLockedRows:
		return " FOR UPDATE SKIP LOCKED"
	case shareLock: // under REPEATABLE READ, only a locking read sees the latest rows
		if needsNoWait {
			return " FOR SHARE NOWAIT"
		}
		return " LOCK IN SHARE MODE"
	default: // updateLock
		if needsNoWait {
			return " FOR UPDATE NOWAIT"
		}
		return " FOR UPDATE"
	}
}
