package usersql

import "slices"

// selectingFunctions return one of their arguments.
var selectingFunctions = []string{"COALESCE", "IFNULL", "GREATEST", "LEAST"}

// FindCopies returns the assignments that write a timestamp parameter without converting it, as in "at = :at" or
// "at = greatest(at, :at)".
func (s *Statement) FindCopies(param int) []Assignment {
	uses := s.usesOf(param)
	return slices.DeleteFunc(s.assignments(), func(a Assignment) bool {
		return !slices.ContainsFunc(uses, func(i int) bool { return a.contains(i) && s.isCopied(i, a.span) })
	})
}

// isCopied reports whether an expression can have the unchanged value of its token i.
func (s *Statement) isCopied(i int, expression span) bool {
	operand := span{start: i, end: i + 1}
	for operand != expression {
		open, closing, _ := s.Enclosing(operand.start, operand.end-1, "(", ")")
		isArgument := s.At(operand.start-1).Is("(", ",") && s.At(operand.end).Is(")", ",")
		switch {
		case s.At(operand.end).Is("::") && s.At(operand.end+1).Is("TIMESTAMPTZ"):
			operand.end += 2
		case isArgument && open > expression.start && s.At(open-1).Is(selectingFunctions...):
			operand = span{start: open - 1, end: closing + 1}
		default:
			return false
		}
	}
	return true
}

// DependsOnZone reports whether PostgreSQL evidently truncates or formats the timestamp parameter at token i in the
// session's time zone. isInstant says whether the parameter is sent as a timestamptz. Otherwise, its use decides.
func (s *Statement) DependsOnZone(i int, isInstant bool) bool {
	operand := span{start: i, end: i + 1}
	for {
		next := s.At(operand.end)
		isDuration := s.At(operand.start-1).Is("-") || next.Is("-") && !s.beginsInterval(operand.end+1)
		switch {
		case next.Is("AT"), isDuration:
			return false
		case next.Is("::", "AS") && s.At(operand.end+1).Is("TIMESTAMPTZ"):
			isInstant = true
			operand.end += 2
			continue
		case next.Is("::", "AS") && s.At(operand.end+1).Is("DATE", "TIME", "TIMESTAMP", "TEXT", "VARCHAR"):
			return isInstant && !s.At(operand.end+2).Is("WITH")
		}

		open, closing, ok := s.Enclosing(operand.start, operand.end-1, "(", ")")
		if !ok {
			return false
		}
		switch function := s.functionAt(open); {
		case function.Is("DATE_TRUNC"):
			return len(s.listItems(open)) == 2 // a third argument names the zone
		case function.Is("EXTRACT", "DATE_PART"):
			return !s.At(open+1).Is("EPOCH", "'EPOCH'")
		case function.Is("DATE", "TO_CHAR"):
			return true
		case function.Is("CAST"), function.Is(selectingFunctions...):
			operand = span{start: open - 1, end: closing + 1}
		case function.Text == "":
			operand = span{start: open, end: closing + 1}
		default:
			return false
		}
	}
}

// beginsInterval reports whether token i starts an expression such as interval '1 day' or '1 day'::interval.
func (s *Statement) beginsInterval(i int) bool {
	return s.At(i).Is("INTERVAL", "MAKE_INTERVAL") || s.At(i+2).Is("INTERVAL")
}
