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

// lockParents share-locks the rows that foreign keys reference. It skips a foreign key that has an unmapped
// column, or whose parent table the user can't read.
//
// The write would take the same locks to check its foreign keys, but on MySQL it can't limit its wait for them.
func (s mysql) lockParents(ctx context.Context, tx *sql.Tx, p *plan, rows [][]any) error {
	refs := slices.Clone(p.references)
	rand.Shuffle(len(refs), func(a, b int) { refs[a], refs[b] = refs[b], refs[a] })
	for i, ref := range refs {
		lock := " FOR SHARE NOWAIT"
		// Waiting while holding another parent's lock could deadlock, so only the first foreign key may wait. The
		// shuffle gives each one a chance to be first.
		if i == 0 {
			lock = s.lockClause(p, shareLock)
		}
		// An UPDATE doesn't change the mapping's key columns, so the server doesn't check a foreign key on them.
		if p.table.Write == Update && p.hasInKey(ref.columns...) {
			continue
		}
		err := s.lockReferencedRows(ctx, tx, p, ref, rows, lock)
		if err == nil {
			continue
		}
		switch code := s.guessCode(err); {
		case slices.Contains(mysqlFacts.timeoutCodes, code):
			return fmt.Errorf("%w: %w", ErrBusy, err)
		case s.classify(err, code) == Transient:
			return err
		}
	}
	return nil
}

// lockReferencedRows selects the parent rows of one foreign key with the given locking clause.
func (s mysql) lockReferencedRows(ctx context.Context, tx *sql.Tx, p *plan, ref reference, rows [][]any, lock string) error {
	parent := s.quoteEscaped(ref.parent)
	if ref.schema != "" {
		parent = s.quoteEscaped(ref.schema) + "." + parent
	}
	return forEachGroup(s.parentKeys(p, ref, rows), maxParents, maxStatementBytes, func(keys [][]any) error {
		timeout := max(p.limits.lockWait, time.Second)
		// The index hint avoids a table scan, which would lock other rows.
		_, hint := s.formatSettings(s.waitSettings(0), "INDEX(parent)", maxExecutionTime(timeout))
		condition := anyKeyCondition(lists.Map(ref.parentColumns, s.quoteEscaped), len(keys))
		text := "SELECT" + hint + " 1 FROM " + parent + " AS parent WHERE " + condition + lock
		return query(ctx, tx, ignoreRow, text, slices.Concat(keys...)...)
	})
}

// parentKeys returns the distinct values that rows have for a foreign key, encoded for the driver.
func (s mysql) parentKeys(p *plan, ref reference, rows [][]any) (keys [][]any) {
	columnIndexes := p.columnIndexesOf(ref)
	if slices.Contains(columnIndexes, notMapped) {
		return nil
	}
	seen := make(map[string]bool)
	for _, row := range rows {
		var key []any
		for _, i := range columnIndexes {
			if hasValue(row[i]) {
				key = append(key, s.encodeArgument(p.codecs[i].encodeValue(row[i])))
			}
		}
		if len(key) < len(columnIndexes) { // a NULL or absent value references no parent
			continue
		}
		if text := mapKey(key); !seen[text] {
			seen[text] = true
			keys = append(keys, key)
		}
	}
	return keys
}
