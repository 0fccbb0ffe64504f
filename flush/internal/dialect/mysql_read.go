package dialect

import (
	"context"
	"database/sql"
	"slices"
	"strconv"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

func (s mysql) readSQL(p *plan, width, parents int, excludesVersion bool) string {
	return s.statementPrefix(p, "SELECT") + list(s.selectedColumns(p)) + " " + p.fromParents(width, parents, excludesVersion)
}

// selectedColumns returns the select list that reads the plan's columns. Adding 0 makes the server return a number
// instead of a label or bit string. Casting to BINARY protects dates from conversion by the driver, and text from
// conversion to the session's character set.
func (s mysql) selectedColumns(p *plan) []string {
	names := slices.Clone(p.quotedColumns)
	for i := range names {
		codec := s.codecOf(p, i)
		kind := p.columns[i].Type.Kind
		readAsNumber := codec.form == asNumber || (codec.byOrdinal && kind.IsNumber())
		mayLoseCharacters := s.session.narrowCharset && (kind == value.Text || kind == value.JSON)
		switch {
		case readAsNumber:
			names[i] += " + 0"
		case p.codecs[i].enforced.hasDate(), mayLoseCharacters:
			names[i] = "CAST(CONVERT(" + names[i] + " USING utf8mb4) AS BINARY)"
		}
	}
	return names
}

// listParents reads the page of parents that follows after. It uses (a > ?) OR (a = ? AND b > ?), because (a, b) >
// (?, ?) doesn't use the index. The server sorts an ENUM by ordinal but compares it as a string, so CONCAT makes both
// use the string.
func (s mysql) listParents(ctx context.Context, q Queryer, p *plan, after []any, limit int, scan func(*sql.Rows) error) error {
	key := slices.Clone(p.keyColumns(p.table.ParentWidth))
	for i := range key {
		if s.codecOf(p, i).byOrdinal {
			key[i] += " + 0"
		} else if s.codecOf(p, i).form == asLabel {
			key[i] = "CONCAT(" + key[i] + ")"
		}
	}
	text := s.statementPrefix(p, "SELECT") + "DISTINCT " + list(key) + " FROM " + p.quotedName + p.whereKeyed()
	var alternatives []string
	var args []any
	for i := range after {
		args = p.appendArguments(args, after[:i+1])
		alternatives = append(alternatives, "("+strings.Join(key[:i+1], " = ? AND ")+" > ?)")
	}
	if len(after) > 0 {
		text += " AND (" + strings.Join(alternatives, " OR ") + ")"
	}
	return query(ctx, q, scan, text+" ORDER BY "+list(key)+" LIMIT ?", append(args, limit)...)
}

// listKeys groups values by the column's collation. CONVERT turns unsupported characters into question marks, so
// values that it alters are kept apart from those that it doesn't.
func (s mysql) listKeys(p *plan, i int, rows [][]any) (keyList, error) {
	var args []any
	selects := make([]string, len(rows))
	for n, row := range rows {
		selects[n] = "SELECT " + strconv.Itoa(n) + " AS n, ? AS k"
		args = append(args, row[i])
	}
	collation := p.codecs[i].column.collation
	charset, _, _ := strings.Cut(collation, "_")
	converted := "CONVERT(k USING " + charset + ")"
	lossless := "HEX(CONVERT(" + converted + " USING utf8mb4)) = HEX(k)"
	return keyList{
		query:       strings.Join(selects, " UNION ALL "),
		args:        args,
		partitionBy: converted + " COLLATE " + s.quote(collation) + ", " + lossless,
	}, nil
}
