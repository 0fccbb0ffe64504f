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

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// explainRejection identifies the column that caused an error, and explains why it rejected its value.
func (s mysql) explainRejection(
	ctx context.Context, q Queryer, p *plan, rows [][]any, rejection error, code string,
) (column, reason string) {
	// An upsert fails on purpose if a unique index leads it to a row with a different key.
	if hitOtherKey(rejection, code) {
		return "", s.explainOtherKey(ctx, q, p)
	}

	blamed, found := findBlamedColumn(p, rows, rejection, code)

	// Adding 100 to a stored 100 overflows a TINYINT, although the value itself fits. If no column was found,
	// blamed.info is nil, and explainSum considers every column with a delta.
	if code == mysqlColumnOutOfRange || code == mysqlResultOutOfRange {
		if column, reason := explainSum(p, rows, blamed.info); reason != "" {
			return column, reason
		}
	}
	if !found {
		return "", ""
	}
	return p.columns[blamed.index].Name, blamed.explain(rows, code)
}

// explainOtherKey names the unique indexes in which another row can have the same values.
func (s mysql) explainOtherKey(ctx context.Context, q Queryer, p *plan) string {
	const unknownIndex = "a row with a different key has the same values in a unique index"
	info := newTableInfo(s, p.table)
	if err := info.readIndexes(ctx, q); err != nil {
		return unknownIndex
	}

	var names []string
	for _, index := range info.unique {
		// Rows with different keys can't conflict in the index on the key itself.
		isOnKey := len(index.columns) == len(p.table.Key) && p.hasInKey(index.columns...)
		if !isOnKey {
			names = append(names, fmt.Sprintf("%q on (%s)", index.name, commaList(index.columns)))
		}
	}
	if len(names) == 0 {
		return unknownIndex
	}
	return "a row with a different key has the same values in the unique index " +
		strings.Join(names, " or ") + ": change one of the two"
}

// A blamedColumn is the column that caused an error.
type blamedColumn struct {
	index int // in plan.columns
	info  *columnInfo
}

// explain says why the column rejected its value. It shows the value if only one row was written.
func (c blamedColumn) explain(rows [][]any, code string) string {
	shown := "a value"
	if len(rows) == 1 && c.index < len(rows[0]) {
		rejected := rows[0][c.index]
		if isAbsent(rejected) && c.info.isNotNull {
			return "the value is missing, but the column is NOT NULL: " +
				"insert the row and retry, or write this field together with the others"
		}
		shown = value.Show(rejected)
	}

	charset := characterSet(c.info)
	mayBeCharsetError := code == mysqlIncorrectValue || code == mysqlImpossibleConversion
	if mayBeCharsetError && charset != "utf8mb4" {
		return fmt.Sprintf("%s contains a character that %s can't store: convert the column to utf8mb4",
			shown, charset)
	}
	return fmt.Sprintf("%s does not fit into %s: fix the value", shown, c.info.typ)
}

// findBlamedColumn returns the column that caused an error, if it can be identified.
func findBlamedColumn(p *plan, rows [][]any, rejection error, code string) (blamed blamedColumn, found bool) {
	if code == mysqlImpossibleConversion {
		return findUnconvertibleColumn(p, rows, rejection)
	}

	// The value may have been rejected by this package, before it reached the server.
	var columnErr columnError
	if errors.As(rejection, &columnErr) {
		blamed.info = p.findColumn(columnErr.column)
		blamed.index = slices.IndexFunc(p.columns, func(c Column) bool { return c.Name == columnErr.column })
		return blamed, blamed.info != nil
	}

	if slices.Contains(mysqlColumnErrors, code) {
		return findNamedColumn(p, rejection.Error())
	}
	return blamedColumn{}, false
}

// mysqlColumnErrors are the errors whose message names a column.
var mysqlColumnErrors = []string{
	mysqlBadNull, mysqlColumnOutOfRange, mysqlDataTruncated, mysqlTruncatedValue,
	mysqlIncorrectValue, mysqlDataTooLong, mysqlResultOutOfRange, mysqlInvalidJSON,
}

// findNamedColumn returns the column that a server's message names. The message may be in any language, so it
// looks for the last quoted column name, as in "Data too long for column 'title' at row 1".
func findNamedColumn(p *plan, message string) (blamed blamedColumn, found bool) {
	lastOffset := -1
	for i, mapped := range p.columns {
		dbColumn := p.codecs[i].column // nil if the column doesn't exist, or the catalog hasn't been read
		offset := lastIndexOfQuoted(message, mapped.Name)
		if dbColumn != nil && offset > lastOffset {
			blamed = blamedColumn{index: i, info: dbColumn}
			found = true
			lastOffset = offset
		}
	}
	return blamed, found
}

// lastIndexOfQuoted is like strings.LastIndex, for a column name in any kind of quotes.
func lastIndexOfQuoted(message, name string) int {
	return max(
		strings.LastIndex(message, "'"+name+"'"),
		strings.LastIndex(message, "`"+name+"`"),
		strings.LastIndex(message, strconv.Quote(name)),
		strings.LastIndex(message, "."+name+"'"), // qualified with its table
	)
}

// findUnconvertibleColumn returns the column that caused mysqlImpossibleConversion. The error only names a character
// set, such as latin1, so this succeeds if exactly one latin1 column was sent a character that latin1 may lack.
func findUnconvertibleColumn(p *plan, rows [][]any, rejection error) (blamed blamedColumn, found bool) {
	var candidates []blamedColumn
	for i := range p.columns {
		dbColumn := p.codecs[i].column
		if dbColumn == nil {
			continue
		}

		// The message contains the character set as the prefix of a collation, such as latin1_swedish_ci.
		charset := characterSet(dbColumn)
		isNamed := errorContains(rejection, " "+charset+"_")
		if isNamed && hasRuneAbove(rows, i, maxSafeRune(charset)) {
			candidates = append(candidates, blamedColumn{index: i, info: dbColumn})
		}
	}

	if len(candidates) != 1 {
		return blamedColumn{}, false
	}
	return candidates[0], true
}

// maxSafeRune returns the rune up to which a character set is known to have every character.
func maxSafeRune(charset string) rune {
	switch charset {
	case "utf8mb4":
		return utf8.MaxRune
	case "utf8mb3":
		return maxBMPRune
	}
	return utf8.RuneSelf - 1 // every character set has ASCII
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
