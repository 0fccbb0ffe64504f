package cron

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
	"github.com/lockkeeper/lockkeeper/internal/test/zonetest"
)

// Most of the compared windows contain a clock change.
func TestCronMatchesAReference(t *testing.T) {
	testcost.Bulk(t)
	const window = 72 * time.Hour
	rng := rand.New(rand.NewPCG(1, 7))
	compared := 0
	for n := range 8 * len(zones) {
		loc := zonetest.Embedded(t, zones[n%len(zones)])
		text, ref := randomCron(rng)
		expr := Parse(text, loc)
		if expr.err != nil {
			continue // such as February 31
		}
		from := time.Date(1990+rng.IntN(60), time.Month(1+rng.IntN(12)), 1+rng.IntN(28), 0, 0, 0, 0, time.UTC)
		if _, change := from.In(loc).ZoneBounds(); n%4 > 0 && !change.IsZero() {
			from = change.Add(-time.Duration(rng.IntN(2*24*60)) * time.Minute)
		}
		from = from.Truncate(time.Minute)
		to := from.Add(window)

		// The window rarely includes the end of a month, so compare the matching days of four years.
		timeOfDay := time.Duration(numbers(expr.hours)[0]*60+numbers(expr.minutes)[0]) * time.Minute
		for day := from.Unix() / Day; day < from.Unix()/Day+4*366; day++ {
			at := time.Unix(day*Day, 0).UTC().Add(timeOfDay)
			if got, want := expr.fitsDay(day), ref.matches(at); got != want {
				t.Fatalf("%s: got match %t on %s, want %t", expr, got, at, want)
			}
		}

		got, want := ticksBetween(t, expr, from, to), ref.ticksBetween(from, to, loc)
		for i := range min(len(got), len(want)) {
			require.Equal(t, got[i].UTC(), want[i].UTC(), expr)
		}
		require.Equal(t, len(got), len(want), expr, from)
		compared += len(want)

		// Next must work from any instant, including one in a repeated hour.
		for range 20 {
			at := from.Add(time.Duration(rng.Int64N(int64(window))))
			next := expr.Next(at)
			if i := slices.IndexFunc(want, at.Before); i >= 0 {
				require.Equal(t, next.UTC(), want[i].UTC(), expr, at)
			} else {
				require.GreaterOrEqual(t, next.Sub(to), 0, "the window has no more ticks", expr, at)
			}
		}
	}

	assert.GreaterOrEqual(t, compared, 1500, "the expressions must produce enough ticks")
}

// The fields of an expression, in order.
const (
	refMinute = iota
	refHour
	refDay
	refMonth
	refWeekday
	refFields
)

// A reference is a naive implementation of an expression, which tests every minute against the calendar.
type reference struct {
	values     [refFields][60]bool
	hasStar    [refFields]bool
	lastDay    bool
	nthWeekday [7][6]bool // by weekday and its occurrence in the month; 0 is the last
}

// matches reports whether the expression matches a wall clock time.
func (r *reference) matches(at time.Time) bool {
	year, month, day := at.Date()
	daysInMonth := time.Date(year, month+1, 0, 0, 0, 0, 0, time.UTC).Day()
	nth := r.nthWeekday[at.Weekday()]

	dayMatches := r.values[refDay][day] || r.lastDay && day == daysInMonth
	weekdayMatches := r.values[refWeekday][at.Weekday()] || nth[(day+6)/7] || nth[0] && day+7 > daysInMonth
	dateMatches := dayMatches || weekdayMatches
	if r.hasStar[refDay] || r.hasStar[refWeekday] {
		dateMatches = dayMatches && weekdayMatches
	}

	return dateMatches && r.values[refMonth][month] && r.values[refHour][at.Hour()] && r.values[refMinute][at.Minute()]
}

