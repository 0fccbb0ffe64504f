package usersql

// AssignsColumns reports whether the statement can set columns of an existing row, as an UPDATE, an upsert, a MERGE or
// a REPLACE does.
func (s *Statement) AssignsColumns() bool {
	if s.replacesRows() {
		return true
	}

	for i, t := range s.Tokens {
		onlyLocks := s.At(i-1).Is("FOR") || s.At(i-3).Is("FOR") // FOR UPDATE, or FOR NO KEY UPDATE
		if t.Is("UPDATE") && !onlyLocks {
			return true
		}
	}
	return false
}

// replacesRows reports whether the statement is a REPLACE or an INSERT OR REPLACE.
func (s *Statement) replacesRows() bool {
	isInsertOrReplace := s.At(s.Verb+1).Is("OR") && s.At(s.Verb+2).Is("REPLACE")
	return s.At(s.Verb).Is("REPLACE") || isInsertOrReplace
}
