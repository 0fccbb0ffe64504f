package cron

import (
	"fmt"
	"math/bits"
	"strconv"
	"strings"
	"time"
)

// An Expr is a cron expression. Each field is a set of numbers, one bit each.
type Expr struct {
	expr     string
	location *time.Location
	zone     Offsets // the location in another machine's database; nil uses this machine's
	err      error   // the mistake in the expression

	minutes, hours, days, months, weekdays uint64

	everyHour   bool // the hour begins with *: the job follows real time
	eitherOfTwo bool // both day fields are restricted: a day that fits one of them is enough
}

// A field describes the values of one field of an expression.
type field struct {
	name     string
	min, max int
	names    string // of min and the numbers after it, three letters each
}

var fields = [5]field{
	{"minute", 0, 59, ""},
	{"hour", 0, 23, ""},
	{"day of the month", 1, 31, ""},
	{"month", 1, 12, "JANFEBMARAPRMAYJUNJULAUGSEPOCTNOVDEC"},
	{"day of the week", 0, 7, "SUNMONTUEWEDTHUFRISAT"}, // 0 and 7 are Sunday
}

// shorthands are expressions with a name.
var shorthands = map[string]string{
	"@yearly":   "0 0 1 1 *",
	"@annually": "0 0 1 1 *",
	"@monthly":  "0 0 1 * *",
	"@weekly":   "0 0 * * 0",
	"@daily":    "0 0 * * *",
	"@midnight": "0 0 * * *",
	"@hourly":   "0 * * * *",
}

// Parse reads an expression, as schedule.Cron describes it. Check returns its mistake; such an expression has no ticks.
func Parse(expr string, location *time.Location) *Expr {
	c := &Expr{expr: strings.Join(strings.Fields(expr), " "), location: location}
	c.err = c.parse()
	return c
}

// Location returns the place whose local times the expression names.
func (c *Expr) Location() *time.Location { return c.location }

func (c *Expr) String() string {
	if c.location == nil {
		return "cron " + c.expr
	}
	return "cron " + c.expr + " " + c.location.String()
}

// Check returns the mistake in the expression, or nil.
func (c *Expr) Check() error { return c.err }

func (c *Expr) parse() error {
	switch c.location {
	case nil:
		return fmt.Errorf("cron %q: no time zone: say which, such as time.UTC", c.expr)
	case time.Local:
		return fmt.Errorf("cron %q: the time zone Local differs between machines: name one, such as Europe/Berlin", c.expr)
	}
	text := c.expr
	if strings.HasPrefix(text, "@") {
		full, ok := shorthands[strings.ToLower(text)]
		if !ok {
			return fmt.Errorf("cron %q: not known: @hourly, @daily, @weekly, @monthly and @yearly are", c.expr)
		}
		text = full
	}
	part := strings.Fields(text)
	if len(part) != len(fields) {
		return fmt.Errorf("cron %q: it has %d fields and must have 5: minute, hour, day of the month, month, day of the week", c.expr, len(part))
	}
	for i, set := range []*uint64{&c.minutes, &c.hours, &c.days, &c.months, &c.weekdays} {
		var err error
		*set, err = fields[i].parse(part[i])
		if err != nil && set == &c.days && strings.ContainsAny(part[i], "Ll") {
			err = fmt.Errorf("%w; for the last day of a month, write 28-31, and let the job end at once unless the next day is the 1st", err)
		}
		if err != nil {
			return fmt.Errorf("cron %q: %w", c.expr, err)
		}
	}
	c.weekdays |= c.weekdays >> 7 // 7 is Sunday, and so is 0
	c.everyHour = part[1][0] == '*'
	c.eitherOfTwo = part[2][0] != '*' && part[4][0] != '*'
	if !c.possible() {
		return fmt.Errorf("cron %q: no day fits: none of these months has such a day", c.expr)
	}
	return nil
}

// parse reads a list.
func (f *field) parse(text string) (set uint64, err error) {
	for item := range strings.SplitSeq(text, ",") {
		some, err := f.item(item)
		if err != nil {
			return 0, fmt.Errorf("%s %q: %w; allowed are %s", f.name, text, err, f.allowed())
		}
		set |= some
	}
	return set, nil
}

func (f *field) allowed() string {
	if f.names != "" {
		return fmt.Sprintf("%d-%d, %s-%s, lists, ranges and steps", f.min, f.max, f.names[:3], f.names[len(f.names)-3:])
	}
	return fmt.Sprintf("%d-%d, lists, ranges and steps", f.min, f.max)
}

// item reads *, a number or a range, with or without a step.
func (f *field) item(text string) (set uint64, err error) {
	span, stepText, hasStep := strings.Cut(text, "/")
	fromText, toText, isRange := strings.Cut(span, "-")
	from, to := f.min, f.max
	switch {
	case span == "*":
		if f.names != "" && f.min == 0 {
			to = 6 // 7 is Sunday again
		}
	case !isRange && hasStep:
		if _, err := f.number(span); err != nil {
			return 0, err
		}
		if _, err := f.step(stepText); err != nil {
			return 0, err
		}
		return 0, fmt.Errorf("a step needs a range: write %s-%d/%s", span, f.max, stepText)
	default:
		if from, err = f.number(fromText); err != nil {
			return 0, err
		}
		to = from
		if isRange {
			if to, err = f.number(toText); err != nil {
				return 0, err
			}
		}
		if from > to && to == 0 && f.names != "" {
			to = 7 // FRI-SUN
		}
	}
	if from > to {
		return 0, fmt.Errorf("the range %s ends before it begins", span)
	}
	step := 1
	if hasStep {
		if step, err = f.step(stepText); err != nil {
			return 0, err
		}
	}
	for n := from; n <= to; n += step {
		set |= 1 << n
	}
	return set, nil
}

// step reads the step of a range.
func (f *field) step(text string) (int, error) {
	step, err := strconv.Atoi(text)
	if size := f.max - f.min + 1; err != nil || step < 1 || step > size { // */60 is once an hour, but */90 is not every 90 minutes
		return 0, fmt.Errorf("the step %q is not a number from 1 to %d", text, size)
	}
	return step, nil
}

// number reads a number or a name.
func (f *field) number(text string) (int, error) {
	if len(text) == 3 && f.names != "" {
		if at := strings.Index(f.names, strings.ToUpper(text)); at >= 0 && at%3 == 0 {
			return at/3 + f.min, nil
		}
	}
	n, err := strconv.Atoi(text)
	switch {
	case err != nil || strings.ContainsAny(text, "+-"):
		return 0, fmt.Errorf("%q is not a number", text)
	case n < f.min || n > f.max:
		return 0, fmt.Errorf("%d is out of range", n)
	}
	return n, nil
}

// daysIn has the most days of each month.
var daysIn = [13]int{0, 31, 29, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31}

// possible reports whether any day fits. In the 400 years after which the calendar repeats, each date,
// even 29 February, falls on each day of the week. So only a date that no month has never comes.
func (c *Expr) possible() bool {
	if c.eitherOfTwo { // every day of the week comes
		return true
	}
	for m := 1; m <= 12; m++ {
		if c.months>>m&1 == 1 && bits.TrailingZeros64(c.days) <= daysIn[m] {
			return true
		}
	}
	return false
}
