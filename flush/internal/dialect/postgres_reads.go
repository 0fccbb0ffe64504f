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

func (s postgres) readSQL(p *plan, width, _ int, excludesVersion bool) string {
	text := "SELECT " + list(s.selectedColumns(p, len(p.columns))) + " FROM " + p.quotedName
	if width > 1 {
		text += ", " + s.unnest(p, width)
	}
	return text + s.whereParents(p, width, excludesVersion)
}

func (s postgres) readRows(ctx context.Context, q Queryer, p *plan, parents [][]any, excludedVersion int64, scan func(*sql.Rows) error) error {
	width := len(parents[0])
	text := s.readSQL(p, width, 0, excludedVersion != noVersion)
	return forEachGroup(parents, len(parents), maxArrayBytes, func(parents [][]any) error {
		return queryArrays(ctx, q, scan, text, p.columns[:width], parents, appendVersion(nil, excludedVersion)...)
	})
}

// listParents reads up to limit distinct parents that sort after the given one. It uses GROUP BY, because with
// DISTINCT a key that is selected as text would also have to be sorted as text.
func (s postgres) listParents(ctx context.Context, q Queryer, p *plan, after []any, limit int, scan func(*sql.Rows) error) error {
	var values []string
	var args []any
	for i, v := range after {
		b, err := appendBare(nil, p.columns[i].Type.Kind, value.ToWallClock(v, p.columns[i].StoredIn))
		if err != nil {
			return err
		}
		values = append(values, s.codecOf(p, i).convert(s.parameter(p, i)))
		args = append(args, string(b))
	}
	key := p.quotedName + "." + strings.Join(p.keyColumns(p.table.ParentWidth), ", "+p.quotedName+".")
	text := "SELECT " + list(s.selectedColumns(p, p.table.ParentWidth)) + " FROM " + p.quotedName + p.whereKeyed()
	if len(after) > 0 {
		text += " AND (" + key + ") > (" + list(values) + ")"
	}
	text += " GROUP BY " + key + " ORDER BY " + key + " LIMIT " + bigintParameter(len(after)+1)
	return query(ctx, q, scan, text, append(args, limit)...)
}

// lookupLimits allows any number of keys, because they are sent as one array per column.
func (postgres) lookupLimits(*plan, rowLock) (keys, bytes int) {
	return math.MaxInt, maxStatementBytes / 2
}

// lookUpSQL selects the zero-based index of each key that has a row, followed by the row's non-key columns. It locks
// with FOR NO KEY UPDATE, like an UPDATE, so that others can still insert rows that reference a locked one.
func (s postgres) lookUpSQL(p *plan, _ int, lock rowLock) string {
	keyWidth := len(p.table.Key)
	from, match := s.sentRows(p, keyWidth)
	text := "SELECT " + list(append([]string{"lockkeeper_new.n - 1"}, s.selectedColumns(p, len(p.columns))[keyWidth:]...)) +
		" FROM " + from + " JOIN " + p.quotedName + " ON " + match
	switch lock {
	case updateLock:
		text += " ORDER BY lockkeeper_new.n FOR NO KEY UPDATE"
	case skipLockedRows:
		text += " FOR NO KEY UPDATE SKIP LOCKED"
	}
	return text
}

func (s postgres) lookUpRows(ctx context.Context, q Queryer, p *plan, keys [][]any, lock rowLock, scan func(*sql.Rows) error) error {
	return queryArrays(ctx, q, scan, s.lookUpSQL(p, 0, lock), p.table.Key, keys)
}

// listKeys starts with an empty SELECT of the column, which gives the list the column's collation.
func (s postgres) listKeys(p *plan, i int, rows [][]any) (keyList, error) {
	values := lists.Map(rows, func(row []any) []any { return row[i : i+1] })
	args, err := encodeArrays(p.columns[i:i+1], values)
	if err != nil {
		return keyList{}, err
	}
	text := "SELECT 0 AS n, " + p.quotedColumns[i] + " AS k FROM " + p.quotedName + " WHERE false" +
		" UNION ALL SELECT n - 1, " + s.codecOf(p, i).convert("v") +
		" FROM unnest($1::" + s.sentType(p, i) + "[]) WITH ORDINALITY AS u(v, n)"
	return keyList{query: text, args: args, partitionBy: "k"}, nil
}

// compareValues reports, for each row of want, whether the stored row with its key has the same value in column i.
// The codec's equalSQL relies on the aliases that this query defines: t for the table and u.want for the value.
func (s postgres) compareValues(ctx context.Context, q Queryer, p *plan, i int, want [][]any) ([]bool, error) {
	keyWidth := len(p.table.Key)
	columns := append(slices.Clone(p.table.Key), p.columns[i])
	rows := lists.Map(want, func(row []any) []any { return append(slices.Clone(row[:keyWidth]), row[i]) })
	args, err := encodeArrays(columns, rows)
	if err != nil {
		return nil, err
	}
	names := ""
	terms := make([]string, keyWidth)
	for k := range terms {
		name := "k" + strconv.Itoa(k)
		names += name + ", "
		terms[k] = "t." + p.quotedColumns[k] + " = " + s.codecOf(p, k).dropZone("u."+name)
	}
	arrays := append(s.arrayParameters(p, keyWidth), "$"+strconv.Itoa(keyWidth+1)+"::"+s.sentType(p, i)+"[]")
	text := "SELECT coalesce(" + p.codecs[i].equalSQL + ", false)" +
		" FROM unnest(" + list(arrays) + ") WITH ORDINALITY AS u(" + names + "want, n)" +
		" LEFT JOIN " + p.quotedName + " AS t ON " + strings.Join(terms, " AND ") +
		" ORDER BY u.n"
	return queryColumn[bool](ctx, q, text, args...)
}
