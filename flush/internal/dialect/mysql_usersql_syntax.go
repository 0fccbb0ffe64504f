package dialect

import (
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/usersql"
)

// This file recognizes a few shapes of user SQL from its tokens, without a full parser:
//
//   - Token.Depth is the number of parentheses around a token. In (a), a has depth 1, and both parentheses have 0.
//   - Statement.Verb is the index of the main keyword, such as INSERT. It is 0 unless a WITH clause comes first.
//   - Statement.At returns an empty token for an index that is out of range, such as the -1 of a failed search.

// A valuesRow locates the (:a, :b) in INSERT INTO t VALUES (:a, :b).
type valuesRow struct {
	insert     *usersql.Statement
	start, end int // the row is insert.Tokens[start:end], including its parentheses
}

// findValuesRow returns the row of a single-row INSERT, provided that repeating the row has the same effect as
// repeating the statement.
func findValuesRow(stmt *usersql.Statement) (row valuesRow, ok bool) {
	keyword := slices.IndexFunc(stmt.Tokens, func(t usersql.Token) bool { return t.Depth == 0 && t.Is("VALUES") })
	if keyword < 0 {
		return valuesRow{}, false
	}
	start := keyword + 1
	if !stmt.At(0).Is("INSERT") || !stmt.At(start).Is("(") {
		return valuesRow{}, false
	}
	// Rule out the other forms of INSERT, and anything that could depend on the results of earlier statements.
	if stmt.Has("SELECT", "TABLE", "SET", "VALUE", "@", "LAST_INSERT_ID", "ROW_COUNT") {
		return valuesRow{}, false
	}

	end := closingParenIndex(stmt, start) + 1
	if hasSecondRow := stmt.At(end).Is(","); hasSecondRow {
		return valuesRow{}, false
	}
	// A parameter after the row, as in ON DUPLICATE KEY UPDATE n = :n, couldn't have a value for each row.
	for _, token := range stmt.Tokens[end:] {
		if token.Kind == usersql.Param {
			return valuesRow{}, false
		}
	}
	return valuesRow{insert: stmt, start: start, end: end}, true
}

// closingParenIndex finds the token that closes the top-level parenthesis at index open.
func closingParenIndex(stmt *usersql.Statement, open int) int {
	inside := open + 1
	return inside + slices.IndexFunc(stmt.Tokens[inside:], func(t usersql.Token) bool { return t.Depth == 0 })
}

// repeat returns the INSERT with n copies of its row.
func (r valuesRow) repeat(n int) *usersql.Statement {
	tokens := r.insert.Tokens
	comma := usersql.Token{Kind: usersql.Sign, Text: ","}
	commaAndRow := append([]usersql.Token{comma}, tokens[r.start:r.end]...)
	extraRows := slices.Repeat(commaAndRow, n-1)
	return &usersql.Statement{
		Tokens: slices.Concat(tokens[:r.end], extraRows, tokens[r.end:]),
		Params: slices.Repeat(r.insert.Params, n),
	}
}

// fillsAllColumns reports whether the statement inserts rows without naming their columns.
func fillsAllColumns(stmt *usersql.Statement) bool {
	if !stmt.At(stmt.Verb).Is("INSERT", "REPLACE") {
		return false
	}

	dataStart := slices.IndexFunc(stmt.Tokens, startsInsertedData)
	hasAssignments := stmt.At(dataStart).Is("SET")  // INSERT INTO t SET a = 1
	hasColumnList := stmt.At(dataStart - 1).Is(")") // INSERT INTO t (a) VALUES (1)
	return !hasAssignments && !hasColumnList
}

// startsInsertedData reports whether token is the keyword that follows an INSERT's table and optional column list.
// A SELECT counts at any depth, because it may be in parentheses.
func startsInsertedData(token usersql.Token) bool {
	return token.Is("SELECT") || (token.Depth == 0 && token.Is("VALUES", "VALUE", "SET"))
}

// findTables returns the tables that a statement may write to (its targets), and all the tables that it names. Either
// list can include names that aren't tables, such as aliases.
//
//	statement                                            written  named
//	INSERT INTO a SELECT y FROM b                        a        b, a
//	UPDATE a JOIN b ON ... SET x = (SELECT y FROM c)     a, b     c, a, b
func findTables(stmt *usersql.Statement) (written, named []usersql.TableName) {
	verb := stmt.At(stmt.Verb)
	var cursor clauseCursor
	for i, token := range stmt.Tokens {
		if i == stmt.Verb {
			// Every verb except SELECT is followed by the tables that it writes.
			cursor.inTargets = !verb.Is("SELECT")
			continue
		}
		cursor.advance(token)
		if !mayBeTableName(token) {
			continue
		}

		switch {
		case cursor.inTargets && !cursor.inSubquery() && mayStartTarget(stmt, i):
			written = append(written, stmt.QualifiedName(i))
			// Only UPDATE and DELETE can write to more than one table.
			cursor.inTargets = verb.Is("UPDATE", "DELETE")
		case followsFromOrJoin(stmt, i):
			named = append(named, stmt.QualifiedName(i))
		}
	}
	return written, append(named, written...)
}

// A clauseCursor tracks which part of a statement findTables has reached.
type clauseCursor struct {
	inTargets     bool // in the list of the tables to write, such as between UPDATE and SET
	subqueryDepth int  // the Depth of the outermost enclosing subquery, or 0 outside subqueries
}

func (c *clauseCursor) inSubquery() bool { return c.subqueryDepth != 0 }

func (c *clauseCursor) advance(token usersql.Token) {
	switch {
	case token.Depth == 0 && token.Is("SET", "WHERE", "ORDER", "RETURNING"):
		c.inTargets = false
	case token.Is("SELECT") && !c.inSubquery():
		c.subqueryDepth = token.Depth
	case token.Depth < c.subqueryDepth:
		// The subquery has ended.
		c.subqueryDepth = 0
	}
}

// verbModifiers can stand between a verb and its table, as in INSERT IGNORE INTO t.
var verbModifiers = []string{"LOW_PRIORITY", "HIGH_PRIORITY", "DELAYED", "QUICK", "IGNORE", "INTO", "FROM"}

func mayBeTableName(token usersql.Token) bool {
	isName := token.Kind == usersql.Word || token.Kind == usersql.Quoted
	return isName && !token.Is(verbModifiers...)
}

// mayStartTarget reports whether token i is where a table name can start, like a, b and c in UPDATE a, b JOIN c.
func mayStartTarget(stmt *usersql.Statement, i int) bool {
	previous := stmt.At(i - 1)
	followsVerb := i == stmt.Verb+1 || previous.Is(verbModifiers...)
	return followsVerb || followsFromOrJoin(stmt, i) || previous.Is(",", "(")
}

func followsFromOrJoin(stmt *usersql.Statement, i int) bool {
	return stmt.At(i-1).Is("FROM", "JOIN", "STRAIGHT_JOIN", "USING")
}
