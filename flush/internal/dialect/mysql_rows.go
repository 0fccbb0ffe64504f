package dialect

import (
	"context"
	"database/sql"
	"fmt"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// writeCapacity keeps MySQL's statements short if the table has triggers. Triggers can suddenly become slow, and
// MySQL holds an abandoned transaction's locks until its statement finishes.
func (s mysql) writeCapacity(p *plan) capacity {
	const fewArguments = 1500
	limit := s.session.capacity()
	if p.hasTrait(writeTrigger) {
		limit.arguments = min(limit.arguments, fewArguments)
	}
	return limit
}

// mergeSQL returns SQL that merges the expression sent, the new value, into column i. It casts values that are sent as
// strings, which the server would otherwise add as floats and compare as strings. A DECIMAL has at most 65 digits, 30
// of them after the point.
func (s mysql) mergeSQL(p *plan, i int, sent string) string {
	c := p.columns[i]
	if !c.Merge.Computes() {
		return s.defaults.mergeSQL(p, i, sent)
	}
	switch {
	case c.Type.Kind == value.Decimal, c.Type.Kind == value.Uint64:
		sent = fmt.Sprintf("CAST(%s AS DECIMAL(65,%d))", sent, c.Type.Scale)
	case p.codecs[i].enforced.mergesFloatExactly(c):
		sent = "CAST(" + sent + " AS DECIMAL(65,30))"
	case c.Type.Kind == value.Timestamp:
		sent = "CAST(" + sent + " AS DATETIME(6))"
	case c.Type.Kind == value.Date:
		sent = "CAST(" + sent + " AS DATE)"
	}
	return s.defaults.mergeSQL(p, i, sent)
}

// adjustStrategy allows the fast paths for ambiguous keys, provided that every column has a merge.
//
// Suppose that a batch contains Ann and ann, which share a row. An upsert merges both into that row, which is
// correct. An UPDATE reports fewer affected rows than were sent, so the writer falls back to a lookup. A column
// without a merge always needs the lookup, which ensures that the last value wins.
func (mysql) adjustStrategy(p *plan) {
	overwrites := slices.ContainsFunc(p.table.Columns, func(c Column) bool { return !c.hasMerge() })
	if !overwrites {
		p.needsLookup = false
	}
}

func (s mysql) deleteSQL(p *plan, width, parents int, excludesVersion bool) string {
	return s.statementPrefix(p, "DELETE") + p.fromParents(width, parents, excludesVersion)
}

// deleteRows first locks the rows with a SELECT if the DELETE itself would block on them.
func (s mysql) deleteRows(ctx context.Context, tx *sql.Tx, p *plan, parents [][]any, excludedVersion int64) (int64, error) {
	if s.writesWait() {
		err := forEachGroup(parents, maxParents, maxStatementBytes, func(parents [][]any) error {
			from := p.fromParents(len(parents[0]), len(parents), excludedVersion != noVersion)
			text := s.prefixWithLock(p, "SELECT", updateLock) + "1 " + from + s.lockClause(p, updateLock)
			return query(ctx, tx, ignoreRow, text, appendVersion(p.flattenArguments(parents), excludedVersion)...)
		})
		if err != nil {
			return 0, err
		}
	}
	return s.valueLists.deleteRows(ctx, tx, p, parents, excludedVersion)
}
