package dialect

import (
	"context"
	"database/sql"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// sqliteMaxArguments limits the arguments of one statement, for speed. Smaller statements need more driver calls, and
// much larger ones take longer to prepare than they save.
const sqliteMaxArguments = 200

var sqliteCapacity = capacity{arguments: sqliteMaxArguments, bytes: maxStatementBytes}

func (s sqlite) insertRows(
	ctx context.Context, tx *sql.Tx, p *plan, rows [][]any, version int64, existing onConflict,
) (count int64, err error) {
	text := func(n int) string { return s.insertSQL(p, n, existing) }
	return s.sendRows(ctx, tx, p, rows, version, sqliteCapacity, text)
}

func (s sqlite) insertSQL(p *plan, rows int, existing onConflict) string {
	text := s.statementPrefix(p, "INSERT") + "INTO " + p.quotedName
	names := p.insertedNames()
	if len(names) == 0 {
		return text + " DEFAULT VALUES"
	}

	text += " (" + commaList(names) + ") " + p.valuesSQL(rows)
	if existing == failOnConflict {
		return text
	}
	return text + " " + s.onConflictSQL(p, existing)
}

// onConflictSQL returns the ON CONFLICT clause of an INSERT. An upsert skips the rows that it can't merge exactly.
func (s sqlite) onConflictSQL(p *plan, existing onConflict) string {
	clause := p.conflictSQL(existing, "excluded.")
	if existing != updateOnConflict {
		return clause
	}

	sentColumn := func(i int) string { return "excluded." + p.quotedColumns[i] }
	conditions := s.exactMergeConditions(p, sentColumn)
	if len(conditions) == 0 {
		return clause
	}
	return clause + " WHERE " + strings.Join(conditions, " AND ")
}

func (s sqlite) updateRows(ctx context.Context, tx *sql.Tx, p *plan, rows [][]any, version int64) (int64, error) {
	text := func(n int) string { return s.updateSQL(p, n) }
	return s.sendRows(ctx, tx, p, rows, version, sqliteCapacity, text)
}

// updateSQL returns an UPDATE that joins the table to a VALUES list. The version, if any, is the list's last column.
// The unary plus makes SQLite convert a value in a comparison as it would a bound parameter.
//
//	UPDATE t SET name = +lockkeeper_new.column2
//	FROM (VALUES (?, ?), (?, ?)) AS lockkeeper_new WHERE t.id = +lockkeeper_new.column1
func (s sqlite) updateSQL(p *plan, rows int) string {
	sentVersion := s.sentColumn(len(p.columns))
	newValue := func(i int) string { return s.mergeSQL(p, i, s.sentColumn(i)) }

	conditions := []string{s.joinCondition(p)}
	conditions = append(conditions, s.exactMergeConditions(p, s.sentColumn)...)

	return s.statementPrefix(p, "UPDATE") + p.quotedName +
		" SET " + p.assignments(sentVersion, newValue) +
		" FROM (" + p.valuesSQL(rows) + ") AS lockkeeper_new" +
		" WHERE " + strings.Join(conditions, " AND ")
}

// statementPrefix returns the start of an INSERT or UPDATE. OR ABORT overrides a table's own ON CONFLICT clause, which
// could drop a row or delete another one. A versioned mirror keeps that clause, because
// workers of all releases must write it identically.
func (sqlite) statementPrefix(p *plan, verb string) string {
	isVersionedMirror := !p.followsApplication()
	if p.hasTrait(conflictClause) && !isVersionedMirror {
		return verb + " OR ABORT "
	}
	return verb + " "
}

// exactMergeConditions returns the conditions under which SQLite merges numbers exactly. Apply notices the rows that
// they exclude, and merges those in Go. sent returns the SQL for the value that is sent for column i.
func (s sqlite) exactMergeConditions(p *plan, sent func(i int) string) (conditions []string) {
	for i, column := range p.columns {
		if column.Merge.Computes() {
			conditions = append(conditions, s.holdsNumberSQL(p.qualifiedColumn(i)))
		}
		if column.Merge.Accumulates() {
			sum := s.mergeSQL(p, i, sent(i))
			conditions = append(conditions, s.noOverflowSQL(sum, column.Type.Kind))
		}
	}
	return conditions
}

// holdsNumberSQL returns the condition that a column holds a number or NULL. Without it, a merge would coerce any text
// to a number. It relies on SQLite's sort order, in which only numbers come before the empty string.
func (sqlite) holdsNumberSQL(column string) string {
	return "coalesce(" + column + ", 0) < ''"
}

// noOverflowSQL returns the condition that a sum doesn't overflow. SQLite silently turns an overflowing integer into a
// float, and an overflowing float into infinity, which is written as 9e999.
func (sqlite) noOverflowSQL(sum string, kind value.Kind) string {
	if kind == value.Int64 {
		return "typeof(" + sum + ") = 'integer'"
	}
	return "abs(" + sum + ") < 9e999"
}

// adjustStrategy applies SQLite's rules for comparing keys, and has Apply compute the merges that SQLite can't
// compute exactly.
func (s sqlite) adjustStrategy(p *plan) {
	p.ambiguousKeys = s.findCollatedKeys(p)

	// A unique index compares the stored text, so it allows one row for each format of the same key, such as
	// two ways of writing the same time.
	for i := range p.table.Key {
		if s.hasSeveralFormats(p, i) {
			p.isUnique = false
		}
	}

	p.needsLookup = p.hasAmbiguousKey() || slices.ContainsFunc(p.table.Columns, s.cannotMerge)

	// After Apply has merged values in Go, it writes the results with this plan, so that they aren't merged twice.
	p.withoutMerges = newPlan(p.tableInfo, removeMerges(p.table.Columns))
}

// findCollatedKeys returns the indexes of the key columns that may have a collation, such as NOCASE. SQLite doesn't
// report a column's collation, so all text keys count if the table's definition names one.
func (sqlite) findCollatedKeys(p *plan) (indexes []int) {
	if !p.hasTrait(namedCollation) {
		return nil
	}
	for i, column := range p.table.Key {
		exists := p.codecs[i].column != nil
		if exists && column.Type.Kind == value.Text {
			indexes = append(indexes, i)
		}
	}
	return indexes
}

// cannotMerge reports whether a column merges values other than SQLite's native integers and floats.
func (sqlite) cannotMerge(c Column) bool {
	nativeNumber := c.Type.Kind == value.Int64 || c.Type.Kind == value.Float64
	return c.hasMerge() && !nativeNumber
}

// removeMerges returns a copy of columns in which each one overwrites its stored value.
func removeMerges(columns []Column) []Column {
	plain := slices.Clone(columns)
	for i := range plain {
		plain[i].Merge = ""
	}
	return plain
}

func (sqlite) deleteSQL(p *plan, width, pkPrefixes int, excludesVersion bool) string {
	return "DELETE " + p.fromPKPrefixes(width, pkPrefixes, excludesVersion)
}

func (sqlite) readPositionCapacity(context.Context, Queryer) (capacity, error) {
	return sqliteCapacity, nil
}

// updatePositions returns an UPDATE that sets each slot's new position, provided that the slot still has its old one.
func (sqlite) updatePositions(moves [][]any) (text string, args []any) {
	positionBySlot := "CASE slot" + strings.Repeat(" WHEN ? THEN ?", len(moves)) + " END"
	text = "UPDATE lockkeeper_taken SET position = " + positionBySlot +
		" WHERE job = ? AND slot IN (" + repeated("?", len(moves)) + ")" +
		" AND position = " + positionBySlot

	var newPositions, slots, oldPositions []any
	for _, move := range moves {
		slot := move[moveSlot]
		newPositions = append(newPositions, slot, move[moveTo])
		slots = append(slots, slot)
		oldPositions = append(oldPositions, slot, move[moveFrom])
	}
	job := moves[0][moveJob]
	return text, slices.Concat(newPositions, []any{job}, slots, oldPositions)
}
