package dialect

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/usersql"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// Older schemas, such as that of WordPress, have columns with DEFAULT '0000-00-00'. With NO_ZERO_DATE, MariaDB rejects
// every INSERT that omits such a column, so those statements run without that mode.

// mariaDBHasZeroDefault is the condition for such a column in information_schema.COLUMNS, which quotes the default.
const mariaDBHasZeroDefault = " AND DATA_TYPE IN ('date', 'datetime', 'timestamp') AND COLUMN_DEFAULT LIKE '_0000-00-00%'"

// mariaDBZeroDefaultsSQL selects the 'zero' rows of traitsQuery.
const mariaDBZeroDefaultsSQL = "\nUNION ALL SELECT 'zero', CAST(COLUMN_NAME AS CHAR) FROM information_schema.COLUMNS" +
	" WHERE " + mysqlIsTable + mariaDBHasZeroDefault

// allowingZeroDates returns the session with a mode override that lacks NO_ZERO_DATE.
func (s mysqlSession) allowingZeroDates() mysqlSession {
	s.modeOverride = strings.Replace(cmp.Or(s.modeOverride, strictMode), "NO_ZERO_DATE,", "", 1)
	return s
}

// omitsAny reports whether one of the columns is not among the written ones.
func (s mysql) omitsAny(columns, written []string) bool {
	return slices.ContainsFunc(columns, func(column string) bool {
		return !slices.ContainsFunc(written, func(name string) bool { return s.isSameColumn(name, column) })
	})
}

// insertsZeroDefault reports whether the plan's INSERT leaves a column to its zero default.
func (s mysql) insertsZeroDefault(p *plan) bool {
	return p.hasTrait(zeroDefault) && s.omitsAny(p.traits[zeroDefault], columnNames(p.columns))
}

// rejectZeroDates stands in for NO_ZERO_DATE, for the values that the rows supply.
func (mysql) rejectZeroDates(p *plan, rows [][]any) error {
	for i, codec := range p.codecs {
		if codec.column == nil || !codec.column.enforced.hasDate() {
			continue
		}
		for _, row := range rows {
			if text := fmt.Sprint(row[i]); strings.Contains(text, "0") && !strings.ContainsAny(text, "123456789") {
				return columnError{column: p.columns[i].Name, reason: value.Show(row[i]) + " is not a date: fix the value"}
			}
		}
	}
	return nil
}

// statementInsertsZeroDefault is like insertsZeroDefault, for a user's statement.
func (s mysql) statementInsertsZeroDefault(ctx context.Context, q Queryer, stmt *usersql.Statement) (bool, error) {
	tables, _ := findTables(stmt)
	written, namesColumns := findInsertedNames(stmt)
	if !s.isMariaDB || !namesColumns || len(tables) == 0 {
		return false, nil
	}

	const text = "SELECT COLUMN_NAME FROM information_schema.COLUMNS" + whereTableName + mariaDBHasZeroDefault + highRowLimit
	columns, err := queryColumn[string](ctx, q, text, tables[0].Schema, tables[0].Name)
	return s.omitsAny(columns, written), err
}

// findInsertedNames returns the names in the column list or the SET clause of an INSERT or REPLACE. A statement that
// has neither writes every column.
func findInsertedNames(stmt *usersql.Statement) (names []string, namesColumns bool) {
	if !stmt.At(stmt.Verb).Is("INSERT", "REPLACE") {
		return nil, false
	}
	for i := stmt.Verb; i < len(stmt.Tokens); i++ {
		t := stmt.At(i)
		startsRows := t.Depth == 0 && t.Is("VALUES", "VALUE", "SELECT", "WITH", "ON", "RETURNING")
		startsSubquery := t.Is("(") && stmt.At(i+1).Is("SELECT", "WITH") && !namesColumns
		switch {
		case startsRows, startsSubquery:
			return names, namesColumns
		case t.Is("SET"), t.Is("(") && !stmt.At(i-1).Is("PARTITION"):
			namesColumns = true
		case namesColumns && t.IsName():
			names = append(names, t.Name())
		}
	}
	return names, namesColumns
}
