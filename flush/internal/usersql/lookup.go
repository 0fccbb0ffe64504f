package usersql

import "slices"

// A Lookup builds queries for the rows that an UPDATE names. They repeat its own conditions, so that the database
// compares keys as it does for the UPDATE, whatever their types and collations.
type Lookup struct {
	Filter *Filter
	Key    []Equality // some of the filter's equalities
}

// Positions returns where the first statement has each parameter of the key, as indexes in Statement.Params.
func (l *Lookup) Positions() (positions []int) {
	for _, e := range l.Key {
		for n := range e.Params {
			positions = append(positions, e.firstParam+n)
		}
	}
	return positions
}

// IsPlain reports whether the key is one column that equals a parameter.
func (l *Lookup) IsPlain() bool {
	if len(l.Key) != 1 || len(l.Key[0].Params) != 1 {
		return false
	}
	isOther := func(t Token) bool { return t.Kind == Sign && !t.Is("=", ".") }
	return !slices.ContainsFunc(l.Key[0].tokens, isOther)
}

// SelectKeys returns a query for the stored keys that are among count values. The key must be plain.
//
//	SELECT id FROM posts WHERE id IN (:id, :id)
func (l *Lookup) SelectKeys(count int) *Statement {
	key := l.Key[0]
	column := []Token{key.Column}
	param := slices.IndexFunc(key.tokens, func(t Token) bool { return t.Kind == Param })

	query := &Statement{}
	query.append("SELECT", column)
	query.append("FROM", l.Filter.target)
	query.append("WHERE", column)
	separator := "IN ("
	for range count {
		query.append(separator, key.tokens[param:param+1])
		separator = ","
	}
	query.append(")", nil)
	return query
}

// SelectExists returns a query with a column for each of count keys. lockClause ends each subquery.
//
//	SELECT EXISTS (SELECT 1 FROM posts WHERE id = :id), EXISTS (SELECT 1 FROM posts WHERE id = :id)
func (l *Lookup) SelectExists(count int, lockClause string) *Statement {
	query := &Statement{}
	separator := "SELECT"
	for range count {
		query.append(separator, nil)
		query.append("EXISTS (SELECT 1 FROM", l.Filter.target)
		keyword := "WHERE"
		for _, e := range l.Key {
			query.append(keyword, e.tokens)
			keyword = "AND"
		}
		query.append(lockClause+")", nil)
		separator = ","
	}
	return query
}

// append adds some text, and then tokens of another statement.
func (s *Statement) append(text string, tokens []Token) {
	s.Tokens = append(s.Tokens, Token{Kind: Word, Text: text, before: " "})
	for i, t := range tokens {
		if i == 0 {
			t.before = " "
		}
		if t.Kind == Param {
			s.Params = append(s.Params, t.Param)
		}
		s.Tokens = append(s.Tokens, t)
	}
}
