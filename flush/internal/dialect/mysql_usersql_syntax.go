package dialect

import (
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/usersql"
)

// repeatValues turns a single-row INSERT into one with n rows. It returns nil if a parameter is outside that row,
// or if the statement could depend on the results of earlier ones.
func repeatValues(s *usersql.Statement, n int) *usersql.Statement {
	open := 1 + slices.IndexFunc(s.Tokens, func(t usersql.Token) bool { return t.Depth == 0 && t.Is("VALUES") })
	if !s.At(0).Is("INSERT") || !s.At(open).Is("(") {
		return nil
	}
	if s.Has("SELECT", "TABLE", "SET", "VALUE", "@", "LAST_INSERT_ID", "ROW_COUNT") {
		return nil
	}
	insideParens := slices.IndexFunc(s.Tokens[open+1:], func(t usersql.Token) bool { return t.Depth == 0 })
	closing := open + 1 + insideParens
	end := closing + 1
	if s.At(end).Is(",") || slices.ContainsFunc(s.Tokens[end:], func(t usersql.Token) bool { return t.Kind == usersql.Param }) {
		return nil
	}
	next := append([]usersql.Token{{Kind: usersql.Sign, Text: ","}}, s.Tokens[open:end]...)
	return &usersql.Statement{
		Tokens: slices.Concat(s.Tokens[:end], slices.Repeat(next, n-1), s.Tokens[end:]),
		Params: slices.Repeat(s.Params, n),
	}
}

// fillsAllColumns reports whether the statement inserts rows without naming their columns.
func fillsAllColumns(s *usersql.Statement) bool {
	source := slices.IndexFunc(s.Tokens, func(t usersql.Token) bool {
		return t.Is("SELECT") || (t.Depth == 0 && t.Is("VALUES", "VALUE", "SET"))
	})
	return s.At(s.Verb).Is("INSERT", "REPLACE") && !s.At(source).Is("SET") && !s.At(source-1).Is(")")
}

// findTables returns the tables that a statement may write to, and all that it names. Both lists can have
// further names, such as aliases.
//
// For UPDATE a JOIN b ON ... SET x = (SELECT y FROM c), written has a and b, and named also has c.
func findTables(s *usersql.Statement) (written, named []usersql.TableName) {
	modifiers := []string{"LOW_PRIORITY", "HIGH_PRIORITY", "DELAYED", "QUICK", "IGNORE", "INTO", "FROM"}
	verb := s.At(s.Verb)
	inTargets := false // the token is in the part of the statement that lists the tables to write
	subqueryDepth := 0 // the depth of the outermost enclosing subquery, or 0 outside subqueries
	for i, t := range s.Tokens {
		switch {
		case i == s.Verb:
			inTargets = !verb.Is("SELECT")
			continue
		case t.Depth == 0 && t.Is("SET", "WHERE", "ORDER", "RETURNING"):
			inTargets = false
		case t.Is("SELECT") && subqueryDepth == 0:
			subqueryDepth = t.Depth
		case t.Depth < subqueryDepth:
			subqueryDepth = 0
		}
		if (t.Kind != usersql.Word && t.Kind != usersql.Quoted) || t.Is(modifiers...) {
			continue
		}
		previous := s.At(i - 1)
		isJoined := previous.Is("FROM", "JOIN", "STRAIGHT_JOIN", "USING")
		startsTable := isJoined || i == s.Verb+1 || previous.Is(modifiers...) || previous.Is(",", "(")
		if inTargets && subqueryDepth == 0 && startsTable {
			written = append(written, s.QualifiedName(i))
			inTargets = verb.Is("UPDATE", "DELETE")
		} else if isJoined {
			named = append(named, s.QualifiedName(i))
		}
	}
	return written, append(named, written...)
}