// ticksBetween returns the ticks in [from, to). It starts two days early, to know which local times have occurred.
func (r *reference) ticksBetween(from, to time.Time, loc *time.Location) (ticks []time.Time) {
	const day = 24 * time.Hour
	dateExists := make(map[time.Time]bool)
	for at := from.Add(-3 * day); at.Before(to.Add(3 * day)); at = at.Add(time.Minute) {
		dateExists[wallClock(at.In(loc)).Truncate(day)] = true
	}

	hasFixedHours := !r.hasStar[refHour]
	seen := make(map[time.Time]bool)
	for at := from.Add(-2 * day); at.Before(to); at = at.Add(time.Minute) {
		wall := wallClock(at.In(loc))
		isTick := r.matches(wall)
		if hasFixedHours { // a repeated time counts once, and a skipped time moves to the end of the gap
			isTick = isTick && !seen[wall]
			previous := wallClock(at.Add(-time.Minute).In(loc))
			for skipped := previous.Add(time.Minute); skipped.Before(wall); skipped = skipped.Add(time.Minute) {
				isTick = isTick || dateExists[skipped.Truncate(day)] && r.matches(skipped)
			}
		}

		seen[wall] = true
		if isTick && !at.Before(from) {
			ticks = append(ticks, at)
		}
	}
	return ticks
}

// randomCron returns an expression and its reference.
func randomCron(rng *rand.Rand) (string, *reference) {
	r := new(reference)
	var texts []string
	for field, spec := range [refFields]struct{ first, last, starOneIn int }{
		refMinute:  {first: 0, last: 59, starOneIn: 3},
		refHour:    {first: 0, last: 23, starOneIn: 4},
		refDay:     {first: 1, last: 31, starOneIn: 2},
		refMonth:   {first: 1, last: 12, starOneIn: 2},
		refWeekday: {first: 0, last: 6, starOneIn: 2},
	} {
		if rng.IntN(spec.starOneIn) == 0 {
			texts = append(texts, r.addRandomStar(rng, field, spec.first, spec.last))
			continue
		}

		var items []string
		for range 1 + rng.IntN(3) {
			items = append(items, r.addRandomItem(rng, field, spec.first, spec.last))
		}
		texts = append(texts, strings.Join(items, ","))
	}
	return strings.Join(texts, " "), r
}

// addRandomStar sets a field to "*" or "*/STEP", and returns that text.
func (r *reference) addRandomStar(rng *rand.Rand, field, first, last int) string {
	r.hasStar[field] = true
	if rng.IntN(3) > 0 {
		r.addRange(field, first, last, 1)
		return "*"
	}

	step := 1 + rng.IntN(last/2)
	r.addRange(field, first, last, step)
	return fmt.Sprintf("*/%d", step)
}

// addRandomItem adds a list item to a field, and returns its text.
func (r *reference) addRandomItem(rng *rand.Rand, field, first, last int) string {
	from := first + rng.IntN(last-first+1)
	if field == refHour && rng.IntN(2) == 0 {
		from = rng.IntN(4) // the hours in which clocks change
	}
	if field == refDay && rng.IntN(4) == 0 {
		r.lastDay = true
		return "L"
	}
	const occurrences = "L12345"
	if nth := rng.IntN(3 * len(occurrences)); field == refWeekday && nth < len(occurrences) {
		r.nthWeekday[from][nth] = true
		return fmt.Sprintf("%d#%c", from, occurrences[nth])
	}

	to := from + rng.IntN(last-from+1)
	step := 1 + rng.IntN(5)
	switch rng.IntN(3) {
	case 0:
		r.addRange(field, from, from, 1)
		return fmt.Sprint(from)
	case 1:
		r.addRange(field, from, to, 1)
		return fmt.Sprintf("%d-%d", from, to)
	default:
		r.addRange(field, from, to, step)
		return fmt.Sprintf("%d-%d/%d", from, to, step)
	}
}

func (r *reference) addRange(field, from, to, step int) {
	for value := from; value <= to; value += step {
		r.values[field][value] = true
	}
}
