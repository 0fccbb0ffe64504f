package schedule

import (
	"fmt"
	"math"
	"math/bits"
	"strconv"
	"strings"
	"time"
)

// A cron is a cron expression. Each field is a set of numbers, one bit each.
type cron struct {
	expr     string
	location *time.Location
	zone     offsets // the location in another machine's database; nil uses this machine's
	err      error   // the mistake in the expression; New returns it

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

// Cron runs a job at the local times of a place that fit an expression of five fields:
// minute (0-59), hour (0-23), day of the month (1-31), month (1-12 or JAN-DEC) and day of
// the week (0-7 or SUN-SAT; 0 and 7 are Sunday). A field is *, a number, a range (1-5), each of
// these but a number with a step (*/15, 8-18/2), or a list of these with commas. @hourly, @daily or @midnight,
// @weekly, @monthly, @yearly or @annually stand for an expression.
//
// If neither day field begins with *, a day that fits one of them is enough, as in POSIX. Otherwise it
// must fit both.
//
// When clocks change, a fixed local time, that is any whose hour does not begin with *, comes exactly
// once a local day. A skipped time comes at the first instant after the gap; several times skipped
// together become one tick. A repeated time comes the first time. If the hour begins with *, real time
// counts: every instant whose local time fits is a tick. A day that the calendar leaves out has no ticks.
//
// New returns an error for a malformed expression, for one that never fits, such as 31 February, for a
// nil location, and for time.Local, which differs between machines.
func Cron(expr string, location *time.Location) When {
	c := &cron{expr: strings.Join(strings.Fields(expr), " "), location: location}
	c.err = c.parse()
	return c
}

func (c *cron) String() string {
	if c.location == nil {
		return "cron " + c.expr
	}
	return "cron " + c.expr + " " + c.location.String()
}

func (c *cron) check() error { return c.err }

func (c *cron) parse() error {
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
func (c *cron) possible() bool {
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

// Local time is counted in seconds since 1970-01-01 00:00:00 on the local calendar, as a wall clock shows
// it, without its zone. A place has periods. In each, local time is real time plus one offset.

const (
	minute = 60
	day    = 24 * 60 * minute
)

// mostOffset is more than the offset of any place from UTC has ever been.
const mostOffset = 16 * time.Hour

// A period is a time in which a place has one offset from UTC.
type period struct {
	start, end int64 // in seconds since 1970; end is beyond the last instant
	offset     int64
	last       bool // the period has no end
}

// periodAt returns the period that contains an instant.
func (c *cron) periodAt(at int64) period {
	if c.zone != nil {
		return c.zone.periodAt(at)
	}
	t := time.Unix(at, 0).In(c.location)
	_, offset := t.Zone()
	start, end := t.ZoneBounds()
	p := period{start: at, offset: int64(offset), last: end.IsZero()}
	if !start.IsZero() {
		p.start = start.Unix()
	}
	if !end.IsZero() {
		p.end = end.Unix()
	}
	return p
}

// mostYears is how many years ahead Next looks: 29 February falls on the same day of the week again after
// 40 years at most.
const mostYears = 41

// Next implements When.
func (c *cron) Next(after time.Time) time.Time { return c.nextAfter(after, math.MinInt64) }

// nextAfter returns the first tick after an instant whose local time is after done.
func (c *cron) nextAfter(after time.Time, done int64) time.Time {
	if c.err != nil {
		return time.Time{}
	}
	t := after.Unix() // rounds down: a tick is in whole seconds
	horizon := t + mostYears*366*day
	// reached is the latest local time before the period: earlier times are repetitions. Starting two
	// days back is enough: no earlier period can have reached the times that count now.
	p := c.periodAt(t - int64(3*mostOffset/time.Second))
	reached := p.start + p.offset
	for ; p.start <= horizon; p = c.periodAt(p.end) {
		first := p.start + p.offset
		if !c.everyHour {
			if first > reached && p.start > t && c.skips(reached, first, done) {
				return c.instant(p.start)
			}
			first = max(first, reached)
		}
		end := p.end
		if p.last {
			end = horizon
		}
		if local, ok := c.fit(max(first, t+p.offset+1, done+1), end+p.offset); ok {
			return c.instant(local - p.offset)
		}
		if p.last {
			break
		}
		reached = max(reached, p.end+p.offset)
	}
	return time.Time{}
}

func (c *cron) instant(at int64) time.Time { return time.Unix(at, 0).In(c.location) }

// skips reports whether a gap in local time, from one time to another, contains a time after done that
// fits. Days that the calendar leaves out don't count.
func (c *cron) skips(from, to, done int64) bool {
	lastDay, nextDay := floorDiv(from-1, day), floorDiv(to, day)
	_, before := c.fit(max(from, done+1), min(to, (lastDay+1)*day))
	_, after := c.fit(max(from, nextDay*day, done+1), to)
	return before || after
}

// fit returns the first local time that fits, at or after from and before to.
func (c *cron) fit(from, to int64) (local int64, ok bool) {
	from = floorDiv(from+minute-1, minute) * minute
	for from < to {
		today := floorDiv(from, day)
		if c.fitsDay(today) {
			if local, ok := c.fitIn(today, (from-today*day)/minute); ok {
				return local, local < to
			}
		}
		from = (today + 1) * day
	}
	return 0, false
}

// fitIn returns the first local time that fits on a day, at or after a minute of that day.
func (c *cron) fitIn(today, from int64) (local int64, ok bool) {
	hour, first := from/60, from%60
	for hours := c.hours >> hour << hour; hours != 0; hours &= hours - 1 {
		h := int64(bits.TrailingZeros64(hours))
		minutes := c.minutes
		if h == hour {
			minutes = minutes >> first << first
		}
		if minutes != 0 {
			return today*day + (h*60+int64(bits.TrailingZeros64(minutes)))*minute, true
		}
	}
	return 0, false
}

// fitsDay reports whether a day, counted from 1970, fits.
func (c *cron) fitsDay(today int64) bool {
	date := time.Unix(today*day, 0).UTC()
	if c.months>>date.Month()&1 == 0 {
		return false
	}
	ofMonth := c.days>>date.Day()&1 == 1
	ofWeek := c.weekdays>>date.Weekday()&1 == 1
	if c.eitherOfTwo {
		return ofMonth || ofWeek
	}
	return ofMonth && ofWeek
}
