package dialect

import (
	"context"
	"fmt"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// Cause returns the cause of an error, with a hint, if the database's message does not name it;
// otherwise "". It uses the code, because the message may be in any language.
func (db *DB) Cause(ctx context.Context, q Queryer, err error, code string) string {
	return db.server.findCause(ctx, q, err, code)
}

// Explain finds out why the database rejected rows. It returns the column at fault and the reason, or "" if
// neither the column types nor the error reveal one. A reason without a column concerns the whole row.
func (db *DB) Explain(ctx context.Context, q Queryer, t *Table, rows [][]any, rejection error, code func(error) string) (column, reason string) {
	if explainsItself(rejection) {
		return "", ""
	}
	p, err := db.refreshPlan(ctx, q, t)
	if err != nil {
		return "", "" // report the database's error for the row instead
	}
	if column, reason := findInvalidValue(p, rows); reason != "" {
		return column, reason
	}
	if column, reason := p.server.explainRejection(ctx, q, p, rows, rejection, code(rejection)); reason != "" {
		return column, reason
	}
	return db.Refused(ctx, q, t, rows, code)
}

// Refused returns a column whose type rejects a value in rows, and the reason, or "" if there is none. It only
// works on databases that can convert values without writing them.
func (db *DB) Refused(ctx context.Context, q Queryer, t *Table, rows [][]any, code func(error) string) (column, reason string) {
	return db.server.findRejectedColumn(ctx, db, q, t, rows, code)
}

// findInvalidValue returns the first column whose declared type can't hold a value of the rows, and the reason.
func findInvalidValue(p *plan, rows [][]any) (column, reason string) {
	for i, c := range p.columns {
		codec := &p.codecs[i]
		if codec.column == nil { // the table has no such column
			continue
		}
		for _, row := range rows {
			if i >= len(row) || isAbsent(row[i]) { // the row of a delete has only key values
				continue
			}
			// Deltas and UUIDs that lose their dashes aren't stored as they are, so their size proves nothing.
			losesDashes := codec.isHex && row[i] != nil
			storedAsIs := !c.Merge.Accumulates() && !losesDashes
			if storedAsIs {
				if reason := explainInvalidValue(&c, codec.column, row[i]); reason != "" {
					return c.Name, reason
				}
			}
			if reason := codec.rounding.explainRounding(row[i], codec.column.typ); reason != "" {
				return c.Name, reason
			}
		}
	}
	return "", ""
}

// explainInvalidValue returns why a column can't hold a value, or "".
func explainInvalidValue(mapped *Column, c *columnInfo, v any) string {
	switch {
	case v == nil && c.isNotNull && mapped.HasDefault:
		return "the value is NULL, but the column is NOT NULL: add required: true in the mapping, so that its default also replaces NULL"
	case v == nil && c.isNotNull:
		return "the value is NULL, but the column is NOT NULL: provide a value, or set a default in the mapping with required: true"
	case v != nil && !c.enforced.hasRoomFor(v):
		return fmt.Sprintf("%s does not fit into %s: fix the value or widen the column", value.Show(v), c.typ)
	}
	return ""
}

// explainSum explains an out-of-range error for a single row with deltas. named is the column that the error
// names, or nil.
func explainSum(p *plan, rows [][]any, named *columnInfo) (column, reason string) {
	if len(rows) != 1 {
		return "", ""
	}
	var sums []string
	for i, v := range rows[0] {
		c := p.columns[i]
		dbColumn := p.codecs[i].column
		if dbColumn == nil || !c.Merge.Accumulates() || isAbsent(v) {
			continue
		}
		if named == nil || named == dbColumn {
			column = c.Name
			sums = append(sums, fmt.Sprintf("%q plus %s does not fit into %s", c.Name, value.Show(v), dbColumn.typ))
		}
	}
	if len(sums) == 0 {
		return "", ""
	}
	if len(sums) > 1 {
		column = "" // any of these columns may have overflowed
	}
	return column, strings.Join(sums, ", or ") + ": fix the row or widen the column"
}
