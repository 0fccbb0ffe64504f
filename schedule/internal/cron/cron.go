package cron

import (
	"fmt"
	"slices"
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

// The fields of days, which take more than numbers.
var dayOfMonth, dayOfWeek = &fields[2], &fields[4]

// lastDay is L in the set of the days of the month, which has no day 0.
const lastDay = 1 << 0

// maxWeek is how often a month can have one day of the week, and lastWeek stands for the last of them.
const (
	maxWeek  = 5
	lastWeek = maxWeek + 1
)

// nthWeekday returns the bit of an item such as TUE#2 in the set of the days of the week. It is above the plain days.
func nthWeekday(day time.Weekday, week int) uint64 { return 1 << (8*week + int(day)) }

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

// hintForOtherSyntax recognizes what other schedulers accept, and says how to write it here. Otherwise it returns "".
func hintForOtherSyntax(expr string) string {
	first, rest, _ := strings.Cut(expr, " ")
	name, zone, _ := strings.Cut(first, "=")
	switch {
	case name == "CRON_TZ" || name == "TZ":
		return "the expression can't name a time zone; remove " + first + ", and set timezone: " + zone
	case strings.EqualFold(strings.TrimPrefix(first, "@"), "every"):
		if _, err := time.ParseDuration(rest); err != nil {
			rest = "DURATION, such as 24h,"
		}

		return "an interval isn't a cron expression; write every: " + rest + " in a config file, or an expression such as */5 * * * *"
	case shorthands["@"+strings.ToLower(expr)] != "":
		return `a shorthand begins with @, as in "@` + strings.ToLower(expr) + `"`
	}

	return ""
}

func (c *Expr) parse() error {
	switch c.location {
	case nil:
		return fmt.Errorf("cron %q: no time zone; specify one, such as time.UTC", c.expr)
	case time.Local:
		return fmt.Errorf("cron %q: the time zone Local can differ between hosts; use a named zone, such as Europe/Berlin", c.expr)
	}

	if hint := hintForOtherSyntax(c.expr); hint != "" {
		return fmt.Errorf("cron %q: %s", c.expr, hint)
	}

	text := c.expr
	if strings.HasPrefix(text, "@") {
		full, ok := shorthands[strings.ToLower(text)]
		if !ok {
			return fmt.Errorf("cron %q: unknown shorthand; use @hourly, @daily, @weekly, @monthly or @yearly", c.expr)
		}

		text = full
	}

	part := strings.Fields(text)
	if len(part) != len(fields) {
		hint := ""
		if len(part) == 6 || len(part) == 7 {
			hint = "; remove the leading seconds field or the trailing year, or use an interval (every: 30s) to run more than once a minute, " +
				"or a time (at: 2027-03-01 09:00) to run once"
		}

		return fmt.Errorf("cron %q: found %d fields, expected 5: minute, hour, day of the month, month, day of the week%s", c.expr, len(part), hint)
	}

	if part[2] == "?" || part[4] == "?" {
		// Accepting it would silently move a Quartz job with a numeric weekday to the next day.
		return fmt.Errorf(`cron %q: "?" is not supported; replace it with "*", and write weekdays as names such as MON, `+
			"because 1 is Sunday in Quartz but Monday here", c.expr)
	}

	for i, set := range []*uint64{&c.minutes, &c.hours, &c.days, &c.months, &c.weekdays} {
		var err error
		*set, err = fields[i].parse(part[i])
		if err != nil {
			return fmt.Errorf("cron %q: %w", c.expr, err)
		}
	}

	c.weekdays |= c.weekdays >> 7 & 1 // 7 is Sunday, and so is 0
	c.everyHour = part[1][0] == '*'
	c.eitherOfTwo = part[2][0] != '*' && part[4][0] != '*'
	if !c.possible() {
		return fmt.Errorf("cron %q: never matches, because that day doesn't occur in any of the given months", c.expr)
	}

	return nil
}

// parse reads a list.
func (f *field) parse(text string) (set uint64, err error) {
	for item := range strings.SplitSeq(text, ",") {
		some, err := f.parseItem(item)
		if err != nil {
			return 0, fmt.Errorf("%s %q: %w; valid values: %s", f.name, text, err, f.allowed())
		}

		set |= some
	}

	return set, nil
}

func (f *field) allowed() string {
	switch f {
	case dayOfMonth:
		return "1-31, lists, ranges and steps, and L for the last day"
	case dayOfWeek:
		return "0-7, SUN-SAT, lists, ranges and steps, TUE#2 for the second Tuesday, and FRI#L for the last Friday"
	}

	if f.names != "" {
		return fmt.Sprintf("%d-%d, %s-%s, lists, ranges and steps", f.min, f.max, f.names[:3], f.names[len(f.names)-3:])
	}

	return fmt.Sprintf("%d-%d, lists, ranges and steps", f.min, f.max)
}

// parseItem reads one item of a list.
func (f *field) parseItem(text string) (set uint64, err error) {
	name, weekText, hasWeek := strings.Cut(text, "#")
	switch {
	case f == dayOfMonth && strings.EqualFold(text, "L"):
		return lastDay, nil
	case f != dayOfWeek || !hasWeek:
		return f.parseRange(text)
	}

	day, err := f.number(name)
	if err != nil {
		return 0, err
	}

	week := slices.Index([]string{"1", "2", "3", "4", "5", "L"}, strings.ToUpper(weekText)) + 1
	if week == 0 {
		return 0, fmt.Errorf("%q after # is neither a number from 1 to %d nor L", weekText, maxWeek)
	}

	return nthWeekday(time.Weekday(day%7), week), nil
}

// parseRange reads *, a number or a range, with or without a step.
func (f *field) parseRange(text string) (set uint64, err error) {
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

		return 0, fmt.Errorf("a step requires a range, as in %s-%d/%s", span, f.max, stepText)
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

// possible reports whether any day fits. 28 years have each date on each day of the week, in both kinds of years.
func (c *Expr) possible() bool {
	_, fits := c.fit(0, 28*366*Day)
	return fits
}
