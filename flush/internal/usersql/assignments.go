package usersql

import "slices"

// An Assignment is an expression that a statement writes to a column.
type Assignment struct {
	Table    TableName
	Column   string // "" in an INSERT without a column list
	Position int    // its index among the values of an INSERT

	isInserted bool
	span
}

// A span is a range of tokens, which excludes end.
type span struct{ start, end int }

func (r span) contains(i int) bool { return r.start <= i && i < r.end }

// assignments returns the items of the statement's SET clauses, and the first row of each INSERT.
func (s *Statement) assignments() []Assignment {
	var all []Assignment
	var table TableName
	for i, t := range s.Tokens {
		switch {
		case t.Is("INTO"):
			table, _ = s.tableAfter(i)
			afterTable := i + 2
			for s.At(afterTable).Is(".", "AS") {
				afterTable += 2
			}
			all = append(all, s.parseInsertedRow(table, afterTable)...)
		case t.Is("INSERT") && s.At(i-1).Is("THEN"):
			all = append(all, s.parseInsertedRow(table, i+1)...)
		case t.Is("UPDATE") && s.precedesTable(i):
			table, _ = s.tableAfter(i)
		case t.Is("SET") && !s.At(i-1).Is("CHARACTER"):
			isInserted := s.clauseBefore(i) != "UPDATE" // MySQL's INSERT INTO t SET
			all = append(all, s.parseSetList(table, i+1, isInserted)...)
		case t.Is("UPDATE") && s.At(i-1).Is("KEY") && s.At(i-2).Is("DUPLICATE"):
			all = append(all, s.parseSetList(table, i+1, false)...)
		}
	}
	return all
}

// parseInsertedRow parses "(a, b) VALUES (1, 2)" or "(a, b) SELECT 1, 2" at token i. The column list is optional.
func (s *Statement) parseInsertedRow(table TableName, i int) []Assignment {
	var columns []string
	if s.At(i).Is("(") {
		columns = s.listItems(i)
		i = s.findUnmatched(i, +1, ")", "(") + 1
	}

	var values []span
	switch {
	case s.At(i).Is("VALUES", "VALUE"):
		values = s.splitList(i + 2)
	case s.At(i).Is("SELECT"):
		values = s.splitList(i + 1)
	}

	var row []Assignment
	for position, value := range values {
		inserted := Assignment{Table: table, Position: position, isInserted: true, span: value}
		if position < len(columns) {
			inserted.Column = columns[position]
		}
		row = append(row, inserted)
	}
	return row
}

// parseSetList parses "a = 1, t.b = 2, (c, d) = (3, 4)" at token start.
func (s *Statement) parseSetList(table TableName, start int, isInserted bool) []Assignment {
	var all []Assignment
	add := func(column string, value span) {
		all = append(all, Assignment{Table: table, Column: column, isInserted: isInserted, span: value})
	}

	for _, item := range s.splitList(start) {
		equals := item.start + slices.IndexFunc(s.Tokens[item.start:item.end], func(t Token) bool { return t.Is("=") })
		switch {
		case equals <= item.start:
		case s.At(equals - 1).IsName():
			add(s.At(equals-1).Name(), span{start: equals + 1, end: item.end})
		case s.At(item.start).Is("(") && s.At(equals+1).Is("(") && !s.At(equals+2).Is("SELECT"):
			columns, values := s.listItems(item.start), s.splitList(equals+2)
			for n := range min(len(columns), len(values)) {
				add(columns[n], values[n])
			}
		}
	}
	return all
}

// splitList returns the comma-separated items from token start to the next clause or closing parenthesis.
func (s *Statement) splitList(start int) []span {
	var items []span
	depth := s.At(start).Depth
	end := start
	for ; end < len(s.Tokens) && s.At(end).Depth >= depth; end++ {
		t := s.At(end)
		if t.Depth > depth {
			continue
		}
		beginsMergeAction := t.Is("WHEN") && s.findUnmatched(end, -1, "CASE", "END") < 0
		if beginsMergeAction || t.Is("FROM", "WHERE", "ON", "ORDER", "LIMIT", "RETURNING") {
			break
		}
		if t.Is(",") && s.findUnmatched(end, -1, "[", "]") < 0 {
			items = append(items, span{start: start, end: end})
			start = end + 1
		}
	}
	if start < end {
		items = append(items, span{start: start, end: end})
	}
	return items
}

// usesOf returns the indexes of the tokens that stand for a parameter.
func (s *Statement) usesOf(param int) []int {
	return slices.DeleteFunc(s.ParamTokens(), func(i int) bool { return s.Tokens[i].Param != param })
}

// functionAt returns the function whose arguments open at token i, or the zero Token if the parenthesis only groups.
func (s *Statement) functionAt(i int) Token {
	if before := s.At(i - 1); before.IsName() && before.endsOperand() {
		return before
	}
	return Token{}
}
