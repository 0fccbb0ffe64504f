package cron

import (
	"cmp"
	"fmt"
	"math/bits"
	"strconv"
	"strings"
	"time"
)

// Sets that restrict nothing.
const (
	allHours    = 1<<24 - 1
	allDays     = 1<<32 - 2
	allMonths   = 1<<13 - 2
	allWeekdays = 1<<7 - 1
)

// maxNamedTimes is up to how many times of a day are listed one by one.
const maxNamedTimes = 4

// Words describes a valid expression in plain words.
func (c *Expr) Words() string {
	days := c.dayWords()
	if bits.OnesCount64(c.minutes)*bits.OnesCount64(c.hours) > maxNamedTimes {
		return phrase(c.oftenWords(), days)
	}

	var times []string
	for _, hour := range numbers(c.hours) {
		for _, minute := range numbers(c.minutes) {
			times = append(times, clock(hour, minute))
		}
	}

	return phrase("at "+enumerate(times), cmp.Or(days, "every day"))
}

// oftenWords describes the times of a day for a job with more than maxNamedTimes.
func (c *Expr) oftenWords() string {
	hours, minutes := numbers(c.hours), numbers(c.minutes)
	isAlways := c.hours == allHours
	span := " from " + clock(hours[0], minutes[0]) + " to " + clock(hours[len(hours)-1], minutes[len(minutes)-1])
	hourStep, isHourly := stepOf(hours)
	step, isEven := stepOf(minutes)
	isEven = isEven && minutes[0]+60-minutes[len(minutes)-1] == step // the step must also hold from one hour to the next
	switch {
	case isAlways && len(minutes) == 1 && minutes[0] == 0:
		return "every hour"
	case isAlways && isEven:
		return each(step, "minute")
	case !isAlways && isHourly && len(minutes) == 1:
		return each(hourStep, "hour") + span
	case isEven && (len(hours) == 1 || hourStep == 1):
		return each(step, "minute") + span
	}

	words := "at minute " + ranges(minutes, strconv.Itoa)
	if isAlways {
		return words + " of every hour"
	}

	return words + " of hour " + ranges(hours, strconv.Itoa)
}

// dayWords describes the days on which a job runs; "" is every day.
func (c *Expr) dayWords() string {
	weekdays, days, months := c.weekdayWords(), c.dateWords(), ""
	if c.months != allMonths {
		months = "in " + ranges(numbers(c.months), func(n int) string { return time.Month(n).String() })
	}

	switch {
	case days == "" || weekdays == "":
		return phrase(days+weekdays, months)
	case c.eitherOfTwo:
		return phrase(days+" and "+weekdays, months)
	}

	return phrase(days+" if it is "+strings.TrimPrefix(weekdays, "on "), months)
}

// weekdayWords describes the days of the week; "" is all.
func (c *Expr) weekdayWords() string {
	week := c.weekdays & allWeekdays
	if week == allWeekdays {
		return ""
	}

	var parts []string
	if week != 0 {
		week = week&^1 | week&1<<7 // from Monday to Sunday
		parts = append(parts, ranges(numbers(week), func(n int) string { return time.Weekday(n % 7).String() }))
	}

	for i, ordinal := range [lastWeek]string{"first", "second", "third", "fourth", "fifth", "last"} {
		for day := range time.Saturday + 1 {
			if c.weekdays&nthWeekday(day, i+1) != 0 {
				parts = append(parts, fmt.Sprintf("the %s %s of the month", ordinal, day))
			}
		}
	}

	return "on " + enumerate(parts)
}

// dateWords describes the days of the month; "" is all.
func (c *Expr) dateWords() string {
	dates := c.days & allDays
	if dates == allDays {
		return ""
	}

	var parts []string
	if dates != 0 {
		parts = append(parts, "day "+ranges(numbers(dates), strconv.Itoa))
	}

	if c.days&lastDay != 0 {
		parts = append(parts, "the last day")
	}

	return "on " + enumerate(parts) + " of the month"
}

func clock(hour, minute int) string { return fmt.Sprintf("%02d:%02d", hour, minute) }

// each describes an interval, such as "every 5 minutes".
func each(step int, unit string) string {
	if step == 1 {
		return "every " + unit
	}

	return fmt.Sprintf("every %d %ss", step, unit)
}

// numbers returns the numbers of a set.
func numbers(set uint64) (list []int) {
	for ; set != 0; set &= set - 1 {
		list = append(list, bits.TrailingZeros64(set))
	}

	return list
}

// stepOf returns the distance between numbers, if it is the same for all.
func stepOf(list []int) (step int, ok bool) {
	for i := 1; i < len(list); i++ {
		if i > 1 && list[i]-list[i-1] != step {
			return 0, false
		}

		step = list[i] - list[i-1]
	}

	return step, step > 0
}

// ranges lists numbers by their names. Three or more in a row become a range.
func ranges(list []int, name func(int) string) string {
	var parts []string
	for i := 0; i < len(list); i++ {
		end := i
		for end+1 < len(list) && list[end+1] == list[end]+1 {
			end++
		}

		if end-i < 2 {
			parts = append(parts, name(list[i]))
			continue
		}

		parts = append(parts, name(list[i])+" to "+name(list[end]))
		i = end
	}

	return enumerate(parts)
}

func enumerate(words []string) string {
	last := len(words) - 1
	if last < 1 {
		return strings.Join(words, "")
	}

	return strings.Join(words[:last], ", ") + " and " + words[last]
}

// phrase joins two parts of a sentence, of which one may be empty.
func phrase(first, second string) string { return strings.TrimSpace(first + " " + second) }
