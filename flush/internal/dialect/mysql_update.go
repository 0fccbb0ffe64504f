package dialect

import (
	"context"
	"database/sql"
)

// One UPDATE gives many rows different values by using a CASE expression (a keyCase) for each column:
//
//	UPDATE t SET name = CASE id WHEN ? THEN ? WHEN ? THEN ? END WHERE id IN (?, ?)

// updateRows updates many rows per statement, and returns the number of affected rows.
func (s mysql) updateRows(ctx context.Context, tx *sql.Tx, p *plan, rows [][]any, version int64) (int64, error) {
	order := p.caseOrderOf(rows)
	layout := s.layOutUpdate(p, order)

	return sumGroups(rows, layout.maxRows, layout.maxBytes, func(group [][]any) (sql.Result, error) {
		newValue := newKeyCase(p, len(group), order, thenNewValue)
		args := layout.buildArguments(p, newValue, group, version)
		text := s.updateWithCaseSQL(p, len(group), newValue)

		// An oversized row is alone in its group. Preparing the statement keeps the driver from interpolating its
		// values, which escaping could double in size.
		if sizeOf(group[0]) > maxStatementBytes {
			return execPrepared(ctx, tx, text, args)
		}
		return tx.ExecContext(ctx, text, args...)
	})
}

// updateSQL returns the UPDATE for the given number of rows, whose keys may be in any order.
func (s mysql) updateSQL(p *plan, rows int) string {
	newValue := newKeyCase(p, rows, arbitraryKeys, thenNewValue)
	return s.updateWithCaseSQL(p, rows, newValue)
}

// updateWithCaseSQL returns an UPDATE of several rows, in which the CASE newValue picks each row's new value.
func (s mysql) updateWithCaseSQL(p *plan, rows int, newValue *keyCase) string {
	// The prefix is the word UPDATE with any settings and hints, such as lock timeouts.
	prefix, table := s.prefixForKeys(p, "UPDATE", updateLock, rows)
	const versionSQL = "?"
	set := p.assignments(versionSQL, func(i int) string { return s.mergeSQL(p, i, newValue.text.String()) })
	return prefix + table + " SET " + set + " WHERE " + p.parentsCondition(len(p.table.Key), rows)
}

// An updateLayout describes the arguments and size limits of the statement that updateWithCaseSQL returns.
type updateLayout struct {
	caseColumns     []int // the index of the column that each CASE sets
	argumentsPerRow int   // an upper bound, including the WHERE clause
	maxRows         int
	maxBytes        int
}

// layOutUpdate computes how many rows fit into one UPDATE.
func (s mysql) layOutUpdate(p *plan, order caseOrder) updateLayout {
	keyWidth := len(p.table.Key)
	caseColumns := listCaseColumns(p)
	cases := len(caseColumns)

	// Count one row's arguments. For example, to set two columns by sorted integer IDs, a row needs:
	//
	//	keys    3  one in each CASE, and one in the WHERE clause
	//	values  2  one in each CASE
	//	bounds  1  its share of the "id <= ?" conditions that nest a long CASE, rounded up
	keyCopies := cases*keyCopiesPerCase(keyWidth, order) + 1
	keyArguments := keyCopies * keyWidth
	valueArguments := cases
	boundArguments := (cases + keysPerBound - 1) / keysPerBound
	argumentsPerRow := keyArguments + valueArguments + boundArguments

	var maxKeys int
	if order == ascendingIntegers {
		maxKeys = s.maxIntegerKeys(p, updateLock)
	} else {
		maxKeys = s.maxArbitraryKeys(p, updateLock)
	}

	limit := s.writeCapacity(p)
	return updateLayout{
		caseColumns:     caseColumns,
		argumentsPerRow: argumentsPerRow,
		maxRows:         min(maxKeys, limit.rows(argumentsPerRow)),
		maxBytes:        limit.bytes / keyCopies, // in the worst case, all of a row's bytes are in its key
	}
}

// listCaseColumns returns the column index for each CASE in the SET clause. A column is listed twice if the SQL of
// its merge uses the new value twice.
func listCaseColumns(p *plan) []int {
	var columns []int
	for i := len(p.table.Key); i < len(p.columns); i++ {
		for range p.columns[i].Merge.CountSent() {
			columns = append(columns, i)
		}
	}
	return columns
}

// keyCopiesPerCase returns how often one keyCase can bind the same key.
func keyCopiesPerCase(keyWidth int, order caseOrder) int {
	nestsWithInLists := order == arbitraryKeys && keyWidth <= 1
	if nestsWithInLists {
		return 3 // in up to two levels of "WHEN id IN (?, ...)", and in the key's own "WHEN ?"
	}
	return 1
}

// buildArguments returns the arguments of each CASE, then the version, and then the keys for the WHERE clause.
func (layout updateLayout) buildArguments(p *plan, newValue *keyCase, rows [][]any, version int64) []any {
	width := len(p.columns)
	values := make([]any, 0, len(rows)*width)
	for _, row := range rows {
		values = p.appendWritten(values, row)
	}
	encoded := flatRows{values: values, width: width}

	args := make([]any, 0, len(rows)*layout.argumentsPerRow+1)
	for _, i := range layout.caseColumns {
		args = newValue.appendUpdateArguments(args, encoded, i)
	}
	args = append(args, p.versionArgs(version)...)
	for n := range rows {
		key := encoded.row(n)[:len(p.table.Key)]
		args = append(args, key...)
	}
	return args
}
