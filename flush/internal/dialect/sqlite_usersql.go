package dialect

import (
	"context"
	"database/sql"
	"fmt"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/usersql"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// A sqliteBinding runs the user's statements on SQLite, one row at a time.
type sqliteBinding struct {
	sqlite
	user  *Statements
	texts []string // the SQL of each statement, with ? for its parameters
}

func (sqlite) bindStatements(_ context.Context, _ preparer, user *Statements, _ binding) (binding, error) {
	b := &sqliteBinding{user: user}
	b.texts = lists.Map(user.parsed, b.bindText)
	return b, nil
}

func (b *sqliteBinding) probe(ctx context.Context, q preparer, i int) error {
	nulls := make([]any, len(b.user.parsed[i].Params))
	return query(ctx, q, ignoreRow, "EXPLAIN "+b.texts[i], nulls...)
}

func (b *sqliteBinding) run(ctx context.Context, tx *sql.Tx, rows [][]any, _ Locking) error {
	return b.user.runTexts(ctx, tx, b.texts, rows, b.encodeParameter)
}

// encodeParameter encodes a value for the driver. Times get the format of SQLite's datetime().
func (b *sqliteBinding) encodeParameter(v any) any {
	return b.encodeArgument(b.formatDatetime(v))
}

// SQLite has no decimal type. Text keeps all of a decimal's digits, but sorts after every number and equals none.
// A decimal parameter is therefore sent as text, and converted according to what the statement does with it.
// A search with = or IN matches the number or the exact text, and json_object gets a number with every digit.

// A decimalUse is what a statement does with a decimal.
type decimalUse int

const (
	usedAsNumber decimalUse = iota
	usedAsText              // it is stored or formatted, or the column or function that receives it converts it
	usedInJSON              // it becomes part of a JSON document
)

// bindText returns a statement's SQL with a placeholder for each parameter.
func (b *sqliteBinding) bindText(stmt *usersql.Statement) string {
	texts := make([]string, len(stmt.Tokens))
	bound := usersql.Statement{Tokens: slices.Clone(stmt.Tokens)}
	for n, i := range stmt.ParamTokens() {
		position := n + 1
		texts[i] = "?"
		if b.user.params[stmt.At(i).Param].Type.Kind != value.Decimal {
			continue
		}

		// A search looks for both forms. With a cast, it couldn't use the index of a TEXT column, and would also match
		// the rows that differ only after 15 digits.
		number := fmt.Sprintf("?%d + 0", position)
		bothForms := fmt.Sprintf("?%d, %s", position, number)
		if isInList(stmt, i) {
			texts[i] = bothForms
			continue
		}
		first, last := includeFallback(stmt, i)
		if start, operator := equalityAsIn(stmt, first, last); operator != "" {
			bound.Tokens[start].Text = ""
			bound.Tokens[first-1].Text = operator + "("
			if first == last {
				texts[i] = bothForms + ")"
				continue
			}
			call := usersql.Statement{Tokens: stmt.Tokens[first : last+1]}
			texts[i] = fmt.Sprintf("?%d", position)
			bound.Tokens[last].Text += ", " + call.Rewrite(func(int, usersql.Token) string { return number }) + ")"
			continue
		}

		switch findDecimalUse(stmt, i, i) {
		case usedAsNumber:
			// Adding 0 parses the text like a literal, so 5.00 doesn't become an integer. The cast only adds the
			// affinity that makes a comparison with a TEXT column numeric.
			texts[i] = " CAST(? + 0 AS NUMERIC)"
		case usedInJSON:
			texts[i] = " json(?)"
		}
	}
	return bound.Rewrite(func(i int, _ usersql.Token) string { return texts[i] })
}

// isInList reports whether token i is an item in the list of an IN operator.
func isInList(stmt *usersql.Statement, i int) bool {
	start, _, ok := stmt.Enclosing(i, i, "(", ")")
	isList := ok && stmt.At(start-1).Is("IN") && !stmt.At(start+1).Is("SELECT", "WITH")
	return isList && stmt.At(i-1).Is("(", ",") && stmt.At(i+1).Is(",", ")")
}

// includeFallback returns the first and last token of a call such as coalesce(:d, 0), if token i is its first argument
// and its only parameter. Otherwise, both are i.
func includeFallback(stmt *usersql.Statement, i int) (first, last int) {
	start, end, ok := stmt.Enclosing(i, i, "(", ")")
	if !ok || start != i-1 || !stmt.At(start-1).Is("COALESCE", "IFNULL") || !stmt.At(i+1).Is(",") {
		return i, i
	}
	if slices.ContainsFunc(stmt.Tokens[i+1:end], func(t usersql.Token) bool { return t.Kind == usersql.Param }) {
		return i, i
	}
	return start - 1, end
}

// equalityAsIn checks whether tokens first to last are the whole right operand of an equality test. If so, it returns
// the index of that operator's first character, and the IN operator that can replace it.
func equalityAsIn(stmt *usersql.Statement, first, last int) (start int, operator string) {
	if next := stmt.At(last + 1); isOperatorSign(next) || next.Is("COLLATE") {
		return 0, ""
	}
	// Each character of an operator is a token. <> compares a plain parameter numerically, as < and > do.
	if first < last && stmt.At(first-2).Is("<") && stmt.At(first-1).Is(">") {
		return first - 2, " NOT IN "
	}
	if !stmt.At(first-1).Is("=") || stmt.IsAssignment(first-1) {
		return 0, ""
	}
	switch stmt.At(first - 2).Text {
	case "<", ">":
		return 0, ""
	case "!":
		return first - 2, " NOT IN "
	case "=":
		return first - 2, " IN "
	}
	return first - 1, " IN "
}

// findDecimalUse returns the use of the expression in tokens first to last. If a surrounding expression such as
// coalesce just passes its value on, the use of that expression decides.
func findDecimalUse(stmt *usersql.Statement, first, last int) decimalUse {
	before, after := stmt.At(first-1), stmt.At(last+1)
	switch {
	case before.Is("||", "LIKE", "GLOB"), after.Is("||", "LIKE", "GLOB"):
		return usedAsText
	case after.Is("NOT") && stmt.At(last+2).Is("LIKE", "GLOB"):
		return usedAsText
	case first < last && precedesColumnEquality(stmt, last):
		return usedAsText // the surrounding expression would discard a cast's affinity
	case isOperatorSign(after), after.Is("IS", "IN", "NOT", "BETWEEN"):
		return usedAsNumber
	case stmt.IsAssignment(first - 1), followsColumnEquality(stmt, first, last):
		return usedAsText
	case before.Is("THEN", "ELSE"):
		if start, end, ok := stmt.Enclosing(first, last, "CASE", "END"); ok {
			return findDecimalUse(stmt, start, end)
		}
	case before.Is("(", ",", "SELECT", "DISTINCT", "ALL", "VALUES"):
		return findListItemUse(stmt, first, last)
	}
	return usedAsNumber
}

// findListItemUse is findDecimalUse for a function's argument, a row, one of a row's values, or a query's result.
func findListItemUse(stmt *usersql.Statement, first, last int) decimalUse {
	start, end, ok := stmt.Enclosing(first, last, "(", ")")
	if !ok {
		return usedAsText // the VALUES or SELECT of an INSERT
	}

	switch owner := stmt.At(start - 1); {
	case owner.Is("COALESCE", "IFNULL", "IIF", "IF"):
		return findDecimalUse(stmt, start-1, end)
	case owner.Is("MAX", "MIN", "NULLIF", "ABS", "TYPEOF"):
		return usedAsNumber
	case owner.Is(sqliteJSONBuilders...):
		return usedInJSON
	case owner.Kind == usersql.Sign, owner.Is(sqliteKeywordsBeforeValue...):
		return findDecimalUse(stmt, start, end)
	}
	// Other functions convert their arguments. A column of a table in WITH or FROM may be stored later.
	return usedAsText
}

var sqliteJSONBuilders = []string{
	"JSON_ARRAY", "JSON_OBJECT", "JSON_INSERT", "JSON_REPLACE", "JSON_SET",
	"JSONB_ARRAY", "JSONB_OBJECT", "JSONB_INSERT", "JSONB_REPLACE", "JSONB_SET",
}

var sqliteKeywordsBeforeValue = []string{
	"SELECT", "DISTINCT", "ALL", "VALUES", "WHERE", "ON", "HAVING", "BY",
	"CASE", "WHEN", "THEN", "ELSE", "AND", "OR", "NOT", "IS", "IN", "BETWEEN",
}

// followsColumnEquality reports whether tokens first to last follow a column and an equality test, as in
// "t.price IS NOT". A numeric column converts the other operand, and a TEXT column compares all of its digits.
func followsColumnEquality(stmt *usersql.Statement, first, last int) bool {
	column := first - 1
	for stmt.At(column).Is(comparisonParts...) {
		column--
	}
	operator := stmt.Tokens[column+1 : first]
	if !isEqualityTest(operator) || !stmt.At(column).IsName() || stmt.At(column).Is("END") {
		return false
	}
	if first == last && operator[0].Is("<") {
		return false // <> compares a plain parameter numerically, as < and > do
	}

	for stmt.At(column - 1).Is(".") {
		column -= 2
	}
	return !isOperatorSign(stmt.At(column-1)) || stmt.IsAssignment(column-1)
}

// precedesColumnEquality is the mirror image of followsColumnEquality. A string literal counts as a TEXT column.
func precedesColumnEquality(stmt *usersql.Statement, last int) bool {
	column := last + 1
	for stmt.At(column).Is(comparisonParts...) {
		column++
	}
	operand := stmt.At(column)
	mayBeText := operand.Kind == usersql.Quoted || (operand.IsName() && !operand.Is("CASE"))
	if !isEqualityTest(stmt.Tokens[last+1:column]) || !mayBeText {
		return false
	}

	for stmt.At(column + 1).Is(".") {
		column += 2
	}
	return !isOperatorSign(stmt.At(column+1)) && !stmt.At(column+1).Is("(")
}

// comparisonParts are the tokens that comparison operators consist of.
var comparisonParts = []string{"=", "!", "<", ">", "IS", "NOT", "DISTINCT", "FROM", "IN"}

func isEqualityTest(operator []usersql.Token) bool {
	var text strings.Builder
	for _, t := range operator {
		text.WriteString(strings.ToUpper(t.Text))
	}
	return strings.HasPrefix(text.String(), "IS") || slices.Contains([]string{"=", "==", "!=", "<>", "IN", "NOTIN"}, text.String())
}

func isOperatorSign(t usersql.Token) bool { return t.Kind == usersql.Sign && !t.Is("(", ")", ",") }
