package dialect

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// explainRejection identifies the column that caused an error, and explains why it rejected its value.
func (s mysql) explainRejection(ctx context.Context, q Queryer, p *plan, rows [][]any, rejection error, code string) (column, reason string) {
	// An upsert fails on purpose if a unique index leads it to a row with a different key.
	if hitOtherKey(rejection, code) {
		return "", s.explainOtherKey(ctx, q, p)
	}
	dbColumn, i := findNamedColumn(p, rejection, code)
	switch code {
	case mysqlColumnOutOfRange, mysqlResultOutOfRange:
		if column, reason := explainSum(p, rows, dbColumn); reason != "" {
			return column, reason
		}
	case mysqlImpossibleConversion:
		dbColumn, i = findUnconvertibleColumn(p, rows, rejection)
	}
	if dbColumn == nil {
		return "", ""
	}
	shown := "a value"
	if len(rows) == 1 && i < len(rows[0]) {
		if isAbsent(rows[0][i]) && dbColumn.isNotNull {
			return p.columns[i].Name, "the value is missing, but the column is NOT NULL: insert the row and retry, or write this field together with the others"
		}
		shown = value.Show(rows[0][i])
	}
	mayBeCharsetError := code == mysqlIncorrectValue || code == mysqlImpossibleConversion
	if set := characterSet(dbColumn); mayBeCharsetError && set != "utf8mb4" {
		return p.columns[i].Name, fmt.Sprintf("%s contains a character that %s can't store: convert the column to utf8mb4", shown, set)
	}
	return p.columns[i].Name, fmt.Sprintf("%s does not fit into %s: fix the value", shown, dbColumn.typ)
}

// explainOtherKey names the unique indexes in which another row can have the same values.
func (s mysql) explainOtherKey(ctx context.Context, q Queryer, p *plan) string {
	const unknownIndex = "a row with a different key has the same values in a unique index"
	info := newTableInfo(s, p.table)
	if err := info.readIndexes(ctx, q); err != nil {
		return unknownIndex
	}
	// Rows with different keys can't conflict in the index on the key itself.
	info.unique = slices.DeleteFunc(info.unique, func(index indexInfo) bool {
		return len(index.columns) == len(p.table.Key) && p.hasInKey(index.columns...)
	})
	if len(info.unique) == 0 {
		return unknownIndex
	}
	names := lists.Map(info.unique, func(index indexInfo) string {
		return fmt.Sprintf("%q on (%s)", index.name, list(index.columns))
	})
	return "a row with a different key has the same values in the unique index " + strings.Join(names, " or ") + ": change one of the two"
}

// mysqlColumnErrors are the errors whose message names a column.
var mysqlColumnErrors = []string{
	mysqlBadNull, mysqlColumnOutOfRange, mysqlDataTruncated, mysqlTruncatedValue,
	mysqlIncorrectValue, mysqlDataTooLong, mysqlResultOutOfRange, mysqlInvalidJSON,
}

// findNamedColumn returns the column that an error names and its index in the plan, or nil. The server's message may
// be in any language, so it looks for the last quoted column name, as in "Data too long for column 'title' at row 1".
func findNamedColumn(p *plan, err error, code string) (column *columnInfo, i int) {
	var columnErr columnError
	// The value may have been rejected by this package, before it reached the server.
	if errors.As(err, &columnErr) {
		return p.findColumn(columnErr.column), slices.IndexFunc(p.columns, func(c Column) bool { return c.Name == columnErr.column })
	}
	if !slices.Contains(mysqlColumnErrors, code) {
		return nil, 0
	}
	text := err.Error()
	last := -1
	for n, c := range p.columns {
		at := max(
			strings.LastIndex(text, "'"+c.Name+"'"),
			strings.LastIndex(text, "`"+c.Name+"`"),
			strings.LastIndex(text, strconv.Quote(c.Name)),
			strings.LastIndex(text, "."+c.Name+"'"), // qualified with its table
		)
		if dbColumn := p.codecs[n].column; at > last && dbColumn != nil {
			column = dbColumn
			i = n
			last = at
		}
	}
	return column, i
}

// findUnconvertibleColumn returns the only column that can have caused MySQL's error 3988, or nil. The error
// names the character set into which a text can't be converted, but not the column.
func findUnconvertibleColumn(p *plan, rows [][]any, err error) (column *columnInfo, i int) {
	for n := range p.columns {
		dbColumn := p.codecs[n].column
		// The message contains the character set as the prefix of a collation, such as latin1_swedish_ci.
		if dbColumn == nil || characterSet(dbColumn) == "utf8mb4" || !errorContains(err, " "+characterSet(dbColumn)+"_") {
			continue
		}
		maxSafe := rune(utf8.RuneSelf - 1) // every character set has ASCII
		if characterSet(dbColumn) == "utf8mb3" {
			maxSafe = maxBMPRune
		}
		if !hasRuneAbove(rows, n, maxSafe) {
			continue
		}
		if column != nil {
			return nil, 0 // there are several candidates
		}
		column = dbColumn
		i = n
	}
	return column, i
}

// hasRuneAbove reports whether column i of any row contains a rune above limit.
func hasRuneAbove(rows [][]any, i int, limit rune) bool {
	for _, row := range rows {
		if i >= len(row) {
			continue
		}
		text, _ := row[i].(string)
		if strings.ContainsFunc(text, func(r rune) bool { return r > limit }) {
			return true
		}
	}
	return false
}

// characterSet returns a column's character set. Non-text columns count as utf8mb4, since they restrict no
// characters.
func characterSet(c *columnInfo) string {
	set, _, _ := strings.Cut(c.collation, "_")
	if set == "utf8" {
		return "utf8mb3"
	}
	return cmp.Or(set, "utf8mb4")
}
