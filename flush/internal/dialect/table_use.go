package dialect

import (
	"math"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/usersql"
)

// A TableUse says how a mapping appears to use its tables.
type TableUse = usersql.TableUse

// A TableName is the unquoted name of a table in a mapping's statements.
type TableName = usersql.TableName

// A Filter says which rows an UPDATE or a DELETE in those statements affects.
type Filter = usersql.Filter

// FindTableUse analyzes a mapping's statements, whose parameters are names.
func FindTableUse(texts, names []string) TableUse {
	return usersql.FindTableUse(parseInLikeliestSyntax(texts, names))
}

// parseInEverySyntax parses statements for an unknown database. It returns the result of each syntax that accepts them.
func parseInEverySyntax(texts, names []string) (results [][]*usersql.Statement) {
	for _, known := range servers {
		statements, err := usersql.Parse(&known.newServer().facts().syntax, texts, names)
		if err == nil {
			results = append(results, statements)
		}
	}
	return results
}

// parseInLikeliestSyntax parses statements for an unknown database. It uses the syntax that yields the fewest tokens,
// and has therefore recognized the most quotes and comments.
func parseInLikeliestSyntax(texts, names []string) []*usersql.Statement {
	var best []*usersql.Statement
	fewest := math.MaxInt
	for _, statements := range parseInEverySyntax(texts, names) {
		tokens := 0
		for _, s := range statements {
			tokens += len(s.Tokens)
		}
		if tokens < fewest {
			best = statements
			fewest = tokens
		}
	}
	return best
}

// Use is like FindTableUse, for the generated statements that insert into the table.
func (t *Table) Use() TableUse {
	return TableUse{
		Inserted:    []TableName{splitTableName(t.Name)},
		Accumulates: slices.ContainsFunc(t.Columns, func(c Column) bool { return c.hasMerge() }),
	}
}
