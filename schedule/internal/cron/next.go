package cron

import (
	"math"
	"math/bits"
	"time"
)

// maxYears is how many years ahead Next looks: 29 February falls on the same day of the week again after
// 40 years at most.
const maxYears = 41

// Next returns the first tick after an instant, or the zero time.
func (c *Expr) Next(after time.Time) time.Time { return c.nextAfter(after, math.MinInt64) }

// nextAfter returns the first tick after an instant whose local time is after done.
func (c *Expr) nextAfter(after time.Time, done int64) time.Time {
	if c.err != nil {
		return time.Time{}
	}

	t := after.Unix() // rounds down: a tick is in whole seconds
	horizon := t + maxYears*366*Day
	// reached is the latest local time before the period: earlier times are repetitions. Starting two
	// days back is enough: no earlier period can have reached the times that count now.
	p := c.periodAt(t - int64(3*maxOffset/time.Second))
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
		if p.end == forever {
			end = horizon
		}

		if local, ok := c.fit(max(first, t+p.offset+1, done+1), end+p.offset); ok {
			return c.instant(local - p.offset)
		}

		if p.end == forever {
			break
		}

		reached = max(reached, p.end+p.offset)
	}

	return time.Time{}
}

// MovedBy returns how much earlier a tick's local time is than the clock reads, because the clocks have skipped it. It
// is 0 for any other tick. If several times have merged into the tick, the last one counts.
func (c *Expr) MovedBy(tick time.Time) time.Duration {
	p := c.periodAt(tick.Unix())
	if c.everyHour || p.start != tick.Unix() {
		return 0
	}

	gapStart := p.start + c.periodAt(p.start-1).offset
	gapEnd := p.start + p.offset
	last := gapEnd
	for local, ok := c.fit(gapStart, gapEnd+1); ok; local, ok = c.fit(local+1, gapEnd+1) {
		last = local
	}

	return time.Duration(gapEnd-last) * time.Second
}

func (c *Expr) instant(at int64) time.Time { return time.Unix(at, 0).In(c.location) }

// skips reports whether a gap in local time, from one time to another, contains a time after done that
// fits. Days that the calendar leaves out don't count.
func (c *Expr) skips(from, to, done int64) bool {
	dayBefore, nextDay := FloorDiv(from-1, Day), FloorDiv(to, Day)
	_, before := c.fit(max(from, done+1), min(to, (dayBefore+1)*Day))
	_, after := c.fit(max(from, nextDay*Day, done+1), to)
	return before || after
}

// fit returns the first local time in [from, to) that matches the expression.
func (c *Expr) fit(from, to int64) (local int64, ok bool) {
	from = FloorDiv(from+minute-1, minute) * minute
	for from < to {
		today := FloorDiv(from, Day)
		if c.fitsDay(today) {
			if local, ok := c.fitIn(today, (from-today*Day)/minute); ok {
				return local, local < to
			}
		}

		from = (today + 1) * Day
	}

	return 0, false
}

// fitIn returns the first local time that fits on a day, at or after a minute of that day.
func (c *Expr) fitIn(today, from int64) (local int64, ok bool) {
	hour, first := from/60, from%60
	for hours := c.hours >> hour << hour; hours != 0; hours &= hours - 1 {
		h := int64(bits.TrailingZeros64(hours))
		minutes := c.minutes
		if h == hour {
			minutes = minutes >> first << first
		}

		if minutes != 0 {
			return today*Day + (h*60+int64(bits.TrailingZeros64(minutes)))*minute, true
		}
	}

	return 0, false
}

// fitsDay reports whether a day, counted from 1970, fits.
func (c *Expr) fitsDay(today int64) bool {
	date := time.Unix(today*Day, 0).UTC()
	if c.months>>date.Month()&1 == 0 {
		return false
	}

	asDay := uint64(1) << date.Day()
	asWeekday := 1<<date.Weekday() | nthWeekday(date.Weekday(), (date.Day()+6)/7)
	if date.Add(24*time.Hour).Day() == 1 {
		asDay |= lastDay
	}

	if date.Add(7*24*time.Hour).Month() != date.Month() {
		asWeekday |= nthWeekday(date.Weekday(), lastWeek)
	}

	ofMonth, ofWeek := c.days&asDay != 0, c.weekdays&asWeekday != 0
	if c.eitherOfTwo {
		return ofMonth || ofWeek
	}

	return ofMonth && ofWeek
}
