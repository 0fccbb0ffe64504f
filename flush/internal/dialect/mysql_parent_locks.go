package dialect

import (
	"context"
	"database/sql"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
)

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
	err := forEachGroup(keys, maxParents, maxStatementBytes, func(group [][]any) error {
		text := s.selectReferencedSQL(p, ref, len(group)) + lockClause
		return query(ctx, tx, ignoreRow, text, slices.Concat(group...)...)
	})
	if err == nil {
		return nil
	}

	code := s.guessCode(err)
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
	table := s.quoteEscaped(ref.parent)
	if ref.schema != "" {
		table = s.quoteEscaped(ref.schema) + "." + table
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
