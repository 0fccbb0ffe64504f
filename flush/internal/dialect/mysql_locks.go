package dialect

import (
	"context"
	"database/sql"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strconv"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/usersql"
	"github.com/lockkeeper/lockkeeper/internal/sql/sqlerr"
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

	code := sqlerr.Code(err)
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

// lockParents share-locks the rows that foreign keys reference: before a write of orders.user_id = 7, it locks row 7
// of users. The write would take that lock anyway, but on MySQL it couldn't limit its wait. On MariaDB it can, so
// p.references is empty there.
//
// A foreign key is skipped if it has an unmapped column, or if the database user can't read its parent table.
func (s mysql) lockParents(ctx context.Context, tx *sql.Tx, p *plan, rows [][]any) error {
	// Waiting while holding another parent's lock could deadlock, so only the first foreign key may wait. The shuffle
	// gives each one a chance to be first.
	refs := slices.Clone(p.references)
	rand.Shuffle(len(refs), func(a, b int) { refs[a], refs[b] = refs[b], refs[a] })

	for i, ref := range refs {
		// An UPDATE doesn't change the mapping's key columns, so the server doesn't check a foreign key on them.
		if p.table.Write == Update && p.hasInKey(ref.columns...) {
			continue
		}

		lockClause := " FOR SHARE NOWAIT"
		if i == 0 {
			// This clause waits, unless p.limits.lockWait is 0.
			lockClause = s.lockClause(p, shareLock)
		}
		if err := s.lockReferencedRows(ctx, tx, p, ref, rows, lockClause); err != nil {
			return err
		}
	}
	return nil
}

// lockReferencedRows locks the parent rows of one foreign key. It ignores permanent errors, such as a missing
// privilege on the parent table.
func (s mysql) lockReferencedRows(
	ctx context.Context, tx *sql.Tx, p *plan, ref reference, rows [][]any, lockClause string,
) error {
	keys := s.parentKeys(p, ref, rows)
	err := forEachGroup(keys, maxPKPrefixes, maxStatementBytes, func(group [][]any) error {
		text := s.selectReferencedSQL(p, ref, len(group)) + lockClause
		return query(ctx, tx, ignoreRow, text, slices.Concat(group...)...)
	})
	if err == nil {
		return nil
	}

	code := sqlerr.Code(err)
	if slices.Contains(mysqlFacts.timeoutCodes, code) {
		return fmt.Errorf("%w: %w", ErrBusy, err)
	}
	if s.classify(err, code) == Transient {
		return err
	}
	return nil
}

// selectReferencedSQL returns a query for the given number of rows in a foreign key's parent table.
func (s mysql) selectReferencedSQL(p *plan, ref reference, keyCount int) string {
	table := s.quoteEscaped(ref.parent.Name)
	if ref.parent.Schema != "" {
		table = s.quoteEscaped(ref.parent.Schema) + "." + table
	}
	columns := lists.Map(ref.parentColumns, s.quoteEscaped)

	// MySQL has no per-statement timeout for row locks, so the query limits its total execution time instead.
	timeout := max(p.limits.lockWait, time.Second)

	// The index hint avoids a table scan, which would lock other rows.
	_, hint := s.formatSettings(s.waitSettings(shortestLockWait), "INDEX(parent)", maxExecutionTime(timeout))
	return "SELECT" + hint + " 1 FROM " + table + " AS parent WHERE " + anyKeyCondition(columns, keyCount)
}

// parentKeys returns the distinct values that rows have for a foreign key, encoded for the driver.
func (s mysql) parentKeys(p *plan, ref reference, rows [][]any) (keys [][]any) {
	columnIndexes := p.columnIndexesOf(ref)
	if slices.Contains(columnIndexes, notMapped) {
		return nil
	}

	seen := make(map[string]bool)
	for _, row := range rows {
		key, ok := s.encodeForeignKey(p, columnIndexes, row)
		if !ok {
			continue
		}
		if text := mapKey(key); !seen[text] {
			seen[text] = true
			keys = append(keys, key)
		}
	}
	return keys
}

// encodeForeignKey returns a row's values in the given columns. If one is NULL or absent, the row references no
// parent, and ok is false.
func (s mysql) encodeForeignKey(p *plan, columnIndexes []int, row []any) (key []any, ok bool) {
	for _, i := range columnIndexes {
		if !hasValue(row[i]) {
			return nil, false
		}
		encoded := p.codecs[i].encodeValue(row[i])
		key = append(key, s.encodeArgument(encoded))
	}
	return key, true
}
