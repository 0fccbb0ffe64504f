package usersql

import (
	"slices"
	"strings"
)

// strictFunctions return NULL for a NULL argument on every database that accepts them in an assignment.
var strictFunctions = []string{
	"ABS", "CAST", "CEIL", "CEILING", "FLOOR", "MOD", "ROUND", "MAX", "MIN",
	"LEFT", "LOWER", "SUBSTR", "SUBSTRING", "TRIM", "UPPER",
	"DATE", "DATE_TRUNC", "FROM_UNIXTIME", "TO_TIMESTAMP",
}

// FindClearedColumns returns the assignments that evidently replace a stored value with NULL if a parameter is NULL, as
// "SET score = score + :n" does. It finds none if the parameter also appears elsewhere, such as in a WHERE clause.
// alsoStrict lists the functions and operators that pass NULL on in only some databases; see Syntax.Strict.
func (s *Statement) FindClearedColumns(param int, alsoStrict []string) []Assignment {
	assignments := s.assignments()
	strict := slices.Concat(strictFunctions, alsoStrict)
	uses := s.usesOf(param)

	// An upsert's INSERT precedes its updates, so uses has the references to inserted values in time.
	var cleared []Assignment
	for _, a := range assignments {
		isNull := slices.ContainsFunc(uses, func(i int) bool { return a.contains(i) && s.passesNull(i, a.span, strict) })
		switch {
		case !isNull:
		case a.isInserted && !s.replacesRows():
			uses = append(uses, s.findInsertedValue(a)...)
		default:
			cleared = append(cleared, a)
		}
	}

	for _, i := range uses {
		if !slices.ContainsFunc(assignments, func(a Assignment) bool { return a.contains(i) }) {
			return nil
		}
	}
	return cleared
}

// Accumulates reports whether a parameter is combined with a column's stored value, as in "SET score = score + :n", in
// a way that clears the column on any database if the parameter is NULL.
func (s *Statement) Accumulates(param int) bool {
	return slices.ContainsFunc(s.FindClearedColumns(param, nil), s.readsStoredValue)
}

// readsStoredValue reports whether an assignment's expression reads the column that it replaces.
func (s *Statement) readsStoredValue(a Assignment) bool {
	inserted := s.findInsertedValue(Assignment{Column: a.Column})
	for i := a.start; i < a.end; i++ {
		namesColumn := s.At(i).IsName() && strings.EqualFold(s.At(i).Name(), a.Column) && !s.At(i+1).Is("(")
		if namesColumn && !s.At(i-1).Is("::", "AS") && !slices.Contains(inserted, i-2) {
			return true
		}
	}
	return false
}

// findInsertedValue returns the indexes at which an upsert refers to the value that it tried to insert. The forms are
// excluded.n, VALUES(n), and new.n after "AS new".
func (s *Statement) findInsertedValue(inserted Assignment) (uses []int) {
	rowNames := []string{"EXCLUDED"}
	for i := inserted.end; i < len(s.Tokens); i++ {
		t, next := s.At(i), s.At(i+1)
		if t.Is("AS") && t.Depth == 0 && s.At(i+2).Is("ON") {
			rowNames = append(rowNames, strings.ToUpper(next.Text))
		}
		isReference := t.Is(rowNames...) && next.Is(".") || t.Is("VALUES", "VALUE") && next.Is("(")
		if isReference && strings.EqualFold(s.At(i+2).Name(), inserted.Column) {
			uses = append(uses, i)
		}
	}
	return uses
}

// passesNull reports whether an expression is NULL whenever its token i is. A condition, a subquery, an array, a row or
// a function that isn't strict may handle NULL.
func (s *Statement) passesNull(i int, expression span, strict []string) bool {
	mayHandleNull := func(t Token) bool {
		return t.Is("CASE", "IS", "ISNULL", "NOTNULL", "AND", "OR", "IN", "<", "SELECT", "[", "||") && !t.Is(strict...)
	}
	if slices.ContainsFunc(s.Tokens[expression.start:expression.end], mayHandleNull) {
		return false
	}

	for open := s.findUnmatched(i, -1, "(", ")"); open >= expression.start; open = s.findUnmatched(open, -1, "(", ")") {
		function := s.functionAt(open)
		onlyGroups := function.Text == "" && len(s.listItems(open)) == 1
		if !onlyGroups && !function.Is(strict...) {
			return false
		}
	}
	return true
}
