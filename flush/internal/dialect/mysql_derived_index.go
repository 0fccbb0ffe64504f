package dialect

import (
	"context"
	"regexp"
	"slices"
)

// mayHaveDerivedKeyIndex looks for a unique index on a value such as md5(path), or if(ended IS NULL, id, NULL). Several
// rows can then match the key by design, and only an upsert finds the right one. An index that derives from other
// columns alone doesn't count, because an upsert would insert a duplicate whenever they change.
func (s mysql) mayHaveDerivedKeyIndex(ctx context.Context, q Queryer, info *tableInfo) (bool, error) {
	if info.isView() {
		return true, nil // the catalog doesn't show the indexes behind a view
	}

	const expressionsSQL = `SELECT COLUMN_NAME, coalesce(nullif(GENERATION_EXPRESSION, ''), COLUMN_DEFAULT, '')
FROM information_schema.COLUMNS WHERE ` + mysqlIsTable + highRowLimit
	expressions, err := queryMap[string, string](ctx, q, expressionsSQL, s.catalogArgs(info)...)
	if err != nil {
		return false, err
	}

	// Only MySQL can index an expression, and only it executes the /*!80013 comment.
	const indexedSQL = `SELECT coalesce(COLUMN_NAME, /*!80013 EXPRESSION, */ '') FROM information_schema.STATISTICS
WHERE ` + mysqlIsTable + ` AND NON_UNIQUE = 0` + highRowLimit
	indexed, err := queryColumn[string](ctx, q, indexedSQL, s.catalogArgs(info)...)
	if err != nil {
		return false, err
	}

	for _, column := range s.keyAndDerivedColumns(info, expressions) {
		if slices.ContainsFunc(indexed, s.columnPattern(column).MatchString) {
			return true, nil
		}
	}
	return false, nil
}

// keyAndDerivedColumns returns the key columns, and those that the server computes from them in any number of steps.
// expressions has the generation expression or the default of each column.
func (s mysql) keyAndDerivedColumns(info *tableInfo, expressions map[string]string) []string {
	reached := columnNames(info.table.Key)
	for i := 0; i < len(reached); i++ {
		source := s.columnPattern(reached[i])
		for column, expression := range expressions {
			isMapped := info.hasColumn(info.table.Columns, column)
			if !isMapped && source.MatchString(expression) && !slices.Contains(reached, column) {
				reached = append(reached, column)
			}
		}
	}
	return reached
}

// columnPattern matches a column in an expression from the catalog, where its quotes depend on session settings. For
// the column uuid, it doesn't match uuid(), 'uuid' or '$.uuid'.
func (mysql) columnPattern(column string) *regexp.Regexp {
	return regexp.MustCompile(`(?i)(^|[^\w'.])` + regexp.QuoteMeta(column) + `([^\w'(]|$)`)
}
