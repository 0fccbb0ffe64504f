package usersql

import (
	"slices"
	"strings"
)

// An Assignment names a column that a statement sets in existing rows.
type Assignment struct {
	Table  TableName
	Column string
}

// FindNullAssignment returns a column that an UPDATE or upsert evidently sets to NULL if a parameter is NULL, as in
// "SET score = score + :n". It finds none if the parameter also appears elsewhere, such as in a WHERE clause.
func (s *Statement) FindNullAssignment(param int) (found Assignment, ok bool) {
	table, start, end := s.findSetClause()
	if start < 0 {
		return Assignment{}, false
	}

	var uses []int
	for i, t := range s.Tokens {
		if t.Kind != Param || t.Param != param {
			continue
		}
		column, isInserted := s.insertedColumn(i)
		switch {
		case isInserted:
			uses = append(uses, s.findInsertedValue(column, start)...)
		case i < start || i >= end:
			return Assignment{}, false
		default:
			uses = append(uses, i)
		}
	}

	for _, i := range uses {
		if i >= end {
			return Assignment{}, false
		}
	}
	for _, i := range uses {
		if column, isNull := s.passesNull(i, start, end); isNull {
			return Assignment{Table: table, Column: column}, true
		}
	}
	return Assignment{}, false
}

// findSetClause returns the table that the statement updates, and the token range of its assignments. start is -1 if
// there are none.
func (s *Statement) findSetClause() (table TableName, start, end int) {
	isUpdate := s.At(s.Verb).Is("UPDATE")
	start = -1
	for i := s.Verb; i < len(s.Tokens); i++ {
		switch t := s.Tokens[i]; {
		case t.Depth > 0:
		case t.Is("INTO"), isUpdate && i == s.Verb:
			table = s.QualifiedName(i + 1)
		case t.Is("SET") && (isUpdate || s.At(i-2).Is("DO")), t.Is("UPDATE") && s.At(i-1).Is("KEY"):
			start = i + 1
		case start >= 0 && t.Is("FROM", "WHERE", "ORDER", "LIMIT", "RETURNING"):
			return table, start, i
		}
	}
	return table, start, len(s.Tokens)
}

// insertedColumn reports whether token i is in an INSERT's VALUES list. If the token is a whole item of that list, it
// also returns the column, if the statement names it.
func (s *Statement) insertedColumn(i int) (column string, isInserted bool) {
	open := i
	for open > 0 && s.At(open-1).Depth > 0 {
		open--
	}
	if s.At(i).Depth == 0 || !s.At(open-2).Is("VALUES") {
		return "", false
	}

	position := 0
	for _, t := range s.Tokens[open:i] {
		if t.Depth == 1 && t.Is(",") {
			position++
		}
	}
	isWholeItem := s.At(i).Depth == 1 && s.At(i-1).Is("(", ",") && s.At(i+1).Is(")", ",")
	if inserts := s.Inserts(); isWholeItem && len(inserts) == 1 && position < len(inserts[0].Columns) {
		return inserts[0].Columns[position], true
	}
	return "", true
}

// findInsertedValue returns the indexes at which an upsert refers to the value that it tried to insert into a column,
// from token start on. The forms are excluded.n, VALUES(n), and new.n after "AS new".
func (s *Statement) findInsertedValue(column string, start int) (uses []int) {
	rowNames := []string{"EXCLUDED"}
	for i, t := range s.Tokens[:start] {
		if t.Is("AS") && t.Depth == 0 && s.At(i-1).Is(")") {
			rowNames = append(rowNames, strings.ToUpper(s.At(i+1).Text))
		}
	}

	for i := start; i < len(s.Tokens); i++ {
		t, next := s.At(i), s.At(i+1)
		isReference := t.Is(rowNames...) && next.Is(".") || t.Is("VALUES") && next.Is("(")
		if isReference && strings.EqualFold(s.At(i+2).Name(), column) {
			uses = append(uses, i)
		}
	}
	return uses
}

// passesNull returns the column of the assignment that contains token i, and whether it is NULL whenever that token is.
// A function call, a condition or a subquery may handle NULL. The assignments range from token start to end.
func (s *Statement) passesNull(i, start, end int) (column string, isNull bool) {
	isSeparator := func(t Token) bool { return t.Depth == 0 && t.Is(",") }
	first, last := i, i
	for first > start && !isSeparator(s.At(first-1)) {
		first--
	}
	for last+1 < end && !isSeparator(s.At(last+1)) {
		last++
	}
	assignment := s.Tokens[first : last+1]
	equals := slices.IndexFunc(assignment, func(t Token) bool { return t.Is("=") })
	hasCondition := slices.ContainsFunc(assignment, func(t Token) bool { return t.Is("CASE", "IS", "SELECT", "||", "[") })
	if equals < 1 || !assignment[equals-1].IsName() || hasCondition {
		return "", false
	}

	for open := s.findUnmatched(i, -1, "(", ")"); open >= 0; open = s.findUnmatched(open, -1, "(", ")") {
		if before := s.At(open - 1); before.Kind != Sign && !before.Is("CAST") {
			return "", false
		}
	}
	return assignment[equals-1].Name(), true
}
