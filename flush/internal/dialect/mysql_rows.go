package dialect

import (
	"context"
	"database/sql"
	"fmt"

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

// mergeSQL returns SQL that merges the expression newValue into column i.
func (s mysql) mergeSQL(p *plan, i int, newValue string) string {
	if p.columns[i].Merge.Computes() {
		newValue = s.castForMerge(p, i, newValue)
	}
	return s.defaults.mergeSQL(p, i, newValue)
}

// castForMerge casts a value that is sent as a string, which the server would otherwise add as a float and compare as
// a string. A DECIMAL has at most 65 digits, 30 of them after the point.
func (mysql) castForMerge(p *plan, i int, newValue string) string {
	column := p.columns[i]
	kind := column.Type.Kind
	switch {
	case kind == value.Decimal, kind == value.Uint64:
		return fmt.Sprintf("CAST(%s AS DECIMAL(65,%d))", newValue, column.Type.Scale)
	case p.codecs[i].enforced.mergesFloatExactly(column):
		return "CAST(" + newValue + " AS DECIMAL(65,30))"
	case kind == value.Timestamp:
		return "CAST(" + newValue + " AS DATETIME(6))"
	case kind == value.Date:
		return "CAST(" + newValue + " AS DATE)"
	}
	return newValue
}

// adjustStrategy allows the fast paths for ambiguous keys, provided that every column has a merge.
//
// Suppose that a batch contains Ann and ann, which share a row. An upsert merges both into that row, which is
// correct. An UPDATE reports fewer affected rows than were sent, so the writer falls back to a lookup. A column
// without a merge always needs the lookup, which ensures that the last value wins.
func (mysql) adjustStrategy(p *plan) {
	for _, column := range p.table.Columns {
		if !column.hasMerge() {
			return
		}
	}
	p.needsLookup = false
}

func (s mysql) deleteSQL(p *plan, width, parents int, excludesVersion bool) string {
	return s.statementPrefix(p, "DELETE") + p.fromParents(width, parents, excludesVersion)
}

// deleteRows deletes the rows of the given parents, except for those with excludedVersion. If the DELETE would block
// on locked rows, it first locks them with a SELECT, whose wait can be limited.
func (s mysql) deleteRows(
	ctx context.Context, tx *sql.Tx, p *plan, parents [][]any, excludedVersion int64,
) (int64, error) {
	if s.writesWait() {
		if err := s.lockRowsToDelete(ctx, tx, p, parents, excludedVersion); err != nil {
			return 0, err
		}
	}
	return s.valueLists.deleteRows(ctx, tx, p, parents, excludedVersion)
}

func (s mysql) lockRowsToDelete(
	ctx context.Context, tx *sql.Tx, p *plan, parents [][]any, excludedVersion int64,
) error {
	excludesVersion := excludedVersion != noVersion
	return forEachGroup(parents, maxParents, maxStatementBytes, func(group [][]any) error {
		width := len(group[0])
		from := p.fromParents(width, len(group), excludesVersion)
		text := s.prefixWithLock(p, "SELECT", updateLock) + "1 " + from + s.lockClause(p, updateLock)
		args := appendVersion(p.flattenArguments(group), excludedVersion)
		return query(ctx, tx, ignoreRow, text, args...)
	})
}
