package usersql

import "slices"

// selectingFunctions return one of their arguments.
var selectingFunctions = []string{"COALESCE", "IFNULL", "GREATEST", "LEAST"}

// FindCopies returns the assignments that write a timestamp parameter without converting it, as in "at = :at" or
// "at = greatest(at, :at)".
func (s *Statement) FindCopies(param int) []Assignment {
	uses := s.usesOf(param)
	return slices.DeleteFunc(s.assignments(), func(a Assignment) bool {
		return !slices.ContainsFunc(uses, func(i int) bool { return a.contains(i) && s.isCopied(span{start: i, end: i + 1}, a.span) })
	})
}

// isCopied reports whether an expression can have the unchanged value of an operand.
func (s *Statement) isCopied(operand, expression span) bool {
	for operand != expression {
		open, closing, _ := s.Enclosing(operand.start, operand.end-1, "(", ")")
		isArgument := s.At(operand.start-1).Is("(", ",") && s.At(operand.end).Is(")", ",")
		switch {
		case s.castsToInstant(operand.end):
			operand.end += 2
		case isArgument && open > expression.start && s.At(open-1).Is(selectingFunctions...):
			operand = span{start: open - 1, end: closing + 1}
		default:
			return false
		}
	}
	return true
}
