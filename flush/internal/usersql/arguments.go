package usersql

// An Argument is an item in the parentheses after a name, which may be that of a function.
type Argument struct {
	Schema, Function Token // Schema is the zero Token unless the name is qualified
	Name             Token // in named notation, the token before => or :=
	Index, Count     int   // its index, and the number of arguments
	IsExpression     bool  // its value has several tokens
}

// ArgumentsAround returns the arguments that contain token i, innermost first.
func (s *Statement) ArgumentsAround(i int) []Argument {
	var args []Argument
	for start, end, ok := s.Enclosing(i, i, "(", ")"); ok; start, end, ok = s.Enclosing(start, end, "(", ")") {
		if s.At(start - 1).IsName() {
			args = append(args, s.argumentAt(i, start, end))
		}
	}
	return args
}

// argumentAt returns the argument that contains token i, between the parentheses at start and end.
func (s *Statement) argumentAt(i, start, end int) Argument {
	arg := Argument{Function: s.At(start - 1), Count: 1}
	if s.At(start - 2).Is(".") {
		arg.Schema = s.At(start - 3)
	}

	first := start + 1
	nested := 0
	for j := start + 1; j < end; j++ {
		switch t := s.At(j); {
		case t.Is("(", "["):
			nested++
		case t.Is(")", "]"):
			nested--
		case t.Is(",") && nested == 0:
			arg.Count++
			if j < i {
				arg.Index++
				first = j + 1
			}
		}
	}

	if sign := s.At(first+1).Text + s.At(first+2).Text; sign == "=>" || sign == ":=" {
		arg.Name = s.At(first)
		first += 3
	}
	arg.IsExpression = !s.At(first+1).Is(",", ")")
	return arg
}
