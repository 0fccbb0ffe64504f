package usersql

import (
	"cmp"
	"regexp"
	"strconv"
	"strings"
	"time"
)

// castsToInstant reports whether the tokens at i are "::timestamptz".
func (s *Statement) castsToInstant(i int) bool {
	return s.At(i).Is("::") && s.At(i+1).Is("TIMESTAMPTZ")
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
		case function.Is("DATE_BIN"):
			return s.BinsWithoutZone(closing - 1)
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

// BinsWithoutZone reports whether token i is in a call of date_bin whose origin is an instant without an offset.
func (s *Statement) BinsWithoutZone(i int) bool {
	open, closing, ok := s.Enclosing(i, i, "(", ")")
	if !ok || !s.functionAt(open).Is("DATE_BIN") || s.At(closing-2).Is("TIMESTAMP") {
		return false
	}
	return timeWithoutOffset.MatchString(s.At(closing - 1).Text)
}

// timeWithoutOffset matches a literal such as '2000-01-01' or '2000-01-01 06:00'.
var timeWithoutOffset = regexp.MustCompile(`^'\d+-\d+-\d+([ T][\d:.]+)?'$`)

// shortStep matches a unit of date_trunc or a stride of date_bin that is given in hours or less, such as '15 minutes'.
var shortStep = regexp.MustCompile(`^'([1-9]\d{0,3})? *(microsecond|millisecond|second|minute|hour)s?'$`)

var stepUnits = map[string]time.Duration{
	"microsecond": time.Microsecond, "millisecond": time.Millisecond,
	"second": time.Second, "minute": time.Minute, "hour": time.Hour,
}

// FindRoundedCopy returns the assignment that writes the parameter at token i after only rounding it down to a step of
// hours or less, as in "at = date_trunc('minute', :at)".
func (s *Statement) FindRoundedCopy(i int) (copied Assignment, step time.Duration, found bool) {
	open, closing, ok := s.Enclosing(i, i, "(", ")")
	if !ok || !s.functionAt(open).Is("DATE_TRUNC", "DATE_BIN") || !s.At(i-1).Is(",") {
		return Assignment{}, 0, false
	}
	match := shortStep.FindStringSubmatch(strings.ToLower(s.At(i - 2).Text))
	if match == nil {
		return Assignment{}, 0, false
	}
	count, _ := strconv.Atoi(cmp.Or(match[1], "1"))

	for _, a := range s.assignments() {
		if a.contains(i) && s.isCopied(span{start: open - 1, end: closing + 1}, a.span) {
			return a, time.Duration(count) * stepUnits[match[2]], true
		}
	}
	return Assignment{}, 0, false
}

// beginsInterval reports whether token i starts an expression such as interval '1 day' or '1 day'::interval.
func (s *Statement) beginsInterval(i int) bool {
	return s.At(i).Is("INTERVAL", "MAKE_INTERVAL") || s.At(i+2).Is("INTERVAL")
}
