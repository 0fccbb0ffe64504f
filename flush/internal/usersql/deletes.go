package usersql

import "strings"

// parseDelete returns the filter of a DELETE, or nil.
func (s *Statement) parseDelete() *Filter {
	if !s.At(0).Is("DELETE") || !s.At(1).Is("FROM") {
		return nil
	}
	first := 2
	if s.At(first).Is("ONLY") {
		first++
	}
	where := first
	for where < len(s.Tokens) && !s.At(where).Is("WHERE") {
		where++
	}
	return s.parseFilter(first, where, where)
}

// addInsertedParams records the parameters that a statement inserts into the columns that it lists.
func (use *TableUse) addInsertedParams(s *Statement) {
	for _, a := range s.assignments() {
		value := s.At(a.start)
		if a.isInserted && a.Column != "" && value.Kind == Param && a.end == a.start+1 {
			use.insertedParams[qualify(a.Table, a.Column)] = value.Param
		}
	}
}

// InsertedParam returns the parameter that the statements insert into a column, if they name that column.
func (use *TableUse) InsertedParam(table TableName, column string) (param int, ok bool) {
	param, ok = use.insertedParams[qualify(table, column)]
	return param, ok
}

func qualify(table TableName, column string) string {
	return strings.ToLower(table.Name + "." + column)
}
