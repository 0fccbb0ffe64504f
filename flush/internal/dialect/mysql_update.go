package dialect

import (
	"context"
	"database/sql"
)

func (s mysql) updateSQL(p *plan, rows int) string {
	return s.updateWithCaseSQL(p, rows, newKeyCase(p, rows, false, placeholder))
}

// placeholder is the result function for a keyCase that binds each row's new value as an argument.
func placeholder(int) string { return "?" }

// updateWithCaseSQL returns an UPDATE of several rows, in which the CASE expression newValue picks each row's new value:
//
//	UPDATE t SET name = CASE id WHEN ? THEN ? WHEN ? THEN ? END WHERE id IN (?, ?)
func (s mysql) updateWithCaseSQL(p *plan, rows int, newValue *keyCase) string {
	prefix, table := s.prefixForKeys(p, "UPDATE", updateLock, rows)
	set := p.assignments("?", func(i int) string { return s.mergeSQL(p, i, newValue.text.String()) })
	return prefix + table + " SET " + set + " WHERE " + p.parentsCondition(len(p.table.Key), rows)
}

// An updateLayout describes the arguments and size limits of the statement that updateWithCaseSQL returns.
type updateLayout struct {
	caseColumns     []int // the column index for each CASE; a merge that uses the new value twice has two
	argumentsPerRow int   // an upper bound, including the WHERE clause
	maxRows         int
	maxBytes        int
}

// layOutUpdate computes how many rows fit into one UPDATE. isAscending means that their keys are sorted integers.
func (s mysql) layOutUpdate(p *plan, isAscending bool) updateLayout {
	keyWidth := len(p.table.Key)
	var caseColumns []int
	for i := keyWidth; i < len(p.columns); i++ {
		for range p.columns[i].Merge.CountSent() {
			caseColumns = append(caseColumns, i)
		}
	}
	cases := len(caseColumns)

	// A nested CASE repeats each key on up to three levels. Sorted integers are selected by range instead, and the
	// CASE for a composite key isn't nested.
	keyCopies := 3
	if isAscending || keyWidth > 1 {
		keyCopies = 1
	}
	caseArguments := cases * (keyCopies*keyWidth + 1) // the copies of the key, and the new value
	// Each CASE binds at most one range bound per keysPerSubtree rows. This is one row's share, rounded up.
	subtreeArguments := (cases + keysPerSubtree - 1) / keysPerSubtree
	argumentsPerRow := caseArguments + subtreeArguments + keyWidth

	limit := s.writeCapacity(p)
	return updateLayout{
		caseColumns:     caseColumns,
		argumentsPerRow: argumentsPerRow,
		maxRows:         min(s.maxKeys(p, updateLock, isAscending), limit.rows(argumentsPerRow)),
		maxBytes:        limit.bytes / (cases*keyCopies + 1), // a key is repeated in each CASE, and once in the WHERE clause
	}
}

// updateRows updates many rows per statement. The arguments are those of each CASE, then the version, and then the
// keys for the WHERE clause.
func (s mysql) updateRows(ctx context.Context, tx *sql.Tx, p *plan, rows [][]any, version int64) (int64, error) {
	keyWidth := len(p.table.Key)
	width := len(p.columns)
	isAscending := p.hasAscendingIntegers(rows)
	layout := s.layOutUpdate(p, isAscending)
	return sumGroups(rows, layout.maxRows, layout.maxBytes, func(rows [][]any) (sql.Result, error) {
		newValue := newKeyCase(p, len(rows), isAscending, placeholder)
		values := make([]any, 0, len(rows)*width)
		args := make([]any, 0, len(rows)*layout.argumentsPerRow+1)
		for _, row := range rows {
			values = p.appendWritten(values, row)
		}
		for _, i := range layout.caseColumns {
			args = newValue.appendArguments(args, values, width, i)
		}
		args = append(args, p.versionArgs(version)...)
		for n := range rows {
			rowStart := n * width
			args = append(args, values[rowStart:rowStart+keyWidth]...)
		}
		text := s.updateWithCaseSQL(p, len(rows), newValue)
		// An oversized row is alone in its group. Preparing the statement keeps the driver from interpolating its
		// values, which escaping could double in size.
		if sizeOf(rows[0]) > maxStatementBytes {
			return execPrepared(ctx, tx, text, args)
		}
		return tx.ExecContext(ctx, text, args...)
	})
}
