package dialect

import (
	"context"
	"database/sql"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// Lists of keys are sent as one array per column: (1, a) and (2, b) become {1,2} and {a,b}. A query's text therefore
// doesn't depend on their number, and readSQL and lookUpSQL ignore the count that the server interface passes.

// readSQL selects all rows of several PK prefixes. It matches a PK prefix of one column with = ANY, and joins with the
// unnested arrays for a wider one. With excludesVersion, the last parameter is a row version to omit.
func (s postgres) readSQL(p *plan, width, _ int, excludesVersion bool) string {
	text := "SELECT " + commaList(s.selectedColumns(p, len(p.columns))) + " FROM " + p.quotedName
	if width > 1 {
		text += ", " + s.sentPKPrefixes(p, width)
	}
	return text + s.wherePKPrefixes(p, width, excludesVersion)
}

// readRows calls scan for the rows of the PK prefixes. It omits those that have excludedVersion, unless that is
// noVersion.
func (s postgres) readRows(
	ctx context.Context, q Queryer, p *plan, pkPrefixes [][]any, excludedVersion int64, scan func(*sql.Rows) error,
) error {
	width := len(pkPrefixes[0])
	text := s.readSQL(p, width, anyRowCount, excludedVersion != noVersion)
	return forEachGroup(pkPrefixes, len(pkPrefixes), maxArrayBytes, func(group [][]any) error {
		versionArgs := appendVersion(nil, excludedVersion)
		return queryArrays(ctx, q, scan, text, p.columns[:width], group, versionArgs...)
	})
}

// listPKPrefixes reads up to limit distinct PK prefixes that sort after the given one. For the first page, after is
// empty.
func (s postgres) listPKPrefixes(
	ctx context.Context, q Queryer, p *plan, after []any, limit int, scan func(*sql.Rows) error,
) error {
	var args []any
	for i, v := range after {
		column := &p.columns[i]
		encoded, err := appendBare(nil, column.Type.Kind, value.ToWallClock(v, column.StoredIn))
		if err != nil {
			return err
		}
		args = append(args, string(encoded))
	}
	args = append(args, limit)

	return query(ctx, q, scan, s.listPKPrefixesSQL(p, after), args...)
}

// listPKPrefixesSQL returns a query that takes the values of after, and then the limit. It uses GROUP BY, because with
// DISTINCT a key that is selected as text would also have to be sorted as text.
func (s postgres) listPKPrefixesSQL(p *plan, after []any) string {
	width := p.table.PKPrefixWidth
	qualifier := p.quotedName + "."
	pkPrefix := qualifier + strings.Join(p.keyColumns(width), ", "+qualifier)

	text := "SELECT " + commaList(s.selectedColumns(p, width)) + " FROM " + p.quotedName + p.wherePKPrefixNotNull()
	if len(after) > 0 {
		start := make([]string, len(after))
		for i := range start {
			parameter := s.parameter(p, i)
			if s.sentType(p, i) == "bytea" {
				parameter = "$" + strconv.Itoa(i+1) + byteaViaText
			}
			start[i] = s.codecOf(p, i).convert(parameter)
		}
		text += " AND (" + pkPrefix + ") > (" + commaList(start) + ")"
	}
	return text + " GROUP BY " + pkPrefix + " ORDER BY " + pkPrefix + " LIMIT " + bigintParameterAfter(len(after))
}

// lookupLimits allows any number of keys, because they are sent as one array per column.
func (postgres) lookupLimits(*plan, rowLock) (keys, bytes int) {
	return math.MaxInt, maxStatementBytes / 2
}

// lookUpSQL selects the zero-based index of each key that has a row, followed by the row's non-key columns. It locks
// with FOR NO KEY UPDATE, like an UPDATE, so that others can still insert rows that reference a locked one.
func (s postgres) lookUpSQL(p *plan, _ int, lock rowLock) string {
	keyWidth := len(p.table.Key)
	nonKeyColumns := s.selectedColumns(p, len(p.columns))[keyWidth:]

	// sentRows presents the keys as the table lockkeeper_new, whose column n numbers them from 1.
	selected := append([]string{"lockkeeper_new.n - 1"}, nonKeyColumns...)

	text := "SELECT " + commaList(selected) +
		" FROM " + s.sentRows(p, keyWidth) +
		" JOIN " + p.quotedName + " ON " + s.matchSentKeys(p)
	switch lock {
	case updateLock:
		text += " ORDER BY lockkeeper_new.n FOR NO KEY UPDATE"
	case skipLockedRows:
		text += " FOR NO KEY UPDATE SKIP LOCKED"
	}
	return text
}

func (s postgres) lookUpRows(
	ctx context.Context, q Queryer, p *plan, keys [][]any, lock rowLock, scan func(*sql.Rows) error,
) error {
	text := s.lookUpSQL(p, anyRowCount, lock)
	return queryArrays(ctx, q, scan, text, p.table.Key, keys)
}

// listKeys returns a query for the values that rows have in key column i, with each value as k and its index as n.
// Partitioning the result by k shows which values the database treats as equal, such as Ann and ann.
func (s postgres) listKeys(p *plan, i int, rows [][]any) (keyList, error) {
	values := lists.Map(rows, func(row []any) []any { return row[i : i+1] })
	args, err := encodeArrays(p.columns[i:i+1], values)
	if err != nil {
		return keyList{}, err
	}

	// The first SELECT returns no rows. It only gives the values the collation of the table's column.
	text := "SELECT 0 AS n, " + p.quotedColumns[i] + " AS k FROM " + p.quotedName + " WHERE false" +
		" UNION ALL SELECT n - 1, " + s.codecOf(p, i).convert("v") +
		" FROM unnest($1::" + s.sentType(p, i) + "[]) WITH ORDINALITY AS u(v, n)"
	return keyList{query: text, args: args, partitionBy: "k"}, nil
}

// compareValues reports, for each row of want, whether the stored row with its key has the same value in column i.
func (s postgres) compareValues(ctx context.Context, q Queryer, p *plan, i int, want [][]any) ([]bool, error) {
	// Only the key and column i are sent.
	columns := append(slices.Clone(p.table.Key), p.columns[i])
	rows := make([][]any, len(want))
	for n, row := range want {
		key := row[:len(p.table.Key)]
		rows[n] = append(slices.Clone(key), row[i])
	}

	args, err := encodeArrays(columns, rows)
	if err != nil {
		return nil, err
	}
	return queryColumn[bool](ctx, q, s.compareValuesSQL(p, i), args...)
}

// compareValuesSQL returns a query such as this one. The codec's equalSQL relies on the aliases t and u.want.
//
//	SELECT coalesce(t.doc = u.want::jsonb, false)
//	FROM unnest($1::bigint[], $2::json[]) WITH ORDINALITY AS u(k0, want, n)
//	LEFT JOIN players AS t ON t.id = u.k0 ORDER BY u.n
func (s postgres) compareValuesSQL(p *plan, i int) string {
	keyWidth := len(p.table.Key)
	var names, keyMatches []string
	for k := range keyWidth {
		name := "k" + strconv.Itoa(k)
		sentKey := s.codecOf(p, k).dropZone("u." + name)
		names = append(names, name)
		keyMatches = append(keyMatches, "t."+p.quotedColumns[k]+" = "+sentKey)
	}
	names = append(names, "want", "n")

	wantArray := "$" + strconv.Itoa(keyWidth+1) + "::" + s.sentType(p, i) + "[]"
	arrays := append(s.keyArrays(p, keyWidth), wantArray)

	return "SELECT coalesce(" + p.codecs[i].equalSQL + ", false)" +
		" FROM unnest(" + commaList(arrays) + ") WITH ORDINALITY AS u(" + commaList(names) + ")" +
		" LEFT JOIN " + p.quotedName + " AS t ON " + strings.Join(keyMatches, " AND ") +
		" ORDER BY u.n"
}
