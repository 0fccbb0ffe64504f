package dialect

import (
	"context"
	"database/sql"
	"strconv"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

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

func (sqlite) lookupLimits(p *plan, _ rowLock) (keys, bytes int) {
	return sqliteCapacity.rows(len(p.table.Key)), maxStatementBytes / 2
}

func (s sqlite) lookUpRows(ctx context.Context, q Queryer, p *plan, keys [][]any, _ rowLock, scan func(*sql.Rows) error) error {
	return query(ctx, q, scan, s.lookUpSQL(p, len(keys), noLock), p.flattenArguments(keys)...)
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
