package usersql

import (
	"slices"
	"strings"
)

// A TableUse says how some statements appear to use their tables. It doesn't cover functions, triggers or views.
type TableUse struct {
	Inserted    []TableName
	Needed      []TableName // the other tables that they update, delete from or read
	Deleted     []TableName // those of Needed that they delete from
	Accumulates bool        // an upsert combines a value with the stored one, as for a counter

	// Update is the filter of the first statement, if that is an UPDATE of a table into which no statement inserts.
	Update *Filter

	Deletes []*Filter // those of the DELETE statements for the tables in Deleted

	insertedParams map[string]int // by table and column
}

// FindTableUse analyzes the statements of one mapping.
func FindTableUse(statements []*Statement) TableUse {
	use := TableUse{insertedParams: make(map[string]int)}
	for _, s := range statements {
		use.add(s)
		use.addInsertedParams(s)
		if filter := s.parseDelete(); filter != nil {
			use.Deletes = append(use.Deletes, filter)
		}
	}

	use.Needed = slices.DeleteFunc(use.Needed, use.inserts)
	use.Deleted = slices.DeleteFunc(use.Deleted, use.inserts)
	use.Deletes = slices.DeleteFunc(use.Deletes, func(f *Filter) bool { return use.inserts(f.Table) })
	if len(statements) > 0 {
		if update := statements[0].parseUpdate(); update != nil && !use.inserts(update.Table) {
			use.Update = update
		}
	}
	return use
}

// InsertsAny reports whether the statements may insert into one of the tables.
func (use *TableUse) InsertsAny(tables []TableName) bool {
	return slices.ContainsFunc(tables, use.inserts)
}

func (use *TableUse) inserts(table TableName) bool {
	return slices.ContainsFunc(use.Inserted, func(other TableName) bool {
		mayShareSchema := table.Schema == "" || other.Schema == "" || strings.EqualFold(table.Schema, other.Schema)
		return mayShareSchema && strings.EqualFold(table.Name, other.Name)
	})
}

func (use *TableUse) add(s *Statement) {
	isMergeWithoutInsert := s.At(s.Verb).Is("MERGE") && !s.Has("INSERT")
	for i, t := range s.Tokens {
		isInsert := t.Is("INTO") && !isMergeWithoutInsert
		if !isInsert && !s.precedesTable(i) {
			continue
		}
		table, ok := s.tableAfter(i)
		switch {
		case !ok:
		case isInsert:
			use.Inserted = append(use.Inserted, table)
		default:
			use.Needed = append(use.Needed, table)
			if s.At(i - 1).Is("DELETE") {
				use.Deleted = append(use.Deleted, table)
			}
		}
	}

	if start, end := s.findSetClause(); start >= 0 && s.At(s.Verb).Is("INSERT") {
		assignments := Statement{Tokens: s.Tokens[start:end]}
		use.Accumulates = use.Accumulates || assignments.Has("+", "-", "GREATEST", "LEAST", "MAX", "MIN")
	}
}

// precedesTable reports whether token i introduces a table whose existing rows the statement uses.
func (s *Statement) precedesTable(i int) bool {
	switch t := s.At(i); {
	case t.Is("UPDATE"):
		return i == s.Verb || s.At(i-1).Is("(")
	case t.Is("FROM"):
		// Unlike in "IS DISTINCT FROM x" and "EXTRACT(day FROM x)", a verb comes first.
		return !s.At(i-1).Is("DISTINCT") && s.clauseBefore(i) != ""
	case t.Is(","):
		return slices.Contains([]string{"FROM", "USING", "UPDATE"}, s.clauseBefore(i))
	default:
		return t.Is("JOIN", "USING", "INTO")
	}
}

// clauseBefore returns the keyword that begins the last clause before token i within the same parentheses, or "".
func (s *Statement) clauseBefore(i int) string {
	depth := s.At(i).Depth
	for j := i - 1; j >= 0 && s.At(j).Depth >= depth; j-- {
		t := s.At(j)
		switch {
		case t.Depth > depth:
		case t.Is("UPDATE") && s.At(j-1).Is("KEY"): // ON DUPLICATE KEY UPDATE lists assignments
			return "SET"
		case t.Is("SELECT", "UPDATE", "DELETE", "SET", "FROM", "USING", "WHERE", "BY", "RETURNING"):
			return strings.ToUpper(t.Text)
		}
	}
	return ""
}

// tableAfter returns the table that follows token i, unless that is a subquery or a common table expression.
func (s *Statement) tableAfter(i int) (TableName, bool) {
	i++
	for s.At(i).Is("ONLY", "LOW_PRIORITY", "OR", "IGNORE", "REPLACE") {
		i++
	}
	if !s.At(i).IsName() {
		return TableName{}, false
	}
	table := s.QualifiedName(i)
	for j, t := range s.Tokens[:i] {
		isDefinition := s.At(j-1).Is("WITH", "RECURSIVE", ",") && s.At(j+1).Is("AS") && s.At(j+2).Is("(")
		if isDefinition && table.Schema == "" && strings.EqualFold(t.Name(), table.Name) {
			_, end, _ := s.Enclosing(j+3, j+3, "(", ")")
			return table, i < end // within its definition, the name still refers to the table
		}
	}
	return table, true
}
