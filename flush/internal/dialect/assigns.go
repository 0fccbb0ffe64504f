package dialect

import (
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/usersql"
)

// AssignsColumns reports whether a mapping's statements, whose parameters are names, can set columns of an existing row.
// The database is unknown, so it tries the syntax of each.
func AssignsColumns(texts, names []string) bool {
	statements := slices.Concat(parseInEverySyntax(texts, names)...)
	return slices.ContainsFunc(statements, (*usersql.Statement).AssignsColumns)
}
