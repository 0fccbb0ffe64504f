package dialect

import (
	"context"
	"database/sql"
	"slices"
	"strconv"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// sqliteMaxArguments limits the arguments of one statement, for speed. Smaller statements need more driver calls, and
// much larger ones take longer to prepare than they save.
const sqliteMaxArguments = 200

var sqliteCapacity = capacity{arguments: sqliteMaxArguments, bytes: maxStatementBytes}

func (sqlite) lookupLimits(p *plan, _ rowLock) (keys, bytes int) {
	return sqliteCapacity.rows(len(p.table.Key)), maxStatementBytes / 2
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

// readSQL qualifies each column, because SQLite treats an unknown quoted name as a string literal.
func (sqlite) readSQL(p *plan, width, parents int, excludesVersion bool) string {
	return "SELECT " + p.quotedName + "." + strings.Join(p.quotedColumns, ", "+p.quotedName+".") + " " + p.fromParents(width, parents, excludesVersion)
}

// listParents reads up to limit distinct parents that sort after the given one. Timestamps are compared as text, so a
// subquery finds the format in which the given one is stored. Any other format would skip or repeat rows. If its row
// is gone, the query falls back to the first format, which has a T and a Z.
func (s sqlite) listParents(ctx context.Context, q Queryer, p *plan, after []any, limit int, scan func(*sql.Rows) error) error {
	key := list(p.keyColumns(p.table.ParentWidth))
	text := "SELECT DISTINCT " + key + " FROM " + p.quotedName + p.whereKeyed()
	if len(after) > 0 {
		last := make([]string, len(after))
		for i := range last {
			last[i] = "?" + strconv.Itoa(i+1)
			if p.columns[i].Type.Kind == value.Timestamp {
				all := s.storedFormats(p, i, last[i])
				last[i] = "coalesce((SELECT max(" + p.quotedColumns[i] + ") FROM " + p.quotedName + " WHERE " + p.quotedColumns[i] + " IN (" + list(all) + ")), " + all[0] + ")"
			}
		}
		text += " AND (" + key + ") > (" + list(last) + ")"
	}
	return query(ctx, q, scan, text+" ORDER BY "+key+" LIMIT ?", append(p.appendArguments(nil, after), limit)...)
}

// lookUpSQL selects the index of each key that has a row, followed by the row's non-key columns. The index follows the
// key in the VALUES list. No lock is needed, because SQLite has only one writer at a time.
func (s sqlite) lookUpSQL(p *plan, keys int, _ rowLock) string {
	keyWidth := len(p.table.Key)
	text := "SELECT " + s.sentColumn(keyWidth)
	for i := keyWidth; i < len(p.columns); i++ {
		text += ", " + p.qualifiedColumn(i)
	}
	return text + " FROM (" + s.numberedValues(keys, keyWidth) + ") AS lockkeeper_new JOIN " + p.quotedName + " ON " + s.joinCondition(p)
}

func (s sqlite) lookUpRows(ctx context.Context, q Queryer, p *plan, keys [][]any, _ rowLock, scan func(*sql.Rows) error) error {
	return query(ctx, q, scan, s.lookUpSQL(p, len(keys), noLock), p.flattenArguments(keys)...)
}

// listKeys starts with an empty SELECT of the column, which gives the list the column's collation.
func (s sqlite) listKeys(p *plan, i int, rows [][]any) (keyList, error) {
	text := "SELECT " + p.qualifiedColumn(i) + " AS k, 0 AS n FROM " + p.quotedName + " WHERE 0" +
		" UNION ALL SELECT * FROM (" + s.numberedValues(len(rows), 1) + ")"
	args := lists.Map(rows, func(row []any) any { return row[i] })
	return keyList{query: text, args: args, partitionBy: "k" + s.collateKey(p, i)}, nil
}

// numberedValues returns a VALUES list in which each row has width placeholders and its index: VALUES (?, 0), (?, 1).
func (sqlite) numberedValues(rows, width int) string {
	items := make([]string, rows)
	for n := range items {
		items[n] = "(" + repeated("?", width) + ", " + strconv.Itoa(n) + ")"
	}
	return "VALUES " + list(items)
}

// sentColumn refers to column i of a VALUES list. The unary plus makes comparisons convert it like a bound
// parameter.
func (sqlite) sentColumn(i int) string { return "+lockkeeper_new.column" + strconv.Itoa(i+1) }

// joinCondition returns the condition that joins the table's key to the VALUES list named lockkeeper_new.
func (s sqlite) joinCondition(p *plan) string {
	terms := make([]string, len(p.table.Key))
	for i := range terms {
		sent := s.sentColumn(i)
		terms[i] = p.qualifiedColumn(i) + " = " + sent + s.collateKey(p, i)
		if all := s.storedFormats(p, i, sent); all != nil {
			terms[i] = p.qualifiedColumn(i) + " IN (" + list(all) + ")"
		}
	}
	return strings.Join(terms, " AND ")
}

// collateKey returns the clause with which a key column is compared as in its unique index, or "".
func (s sqlite) collateKey(p *plan, i int) string {
	dbColumn := p.codecs[i].column
	if dbColumn == nil || dbColumn.collation == "" {
		return ""
	}
	return " COLLATE " + s.quote(dbColumn.collation)
}

// storedFormats returns an expression for each format in which column i may store a value, or nil if there is only
// one. A timestamp may or may not have a T, a zone and a zero fraction. A mirror may have written a UUID with
// dashes.
func (sqlite) storedFormats(p *plan, i int, sent string) []string {
	switch {
	case p.columns[i].Type.Kind == value.Timestamp:
		// 26 is the length of 2006-01-02 15:04:05.000000, so this adds a missing fraction and drops a trailing Z.
		plain := "substr(replace(" + sent + ", 'T', ' ') || '.000000', 1, 26)"
		zoned := "replace(" + plain + ", ' ', 'T') || 'Z'"
		return []string{zoned, plain, "replace(" + zoned + ", '.000000', '')", "replace(" + plain + ", '.000000', '')"}
	case p.codecs[i].isHex && p.table.KeepsRows:
		// The UUID is sent as 32 hex digits, which printf regroups as 8-4-4-4-12.
		return []string{sent, strings.ReplaceAll("printf('%.8s-%.4s-%.4s-%.4s-%s', @, substr(@, 9), substr(@, 13), substr(@, 17), substr(@, 21))", "@", sent)}
	}
	return nil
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
