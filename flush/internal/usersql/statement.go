package usersql

import (
	"slices"
	"strings"
)

// A Statement is one statement from a mapping's sql setting.
type Statement struct {
	Tokens []Token
	Verb   int   // index of the main keyword, such as INSERT; 0 unless the statement starts with WITH
	Params []int // for each parameter, in order of appearance, its index in the names passed to Parse
}

// A TableName is an unquoted table name. Schema is empty if the statement doesn't specify one.
type TableName struct{ Schema, Name string }

// At returns token i, or the zero Token if i is out of range.
func (s *Statement) At(i int) Token {
	if i < 0 || i >= len(s.Tokens) {
		return Token{}
	}
	return s.Tokens[i]
}

// Has reports whether the statement has one of these keywords or signs.
func (s *Statement) Has(words ...string) bool {
	return slices.ContainsFunc(s.Tokens, func(t Token) bool { return t.Is(words...) })
}

// Rewrite returns the statement's text with each parameter replaced by the result of format, for example to turn "id =
// :id" into "id = $1". format receives the parameter's token and its index in s.Tokens.
func (s *Statement) Rewrite(format func(i int, param Token) string) string {
	var b strings.Builder
	for i, t := range s.Tokens {
		if t.Kind == Param {
			t.Text = format(i, t)
		}
		b.WriteString(t.before)
		b.WriteString(t.Text)
	}
	return b.String()
}

// EnclosingFunction returns the token before the innermost parentheses around token i. For :n in "coalesce(:n, 0)",
// that is coalesce. It returns the zero Token if there are no such parentheses.
func (s *Statement) EnclosingFunction(i int) Token {
	// Move back to the opening parenthesis, whose depth is one less than that of its contents.
	depth := s.At(i).Depth
	for i >= 0 && s.At(i).Depth >= depth {
		i--
	}
	return s.At(i - 1)
}

// QualifiedName parses the "table" or "schema.table" that begins at token i.
func (s *Statement) QualifiedName(i int) TableName {
	if s.At(i + 1).Is(".") {
		return TableName{Schema: s.At(i).Name(), Name: s.At(i + 2).Name()}
	}
	return TableName{Name: s.At(i).Name()}
}
