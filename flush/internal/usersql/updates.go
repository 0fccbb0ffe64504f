package usersql

import "strings"

// UpdatedTables returns the table of each UPDATE, also in a WITH clause or a MERGE, as the statement spells it.
func (s *Statement) UpdatedTables() (names []string) {
	for i, t := range s.Tokens {
		beginsUpdate := t.Is("UPDATE") && (i == s.Verb || s.At(i-1).Is("("))
		if t.Is("INTO") && s.At(i-1).Is("MERGE") {
			beginsUpdate = s.Has("UPDATE")
		}
		next := i + 1
		if s.At(next).Is("ONLY") {
			next++
		}
		if !beginsUpdate || !s.At(next).IsName() {
			continue
		}

		var name strings.Builder
		name.WriteString(s.At(next).Text)
		for ; s.At(next + 1).Is("."); next += 2 {
			name.WriteString("." + s.At(next+2).Text)
		}
		names = append(names, name.String())
	}
	return names
}

// findSetClause returns the token range of the statement's assignments. start is -1 if there are none.
func (s *Statement) findSetClause() (start, end int) {
	isUpdate := s.At(s.Verb).Is("UPDATE")
	start = -1
	for i := s.Verb; i < len(s.Tokens); i++ {
		switch t := s.Tokens[i]; {
		case t.Depth > 0:
		case t.Is("SET") && (isUpdate || s.At(i-2).Is("DO")), t.Is("UPDATE") && s.At(i-1).Is("KEY"):
			start = i + 1
		case start >= 0 && t.Is("FROM", "WHERE", "ORDER", "LIMIT", "RETURNING"):
			return start, i
		}
	}
	return start, len(s.Tokens)
}
