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
