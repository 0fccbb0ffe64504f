package dialect

import (
	"context"
	"database/sql"
	"fmt"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// compareValues reports, for each row of want, whether the stored row has the same value in column i. Each query
// returns a single row, with one boolean subquery for each comparison.
func (s mysql) compareValues(ctx context.Context, q Queryer, p *plan, i int, want [][]any) ([]bool, error) {
	codec := &p.codecs[i]
	subquery := "(SELECT " + codec.equalSQL + " FROM " + p.quotedName + " WHERE " + p.parentsCondition(len(p.table.Key), 1) + ")"
	same := make([]bool, 0, len(want))
	err := forEachGroup(want, maxParents, maxStatementBytes, func(want [][]any) error {
		var args []any
		for _, row := range want {
			v := s.encodeArgument(codec.encodeValue(row[i]))
			// The server would convert non-numeric text to 0, and find it equal to a stored 0. NULL equals nothing.
			if text, ok := v.(string); ok && p.codecs[i].enforced.isNumber() && !isNumeral(text) {
				v = nil
			}
			args = p.appendArguments(append(args, v), row[:len(p.table.Key)])
		}
		return query(ctx, q, func(rows *sql.Rows) error {
			found := make([]sql.NullBool, len(want))
			dest := make([]any, len(want))
			for n := range found {
				dest[n] = &found[n]
			}
			if err := rows.Scan(dest...); err != nil {
				return err
			}
			for _, result := range found {
				same = append(same, result.Bool)
			}
			return nil
		}, s.statementPrefix(p, "SELECT")+repeated(subquery, len(want)), args...)
	})
	return same, err
}

// comparisonSQL returns a condition that compares the column with one parameter, the wanted value, or "" if the type
// has no such condition. The server rounds that value as it would in a write, which for fractional seconds depends on
// sql_mode.
func (s mysql) comparisonSQL(t value.Type, dbColumn *columnInfo) string {
	base, size, scale := splitType(strings.ToLower(dbColumn.typ))
	column := s.quote(dbColumn.name)
	digits := max(size, 0)
	switch base {
	case "enum", "set", "year", "inet4", "inet6", "uuid":
		return column + " = ?"
	case "time":
		return fmt.Sprintf("%s = CAST(? AS TIME(%d))", column, digits)
	case "datetime", "timestamp":
		return fmt.Sprintf("%s = CAST(? AS DATETIME(%d))", column, digits)
	case "date":
		return column + " = CAST(? AS DATE)"
	case "json":
		return column + " = CAST(? AS JSON)"
	case "char": // it has no trailing spaces, and this collation ignores them
		return "CONVERT(" + column + " USING utf8mb4) COLLATE utf8mb4_bin = ?"
	case "binary": // the server pads it
		return "TRIM(TRAILING X'00' FROM " + column + ") = TRIM(TRAILING X'00' FROM ?)"
	case "decimal":
		return fmt.Sprintf("%s = CAST(? AS DECIMAL(65,%d))", column, scale)
	case "float", "double":
		tolerance := "0"
		if base == "float" { // a FLOAT has 24 bits of precision, and 6e-8 is just over 2^-24
			tolerance = "ABS(" + column + ") * 6e-8"
		}
		if size >= 0 { // FLOAT(7,2) also rounds to two decimals, so allow just over half of the last digit
			tolerance += fmt.Sprintf(" + 0.51e-%d", scale)
		}
		return "ABS(" + column + " - ?) <= " + tolerance
	}
	switch {
	case dbColumn.enforced.family != integerFamily:
		return ""
	case t.Kind == value.Float64: // how a half is rounded depends on the driver's protocol
		return "ABS(" + column + " - ?) <= 0.5"
	}
	return column + " = CAST(? AS DECIMAL(65,0))"
}
