package dialect

import (
	"context"
	"database/sql"
	"slices"
	"strconv"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// readSQL returns a query for the rows of the given number of parents. Its arguments are width key values for each
// parent and then, if excludesVersion is set, a version whose rows the query omits.
func (s mysql) readSQL(p *plan, width, parents int, excludesVersion bool) string {
	columns := commaList(s.selectedColumns(p))
	return s.statementPrefix(p, "SELECT") + columns + " " + p.fromParents(width, parents, excludesVersion)
}

// selectedColumns returns the select list that reads the plan's columns.
func (s mysql) selectedColumns(p *plan) []string {
	expressions := make([]string, len(p.quotedColumns))
	for i := range expressions {
		expressions[i] = s.selectExpression(p, i)
	}
	return expressions
}

// selectExpression returns the SQL that reads column i.
func (s mysql) selectExpression(p *plan, i int) string {
	column := p.quotedColumns[i]
	codec := s.codecOf(p, i)
	kind := p.columns[i].Type.Kind

	// Adding 0 makes the server return a number instead of a label or bit string, such as 2 for the 'high' in
	// ENUM('low','high').
	readsOrdinal := codec.byOrdinal && kind.IsNumber()
	if codec.form == asNumber || readsOrdinal {
		return column + " + 0"
	}

	// Casting to BINARY prevents two conversions: the driver can't parse a date, and the server can't convert text to
	// a session character set that lacks some of its characters.
	storesDates := p.codecs[i].enforced.hasDate()
	mayLoseCharacters := s.session.narrowCharset && (kind == value.Text || kind == value.JSON)
	if storesDates || mayLoseCharacters {
		return "CAST(CONVERT(" + column + " USING utf8mb4) AS BINARY)"
	}
	return column
}

// listParents reads one page of parents. after is the last parent of the previous page, or empty for the first page.
func (s mysql) listParents(
	ctx context.Context, q Queryer, p *plan, after []any, limit int, scan func(*sql.Rows) error,
) error {
	columns := s.pagingColumns(p)
	text := s.statementPrefix(p, "SELECT") + "DISTINCT " + commaList(columns) +
		" FROM " + p.quotedName + p.whereParentNotNull()

	var args []any
	if len(after) > 0 {
		var condition string
		condition, args = s.nextPageCondition(p, columns, after)
		text += " AND (" + condition + ")"
	}

	text += " ORDER BY " + commaList(columns) + " LIMIT ?"
	args = append(args, limit)
	return query(ctx, q, scan, text, args...)
}

// pagingColumns returns an expression for each column of the parent. Paging needs ORDER BY and > to agree, but the
// server sorts an ENUM by ordinal and compares it as a string. With + 0 both use the ordinal, and with CONCAT the
// string.
func (s mysql) pagingColumns(p *plan) []string {
	columns := slices.Clone(p.keyColumns(p.table.ParentWidth))
	for i, column := range columns {
		codec := s.codecOf(p, i)
		if codec.byOrdinal {
			columns[i] = column + " + 0"
		} else if codec.form == asLabel {
			columns[i] = "CONCAT(" + column + ")"
		}
	}
	return columns
}

// nextPageCondition returns (a > ?) OR (a = ? AND b > ?), because (a, b) > (?, ?) doesn't use the index.
func (mysql) nextPageCondition(p *plan, columns []string, after []any) (condition string, args []any) {
	var alternatives []string
	for width := 1; width <= len(after); width++ {
		comparison := strings.Join(columns[:width], " = ? AND ") + " > ?"
		alternatives = append(alternatives, "("+comparison+")")
		args = p.appendArguments(args, after[:width])
	}
	return strings.Join(alternatives, " OR "), args
}

// listKeys returns the SQL for finding out which rows have equal values in key column i, such as Ann and ann. The
// query lists each row's index n and value k, and partitionBy groups them by the column's collation.
func (s mysql) listKeys(p *plan, i int, rows [][]any) (keyList, error) {
	var args []any
	selects := make([]string, len(rows))
	for n, row := range rows {
		selects[n] = "SELECT " + strconv.Itoa(n) + " AS n, ? AS k"
		args = append(args, row[i])
	}

	// A collation's name starts with its character set, as in latin1_swedish_ci.
	collation := p.codecs[i].column.collation
	charset, _, _ := strings.Cut(collation, "_")
	converted := "CONVERT(k USING " + charset + ")"

	// CONVERT turns an unsupported character into "?", so in latin1 an emoji would equal a real "?". To keep the two
	// apart, also group by whether the value survives the conversion.
	lossless := "HEX(CONVERT(" + converted + " USING utf8mb4)) = HEX(k)"
	return keyList{
		query:       strings.Join(selects, " UNION ALL "),
		args:        args,
		partitionBy: converted + " COLLATE " + s.quote(collation) + ", " + lossless,
	}, nil
}
