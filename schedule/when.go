package schedule

import (
	"fmt"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/schedulerules"
	"github.com/lockkeeper/lockkeeper/schedule/internal/cron"
)

// A When returns the instants at which a job runs: its ticks. Every process of a job must have the same
// When, because a tick is known by its instant; a tick of Cron is known by its local time.
type When interface {
	// Next returns the first tick after an instant, or the zero time if there is none. It depends on
	// nothing but that instant, and returns at once.
	Next(after time.Time) time.Time

	// String describes the ticks, for people to read and for processes to compare.
	String() string
}

// Cron runs a job at the local times of a place that fit an expression of five fields:
// minute (0-59), hour (0-23), day of the month (1-31), month (1-12 or JAN-DEC) and day of
// the week (0-7 or SUN-SAT; 0 and 7 are Sunday). A field is *, a number, a range (1-5), each of
// these but a number with a step (*/15, 8-18/2), or a list of these with commas. @hourly, @daily or @midnight,
// @weekly, @monthly, @yearly or @annually stand for an expression.
//
// L is the last day of the month. As a day of the week, TUE#2 or 2#2 is the second Tuesday of the month, and FRI#L
// its last Friday. These can stand in lists, but not in ranges.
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
func Cron(expr string, location *time.Location) When { return cron.Parse(expr, location) }

type every time.Duration

// Every runs a job at all multiples of d since 1970-01-01 00:00:00 UTC, no matter when its processes
// started: an hour means every full hour, UTC. d is at least 100 ms, in whole milliseconds; New refuses
// other values.
func Every(d time.Duration) When { return every(d) }

func (e every) Next(after time.Time) time.Time {
	ms := time.Duration(e).Milliseconds()
	if ms <= 0 {
		return time.Time{}
	}
	return time.UnixMilli((cron.FloorDiv(after.UnixMilli(), ms) + 1) * ms).UTC()
}

func (e every) String() string { return "every " + time.Duration(e).String() }

func (e every) Check() error {
	d := time.Duration(e)
	switch {
	case d < schedulerules.MinEvery:
		return fmt.Errorf("every %s: it must be at least %s", d, schedulerules.MinEvery)
	case d%time.Millisecond != 0:
		return fmt.Errorf("every %s: ticks are in whole milliseconds", d)
	}
	return nil
}

// latest returns the last tick after an instant that is not later than now, or the zero time. It does not
// walk through all ticks of a long time without runs.
func latest(w When, after, now time.Time) time.Time {
	from := after
	for back := time.Minute; now.Add(-back).After(after); back *= 2 {
		if first := w.Next(now.Add(-back)); !first.IsZero() && !first.After(now) {
			from = now.Add(-back)
			break
		}
	}
	var last time.Time
	for {
		next := w.Next(from)
		if next.IsZero() || next.After(now) || !next.After(from) { // the last case is a When that breaks its contract
			return last
		}
		last, from = next, next
	}
}

// A foreignWhen is the text of another program's own When.
type foreignWhen string

func (foreignWhen) Next(time.Time) time.Time { return time.Time{} }

func (w foreignWhen) String() string { return string(w) }

// parseWhen turns the String of a When back into a When.
func parseWhen(text string) When {
	kind, rest, _ := strings.Cut(text, " ")
	switch kind {
	case "every":
		if d, err := time.ParseDuration(rest); err == nil && every(d).Check() == nil {
			return Every(d)
		}
	case "cron":
		at := strings.LastIndex(rest, " ")
		if location, err := time.LoadLocation(rest[at+1:]); err == nil && at > 0 {
			if c := cron.Parse(rest[:at], location); c.Check() == nil {
				return c
			}
		}
	}
	return foreignWhen(text)
}

// inWords describes a When in plain words; "" for a program's own When.
func inWords(w When) string {
	switch w := w.(type) {
	case every:
		return w.String()
	case *cron.Expr:
		if w.Check() == nil {
			return w.Words()
		}
	}
	return ""
}
