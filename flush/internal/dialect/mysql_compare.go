package dialect

import (
	"context"
	"database/sql"
	"fmt"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// compareValues reports, for each row of want, whether the stored row has the same value in column i. The server
// decides, because a column may round or reformat what it stores. Each query compares several rows:
//
//	SELECT (SELECT day = CAST(? AS DATE) FROM t WHERE id IN (?)), (SELECT ...), ...
func (s mysql) compareValues(ctx context.Context, q Queryer, p *plan, i int, want [][]any) ([]bool, error) {
	codec := &p.codecs[i]
	keyWidth := len(p.table.Key)

	const keysPerSubquery = 1
	matchesKey := p.parentsCondition(keyWidth, keysPerSubquery)
	subquery := "(SELECT " + codec.equalSQL + " FROM " + p.quotedName + " WHERE " + matchesKey + ")"

	const maxRowsPerQuery = maxParents
	same := make([]bool, 0, len(want))
	err := forEachGroup(want, maxRowsPerQuery, maxStatementBytes, func(group [][]any) error {
		var args []any
		for _, row := range group {
			args = append(args, s.encodeForComparison(codec, row[i]))
			args = p.appendArguments(args, row[:keyWidth])
		}

		text := s.statementPrefix(p, "SELECT") + repeated(subquery, len(group))
		scan := func(rows *sql.Rows) (err error) {
			same, err = appendBoolColumns(same, rows, len(group))
			return err
		}
		return query(ctx, q, scan, text, args...)
	})
	return same, err
}

// encodeForComparison returns the query argument for a wanted value.
func (s mysql) encodeForComparison(codec *columnCodec, v any) any {
	encoded := s.encodeArgument(codec.encodeValue(v))

	// The server would convert non-numeric text to 0, and find it equal to a stored 0. NULL equals nothing.
	if text, ok := encoded.(string); ok && codec.enforced.isNumber() && !isNumeral(text) {
		return nil
	}
	return encoded
}

// appendBoolColumns scans the current row, which has count boolean columns, and appends them. NULL counts as false.
func appendBoolColumns(results []bool, rows *sql.Rows, count int) ([]bool, error) {
	columns := make([]sql.NullBool, count)
	dest := make([]any, count)
	for n := range columns {
		dest[n] = &columns[n]
	}
	if err := rows.Scan(dest...); err != nil {
		return results, err
	}

	for _, column := range columns {
		results = append(results, column.Bool)
	}
	return results, nil
}

// comparisonSQL returns a condition such as opens = CAST(? AS TIME(0)), or "" if the column's type has none. The cast
// makes the server round the wanted value as it would in a write. For fractional seconds, that depends on sql_mode.
func (s mysql) comparisonSQL(mappedType value.Type, dbColumn *columnInfo) string {
	// decimal(10,2) has size 10 and scale 2. In time(3), the size counts the fractional digits. A type without
	// parentheses has a negative size.
	base, size, scale := splitType(strings.ToLower(dbColumn.typ))
	column := s.quote(dbColumn.name)
	fractionDigits := max(size, 0)

	switch base {
	case "enum", "set", "year", "inet4", "inet6", "uuid":
		return column + " = ?"
	case "time":
		return fmt.Sprintf("%s = CAST(? AS TIME(%d))", column, fractionDigits)
	case "datetime", "timestamp":
		return fmt.Sprintf("%s = CAST(? AS DATETIME(%d))", column, fractionDigits)
	case "date":
		return column + " = CAST(? AS DATE)"
	case "json":
		return column + " = CAST(? AS JSON)"
	case "char":
		// A CHAR column drops trailing spaces, so compare with a collation that ignores them.
		return "CONVERT(" + column + " USING utf8mb4) COLLATE utf8mb4_bin = ?"
	case "binary":
		// A BINARY column pads its values with zero bytes.
		return "TRIM(TRAILING X'00' FROM " + column + ") = TRIM(TRAILING X'00' FROM ?)"
	case "decimal":
		// 65 digits is the maximum precision, so the cast rounds to the scale without narrowing the range.
		return fmt.Sprintf("%s = CAST(? AS DECIMAL(65,%d))", column, scale)
	case "float", "double":
		return "ABS(" + column + " - ?) <= " + floatToleranceSQL(column, base, size, scale)
	}

	if dbColumn.enforced.family != integerFamily {
		return ""
	}
	if mappedType.Kind == value.Float64 {
		// An integer column stores 2.5 as 2 or 3, depending on the driver's protocol, so accept both.
		return "ABS(" + column + " - ?) <= 0.5"
	}
	return column + " = CAST(? AS DECIMAL(65,0))"
}

// floatToleranceSQL returns the largest rounding error of a FLOAT or DOUBLE column.
func floatToleranceSQL(column, base string, size, scale int) string {
	tolerance := "0"
	if base == "float" {
		// A FLOAT has 24 bits of precision, and 6e-8 is just over 2^-24.
		tolerance = "ABS(" + column + ") * 6e-8"
	}
	if declaresDigits := size >= 0; declaresDigits {
		// FLOAT(7,2) also rounds to two decimals, so allow just over half of the last digit.
		tolerance += fmt.Sprintf(" + 0.51e-%d", scale)
	}
	return tolerance
}
