package dialect

import (
	"context"
	"database/sql"
	"strconv"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// readSQL selects the rows of pkPrefixCount PK prefixes. With excludesVersion, it omits the rows whose version equals
// the last argument.
func (sqlite) readSQL(p *plan, pkPrefixWidth, pkPrefixCount int, excludesVersion bool) string {
	// Without the table name, SQLite would treat the quoted name of a missing column as a string literal.
	qualifier := p.quotedName + "."
	columns := qualifier + strings.Join(p.quotedColumns, ", "+qualifier)
	return "SELECT " + columns + " " + p.fromPKPrefixes(pkPrefixWidth, pkPrefixCount, excludesVersion)
}

// listPKPrefixes reads up to limit distinct PK prefixes that sort after the given one.
func (s sqlite) listPKPrefixes(
	ctx context.Context, q Queryer, p *plan, after []any, limit int, scan func(*sql.Rows) error,
) error {
	columns := commaList(p.keyColumns(p.table.PKPrefixWidth))
	text := "SELECT DISTINCT " + columns + " FROM " + p.quotedName + p.wherePKPrefixNotNull()
	if len(after) > 0 {
		bounds := buildList(len(after), func(i int) string { return s.lowerBoundSQL(p, i) })
		text += " AND (" + columns + ") > (" + commaList(bounds) + ")"
	}
	text += " ORDER BY " + columns + " LIMIT ?"

	args := append(p.appendArguments(nil, after), limit)
	return query(ctx, q, scan, text, args...)
}

// lowerBoundSQL returns the SQL for after[i] in listPKPrefixes, which is normally just a placeholder such as ?1.
func (s sqlite) lowerBoundSQL(p *plan, i int) string {
	parameter := "?" + strconv.Itoa(i+1)
	if p.columns[i].Type.Kind != value.Timestamp {
		return parameter
	}

	// Timestamps are compared as text, so continuing after 2006-01-02T09:00:00Z would skip 2006-01-02 10:00:00, and the
	// opposite mismatch would repeat rows. Use the bound as the table stores it, or formats[0] if its row is gone.
	column := p.quotedColumns[i]
	formats := s.timestampFormats(parameter)
	storedText := "SELECT max(" + column + ") FROM " + p.quotedName +
		" WHERE " + column + " IN (" + commaList(formats) + ")"
	return "coalesce((" + storedText + "), " + formats[0] + ")"
}

// lookupLimits returns how many keys one call of lookUpRows may take, and their maximum total size.
func (sqlite) lookupLimits(p *plan, _ rowLock) (keys, bytes int) {
	return sqliteCapacity.rows(len(p.table.Key)), maxStatementBytes / 2
}

func (s sqlite) lookUpRows(
	ctx context.Context, q Queryer, p *plan, keys [][]any, _ rowLock, scan func(*sql.Rows) error,
) error {
	return query(ctx, q, scan, s.lookUpSQL(p, len(keys), noLock), p.flattenArguments(keys)...)
}

// lookUpSQL selects the index of each key that has a row, followed by the row's non-key columns. No lock is needed,
// because SQLite has only one writer at a time.
//
//	SELECT +lockkeeper_new.column2, t.name
//	FROM (VALUES (?, 0), (?, 1)) AS lockkeeper_new JOIN t ON t.id = +lockkeeper_new.column1
func (s sqlite) lookUpSQL(p *plan, keyCount int, _ rowLock) string {
	keyWidth := len(p.table.Key)
	keyIndex := s.sentColumn(keyWidth) // numberedValues puts the index after the key's values
	var text strings.Builder
	text.WriteString("SELECT " + keyIndex)
	for i := keyWidth; i < len(p.columns); i++ {
		text.WriteString(", " + p.qualifiedColumn(i))
	}
	return text.String() + " FROM (" + s.numberedValues(keyCount, keyWidth) + ") AS lockkeeper_new" +
		" JOIN " + p.quotedName + " ON " + s.joinCondition(p)
}

// listKeys builds a query that selects each row's value for key column i as k, and the row's index as n. The caller
// uses it to find out which values the column treats as equal, such as Ann and ann.
func (s sqlite) listKeys(p *plan, i int, rows [][]any) (keyList, error) {
	// The first SELECT returns no rows, but gives k the column's collation.
	text := "SELECT " + p.qualifiedColumn(i) + " AS k, 0 AS n FROM " + p.quotedName + " WHERE 0" +
		" UNION ALL SELECT * FROM (" + s.numberedValues(len(rows), 1) + ")"
	args := lists.Map(rows, func(row []any) any { return row[i] })
	return keyList{query: text, args: args, partitionBy: "k" + s.collateKey(p, i)}, nil
}

// numberedValues returns a VALUES list in which each row has width placeholders and its index: VALUES (?, 0), (?, 1).
func (sqlite) numberedValues(rows, width int) string {
	items := buildList(rows, func(n int) string { return "(" + repeated("?", width) + ", " + strconv.Itoa(n) + ")" })
	return "VALUES " + commaList(items)
}

// sentColumn refers to column i of the VALUES list named lockkeeper_new. The unary plus removes its type affinity, so
// that a comparison converts it to the type of the table's column, as it would a bound parameter.
func (sqlite) sentColumn(i int) string { return "+lockkeeper_new.column" + strconv.Itoa(i+1) }

// joinCondition returns the condition that joins the table's key to the VALUES list named lockkeeper_new.
func (s sqlite) joinCondition(p *plan) string {
	terms := make([]string, len(p.table.Key))
	for i := range terms {
		stored := p.qualifiedColumn(i)
		sent := s.sentColumn(i)
		if s.hasSeveralFormats(p, i) {
			terms[i] = stored + " IN (" + commaList(s.storedFormats(p, i, sent)) + ")"
		} else {
			terms[i] = stored + " = " + sent + s.collateKey(p, i)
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

// hasSeveralFormats reports whether a lookup must try several formats of key column i:
//   - A timestamp may be stored as 2006-01-02T15:04:05Z or 2006-01-02 15:04:05, for example.
//   - A UUID that a KeepsRows mapping writes without dashes may have been stored with dashes by a mirror.
func (sqlite) hasSeveralFormats(p *plan, i int) bool {
	if p.columns[i].Type.Kind == value.Timestamp {
		return true
	}
	return p.codecs[i].isHex && p.table.KeepsRows
}

// storedFormats returns SQL that converts the expression sent to each format of a column that has several.
func (s sqlite) storedFormats(p *plan, i int, sent string) []string {
	if p.columns[i].Type.Kind == value.Timestamp {
		return s.timestampFormats(sent)
	}
	return s.uuidFormats(sent)
}

func (sqlite) timestampFormats(sent string) []string {
	// 26 is the length of 2006-01-02 15:04:05.000000, so this adds a missing fraction and drops a trailing Z.
	plain := "substr(replace(" + sent + ", 'T', ' ') || '.000000', 1, 26)"
	zoned := "replace(" + plain + ", ' ', 'T') || 'Z'"
	return []string{
		zoned,                                   // 2006-01-02T15:04:05.000000Z
		plain,                                   // 2006-01-02 15:04:05.000000
		"replace(" + zoned + ", '.000000', '')", // 2006-01-02T15:04:05Z
		"replace(" + plain + ", '.000000', '')", // 2006-01-02 15:04:05
	}
}

func (sqlite) uuidFormats(sent string) []string {
	// @ stands for the UUID. It is sent as 32 hex digits, which printf regroups as 8-4-4-4-12.
	const withDashes = "printf('%.8s-%.4s-%.4s-%.4s-%s', @, " +
		"substr(@, 9), substr(@, 13), substr(@, 17), substr(@, 21))"
	return []string{sent, strings.ReplaceAll(withDashes, "@", sent)}
}
