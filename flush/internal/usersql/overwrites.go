package usersql

import "slices"

// findOverwrite reports whether the result of a statement depends on which of two entries runs it last. If so, params
// select the affected rows: entries that differ in those don't interfere. Without any, all entries may.
func (use *TableUse) findOverwrite(s *Statement) (params []int, overwrites bool) {
	filter := s.parseDelete()
	switch {
	case s.At(s.Verb).Is("DELETE"):
		overwrites = filter != nil && use.inserts(filter.Table)
	case s.At(s.Verb).Is("UPDATE"):
		filter = s.parseUpdate()
		overwrites = s.assignsValue()
	case s.At(s.Verb).Is("REPLACE") || s.At(2).Is("REPLACE") || s.assignsValue():
		// An upsert needn't name its key, but that usually begins with the first value.
		return s.Params[:min(1, len(s.Params))], true
	}

	if filter != nil {
		for _, e := range filter.Equalities {
			params = append(params, e.Params...)
		}
	}
	return params, overwrites
}

// assignsValue reports whether an assignment stores a value of the entry, other than in a sum, minimum or maximum.
func (s *Statement) assignsValue() bool {
	_, start, end := s.findSetClause()
	if start < 0 {
		return false
	}
	isValue := func(t Token) bool { return t.Kind == Param || t.Is("EXCLUDED", "VALUES", "NEW") }
	for i := start; i <= end; i++ {
		if i < end && (s.At(i).Depth > 0 || !s.At(i).Is(",")) {
			continue
		}
		assignment := Statement{Tokens: s.Tokens[start:i]}
		if slices.ContainsFunc(assignment.Tokens, isValue) && !assignment.accumulates() {
			return true
		}
		start = i + 1
	}
	return false
}

func (s *Statement) accumulates() bool { return s.Has("+", "-", "GREATEST", "LEAST", "MAX", "MIN") }
