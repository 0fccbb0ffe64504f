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

func (s sqlite) insertRows(ctx context.Context, tx *sql.Tx, p *plan, rows [][]any, version int64, existing onConflict) (count int64, err error) {
	return s.sendRows(ctx, tx, p, rows, version, sqliteCapacity, func(n int) string { return s.insertSQL(p, n, existing) })
}

func (s sqlite) insertSQL(p *plan, rows int, existing onConflict) string {
	text := s.statementPrefix(p, "INSERT") + "INTO " + p.quotedName
	names := p.insertedNames()
	if len(names) == 0 {
		return text + " DEFAULT VALUES"
	}
	text += " (" + list(names) + ") " + p.valuesSQL(rows)
	if existing != failOnConflict {
		text += " " + p.conflictSQL(existing, "excluded.")
	}
	if existing != updateOnConflict {
		return text
	}
	exact := s.exactMerges(p, func(i int) string { return "excluded." + p.quotedColumns[i] })
	if len(exact) > 0 {
		text += " WHERE " + strings.Join(exact, " AND ")
	}
	return text
}

func (s sqlite) updateRows(ctx context.Context, tx *sql.Tx, p *plan, rows [][]any, version int64) (int64, error) {
	return s.sendRows(ctx, tx, p, rows, version, sqliteCapacity, func(n int) string { return s.updateSQL(p, n) })
}

// updateSQL returns an UPDATE that joins the table to a VALUES list. The version, if any, is the list's last column.
//
//	UPDATE t SET name = +lockkeeper_new.column2
//	FROM (VALUES (?, ?), (?, ?)) AS lockkeeper_new WHERE t.id = +lockkeeper_new.column1
func (s sqlite) updateSQL(p *plan, rows int) string {
	set := p.assignments(s.sentColumn(len(p.columns)), func(i int) string { return s.mergeSQL(p, i, s.sentColumn(i)) })
	conditions := append([]string{s.joinCondition(p)}, s.exactMerges(p, s.sentColumn)...)
	return s.statementPrefix(p, "UPDATE") + p.quotedName + " SET " + set +
		" FROM (" + p.valuesSQL(rows) + ") AS lockkeeper_new" +
		" WHERE " + strings.Join(conditions, " AND ")
}

// statementPrefix returns the start of an INSERT or UPDATE. OR ABORT overrides a table's own ON CONFLICT clause, which
// could drop a row or delete another one. A versioned mirror keeps that clause (followsApplication is false), because
// workers of all releases must write it identically.
func (sqlite) statementPrefix(p *plan, verb string) string {
	if p.hasTrait(conflictClause) && p.followsApplication() {
		return verb + " OR ABORT "
	}
	return verb + " "
}

// exactMerges returns the conditions under which SQLite merges numbers exactly. It would otherwise coerce any text
// to a number, and turn an overflowing sum into a float. Apply notices the skipped rows, and merges them in Go.
func (s sqlite) exactMerges(p *plan, sent func(i int) string) (terms []string) {
	for i, c := range p.columns {
		if c.Merge.Computes() {
			terms = append(terms, "coalesce("+p.qualifiedColumn(i)+", 0) < ''") // true only for numbers, which sort before all text
		}
		if !c.Merge.Accumulates() {
			continue
		}
		if c.Type.Kind == value.Int64 {
			terms = append(terms, "typeof("+s.mergeSQL(p, i, sent(i))+") = 'integer'")
		} else {
			terms = append(terms, "abs("+s.mergeSQL(p, i, sent(i))+") < 9e999") // 9e999 is infinity
		}
	}
	return terms
}

// adjustStrategy has Apply compute the merges that SQLite can't compute exactly. SQLite doesn't report a column's
// collation, so all text keys count as ambiguous if the table's definition names one.
func (s sqlite) adjustStrategy(p *plan) {
	p.ambiguousKeys = nil
	for i, c := range p.table.Key {
		if p.codecs[i].column != nil && c.Type.Kind == value.Text && p.hasTrait(namedCollation) {
			p.ambiguousKeys = append(p.ambiguousKeys, i)
		}
		hasSeveralFormats := s.storedFormats(p, i, "?") != nil
		if hasSeveralFormats {
			p.isUnique = false // the index allows one row for each format of a key
		}
	}
	p.needsLookup = p.hasAmbiguousKey()
	if slices.ContainsFunc(p.table.Columns, s.cannotMerge) {
		p.needsLookup = true
	}
	p.withoutMerges = newPlan(p.tableInfo, removeMerges(p.table.Columns))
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

func (sqlite) deleteSQL(p *plan, width, parents int, excludesVersion bool) string {
	return "DELETE " + p.fromParents(width, parents, excludesVersion)
}

func (sqlite) readPositionCapacity(context.Context, Queryer) (capacity, error) {
	return sqliteCapacity, nil
}

// updatePositions returns an UPDATE that sets each slot's new position, provided that the slot still has its old one.
func (sqlite) updatePositions(moves [][]any) (text string, args []any) {
	var to, slots, from []any
	for _, m := range moves {
		to = append(to, m[moveSlot], m[moveTo])
		slots = append(slots, m[moveSlot])
		from = append(from, m[moveSlot], m[moveFrom])
	}
	bySlot := "CASE slot" + strings.Repeat(" WHEN ? THEN ?", len(moves)) + " END"
	text = "UPDATE lockkeeper_taken SET position = " + bySlot + " WHERE job = ? AND slot IN (" + repeated("?", len(moves)) + ") AND position = " + bySlot
	return text, slices.Concat(to, []any{moves[0][moveJob]}, slots, from)
}
