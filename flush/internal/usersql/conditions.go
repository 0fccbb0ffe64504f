package usersql

import (
	"slices"
	"strings"
)

// A Filter is the table of a single-table UPDATE or DELETE, with the equalities that every affected row must meet.
type Filter struct {
	Table      TableName
	Equalities []Equality

	name   []Token // the parts of the table's name
	target []Token // the name and any alias
}

// An Equality is a condition such as "id = :id" or "email = lower(:email)".
type Equality struct {
	Column Token
	Params []int // as in Statement.Params

	tokens     []Token
	firstParam int // the position of Params in Statement.Params
}

// SpellTable returns the table's name, with each part as format spells it.
func (f *Filter) SpellTable(format func(Token) string) string {
	parts := make([]string, len(f.name))
	for i, t := range f.name {
		parts[i] = format(t)
	}
	return strings.Join(parts, ".")
}

// parseFilter parses the table that begins at token first and ends before token end, and the WHERE clause at token
// where. It returns nil if there are several tables, or no equality has a parameter.
func (s *Statement) parseFilter(first, end, where int) *Filter {
	f := &Filter{Table: s.QualifiedName(first), name: []Token{s.At(first)}}
	alias := first + 1
	if s.At(alias).Is(".") {
		f.name = append(f.name, s.At(alias+1))
		alias += 2
	}
	if s.At(alias).Is("AS") {
		alias++
	}
	if !s.At(first).IsName() || end > alias+1 || !s.At(where).Is("WHERE") {
		return nil
	}
	f.target = s.Tokens[first:end]

	last := where + 1
	for last < len(s.Tokens) && (s.At(last).Depth > 0 || !s.At(last).Is("RETURNING", "ORDER", "LIMIT")) {
		last++
	}
	f.Equalities = s.findEqualities(where+1, last)
	if !slices.ContainsFunc(f.Equalities, func(e Equality) bool { return len(e.Params) > 0 }) {
		return nil
	}
	return f
}

// findEqualities returns the equalities that the condition in Tokens[start:end] requires.
func (s *Statement) findEqualities(start, end int) []Equality {
	depth := s.At(start).Depth
	var ands []int
	inBetween := false
	for i := start; i < end; i++ {
		switch t := s.At(i); {
		case t.Depth > depth:
		case t.Is("OR", "XOR", "||", "CASE"): // || can mean OR on MySQL, and CASE can enclose an AND
			return nil
		case t.Is("BETWEEN"):
			inBetween = true
		case t.Is("AND") && inBetween:
			inBetween = false
		case t.Is("AND"):
			ands = append(ands, i)
		}
	}

	var equalities []Equality
	for _, next := range append(ands, end) {
		isEnclosed := s.At(start).Is("(") && s.findUnmatched(start, +1, ")", "(") == next-1
		if isEnclosed && !s.At(start+1).Is("SELECT", "WITH") {
			equalities = append(equalities, s.findEqualities(start+1, next-1)...)
		} else if e, ok := s.parseEquality(start, next); ok {
			equalities = append(equalities, e)
		}
		start = next + 1
	}
	return equalities
}

// parseEquality accepts "id = x", "t.id = x" and ":id = id" in Tokens[start:end], where x has no subquery.
func (s *Statement) parseEquality(start, end int) (e Equality, ok bool) {
	isReversed := s.At(start).Kind == Param && s.At(start+1).Is("=")
	column := start
	if isReversed {
		column += 2
	}
	for s.At(column + 1).Is(".") {
		column += 2
	}
	isEquality := s.At(column+1).Is("=") && !s.At(column+2).Is("ANY", "SOME", "ALL")
	if isReversed {
		isEquality = column == end-1
	}
	condition := Statement{Tokens: s.Tokens[start:end]}
	if !isEquality || !s.At(column).IsName() || condition.Has("SELECT") {
		return Equality{}, false
	}

	e = Equality{Column: s.At(column), tokens: condition.Tokens, firstParam: countParams(s.Tokens[:start])}
	e.Params = s.Params[e.firstParam:][:countParams(e.tokens)]
	return e, true
}

func countParams(tokens []Token) (count int) {
	for _, t := range tokens {
		if t.Kind == Param {
			count++
		}
	}
	return count
}

// parseUpdate returns the filter of an UPDATE, or nil. It omits the columns that the statement assigns, because
// such an update changes which rows the next entry finds.
func (s *Statement) parseUpdate() *Filter {
	start, end := s.findSetClause()
	if !s.At(0).Is("UPDATE") || start < 0 {
		return nil
	}
	first := 1
	for s.At(first).Is("ONLY", "LOW_PRIORITY", "OR", "IGNORE", "REPLACE") {
		first++
	}
	f := s.parseFilter(first, start-1, end)
	if f == nil {
		return nil
	}

	inTarget := true // before the = of an assignment, which may be "(a, b) = ..."
	for _, t := range s.Tokens[start:end] {
		switch {
		case t.Depth == 0 && t.Is("=", ","):
			inTarget = t.Is(",")
		case inTarget:
			f.Equalities = slices.DeleteFunc(f.Equalities, func(e Equality) bool {
				return strings.EqualFold(e.Column.Name(), t.Name())
			})
		}
	}
	if len(f.Equalities) == 0 {
		return nil
	}
	return f
}
