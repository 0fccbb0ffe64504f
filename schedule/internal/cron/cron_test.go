package cron

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/zonetest"
)

// ticksBetween returns the ticks in [from, to), and checks that they increase.
func ticksBetween(t testing.TB, expr *Expr, from, to time.Time) (ticks []time.Time) {
	t.Helper()
	for at := expr.Next(from.Add(-1)); !at.IsZero() && at.Before(to); at = expr.Next(at) {
		if len(ticks) > 0 && !at.After(ticks[len(ticks)-1]) {
			t.Fatalf("%s: got tick %s, want one after %s", expr, at, ticks[len(ticks)-1])
		}
		ticks = append(ticks, at)
	}
	return ticks
}

// wallClock returns the time in UTC that has the same date and clock reading as local.
func wallClock(local time.Time) time.Time {
	_, offset := local.Zone()
	return local.UTC().Add(time.Duration(offset) * time.Second)
}

func TestTicksFollowRealClockChanges(t *testing.T) {
	for _, tt := range []struct {
		name, zone, expr string
		from, to         string   // inclusive
		want             []string // day of the month, local time and offset
	}{
		{
			name: "skipped time", zone: "America/New_York",
			expr: "30 2 * * *", from: "2025-03-08", to: "2025-03-10",
			want: []string{"08 02:30 -0500", "09 03:00 -0400", "10 02:30 -0400"},
		},
		{
			name: "repeated time", zone: "America/New_York",
			expr: "30 1 * * *", from: "2025-11-01", to: "2025-11-03",
			want: []string{"01 01:30 -0400", "02 01:30 -0400", "03 01:30 -0500"},
		},
		{
			name: "end of the repeated hour", zone: "America/New_York",
			expr: "0 2 * * *", from: "2025-11-02", to: "2025-11-02",
			want: []string{"02 02:00 -0500"},
		},
		{
			name: "several skipped times", zone: "America/New_York",
			expr: "0,30 1-3 9 3 *", from: "2025-03-09", to: "2025-03-09",
			want: []string{"09 01:00 -0500", "09 01:30 -0500", "09 03:00 -0400", "09 03:30 -0400"},
		},
		{
			name: "wildcard hour in a gap", zone: "America/New_York",
			expr: "30 */2 * * *", from: "2025-03-09", to: "2025-03-09",
			want: []string{
				"09 00:30 -0500", "09 04:30 -0400", "09 06:30 -0400", "09 08:30 -0400", "09 10:30 -0400",
				"09 12:30 -0400", "09 14:30 -0400", "09 16:30 -0400", "09 18:30 -0400", "09 20:30 -0400",
				"09 22:30 -0400",
			},
		},
		{
			name: "skipped midnight", zone: "Africa/Cairo",
			expr: "0 0 * * *", from: "2024-04-25", to: "2024-04-27",
			want: []string{"25 00:00 +0200", "26 01:00 +0300", "27 00:00 +0300"},
		},
		{
			name: "23:00 to 24:00 repeats", zone: "Africa/Cairo",
			expr: "30 23 * * *", from: "2024-10-31", to: "2024-11-01",
			want: []string{"31 23:30 +0300", "01 23:30 +0200"},
		},
		{
			name: "half-hour gap", zone: "Australia/Lord_Howe",
			expr: "15 2 * * *", from: "2025-10-04", to: "2025-10-06",
			want: []string{"04 02:15 +1030", "05 02:30 +1100", "06 02:15 +1100"},
		},
		{
			name: "repeated half hour", zone: "Australia/Lord_Howe",
			expr: "45 1 * * *", from: "2025-04-05", to: "2025-04-07",
			want: []string{"05 01:45 +1100", "06 01:45 +1100", "07 01:45 +1030"},
		},
		{
			name: "wildcard repeats", zone: "Australia/Lord_Howe",
			expr: "45 * 6 4 *", from: "2025-04-06", to: "2025-04-06",
			want: []string{
				"06 00:45 +1100", "06 01:45 +1100", "06 01:45 +1030", "06 02:45 +1030", "06 03:45 +1030",
				"06 04:45 +1030", "06 05:45 +1030", "06 06:45 +1030", "06 07:45 +1030", "06 08:45 +1030",
				"06 09:45 +1030", "06 10:45 +1030", "06 11:45 +1030", "06 12:45 +1030", "06 13:45 +1030",
				"06 14:45 +1030", "06 15:45 +1030", "06 16:45 +1030", "06 17:45 +1030", "06 18:45 +1030",
				"06 19:45 +1030", "06 20:45 +1030", "06 21:45 +1030", "06 22:45 +1030", "06 23:45 +1030",
			},
		},
		{
			name: "skipped midnight", zone: "America/Sao_Paulo",
			expr: "0 0 * * *", from: "2018-11-03", to: "2018-11-05",
			want: []string{"03 00:00 -0300", "04 01:00 -0200", "05 00:00 -0200"},
		},
		{
			name: "23:00 to 24:00 repeats", zone: "America/Sao_Paulo",
			expr: "30 23 * * *", from: "2019-02-16", to: "2019-02-17",
			want: []string{"16 23:30 -0200", "17 23:30 -0300"},
		},
		{
			name: "00:01 becomes 23:01", zone: "America/St_Johns",
			expr: "30 23 * * *", from: "2010-11-06", to: "2010-11-07",
			want: []string{"06 23:30 -0230", "07 23:30 -0330"},
		},
		{
			name: "repeated midnight", zone: "America/St_Johns",
			expr: "0 0 * * *", from: "2010-11-06", to: "2010-11-08",
			want: []string{"06 00:00 -0230", "07 00:00 -0230", "08 00:00 -0330"},
		},
		{
			name: "December 30 is skipped", zone: "Pacific/Apia",
			expr: "30 2 * * *", from: "2011-12-29", to: "2011-12-31",
			want: []string{"29 02:30 -1000", "31 02:30 +1400"},
		},
		{
			name: "only day is skipped", zone: "Pacific/Apia",
			expr: "0 0 30 12 *", from: "2011-12-01", to: "2012-12-31",
			want: []string{"30 00:00 +1400"},
		},
		{
			name: "shorthand", zone: "Europe/Berlin",
			expr: "@daily", from: "2025-03-29", to: "2025-03-31",
			want: []string{"29 00:00 +0100", "30 00:00 +0100", "31 00:00 +0200"},
		},
	} {
		t.Run(tt.zone+"/"+tt.name, func(t *testing.T) {
			loc := zonetest.Embedded(t, tt.zone)
			from, _ := time.ParseInLocation(time.DateOnly, tt.from, loc)
			to, _ := time.ParseInLocation(time.DateOnly, tt.to, loc)

			var got []string
			for _, at := range ticksBetween(t, Parse(tt.expr, loc), from.Add(-time.Hour), to.AddDate(0, 0, 1)) {
				if date := at.Format(time.DateOnly); date >= tt.from && date <= tt.to {
					got = append(got, at.Format("02 15:04 -0700"))
				}
			}

			assert.SliceEqual(t, got, tt.want)
		})
	}
}

func TestHourlyTicksInRepeatedHour(t *testing.T) {
	newYork := zonetest.Embedded(t, "America/New_York")
	hourly := Parse("@hourly", newYork)
	november := func(day int) time.Time { return time.Date(2025, time.November, day, 0, 0, 0, 0, newYork) }

	assert.Len(t, ticksBetween(t, hourly, november(1), november(2)), 24)
	assert.Len(t, ticksBetween(t, hourly, november(2), november(3)), 25)
	assert.Len(t, ticksBetween(t, hourly, november(3), november(4)), 24)
}

var zones = []string{
	"America/New_York", "Africa/Cairo", "Australia/Lord_Howe", "America/Sao_Paulo", "America/St_Johns",
	"Pacific/Apia", "Europe/Dublin", "Asia/Tehran", "Africa/Casablanca", "Antarctica/Troll", "Asia/Kathmandu", "UTC",
}

// The tick comes at the time in the expression, or at the first instant after a gap that contains that time.
func TestFixedTimeTicksOncePerLocalDay(t *testing.T) {
	clocks := []struct{ hour, minute int }{{0, 0}, {0, 30}, {1, 30}, {2, 15}, {2, 45}, {23, 30}}
	for _, zone := range zones {
		t.Run(zone, func(t *testing.T) {
			loc := zonetest.Embedded(t, zone)
			from, to := time.Date(2006, 1, 1, 0, 0, 0, 0, loc), time.Date(2042, 1, 1, 0, 0, 0, 0, loc)
			dates := localDays(from, to)

			for _, clock := range clocks {
				expr := Parse(fmt.Sprintf("%d %d * * *", clock.minute, clock.hour), loc)
				ticksByDate := make(map[string]int)
				for _, at := range ticksBetween(t, expr, from, to) {
					ticksByDate[at.Format(time.DateOnly)]++
					want := time.Date(at.Year(), at.Month(), at.Day(), clock.hour, clock.minute, 0, 0, time.UTC)
					if wallClock(at).Equal(want) {
						continue
					}
					if wasSkipped := wallClock(at.Add(-1)).Before(want) && wallClock(at).After(want); !wasSkipped {
						t.Fatalf("%s: got tick %s, want the given time or the end of a gap that contains it", expr, at)
					}
				}

				for _, date := range dates {
					if got := ticksByDate[date]; got != 1 {
						t.Fatalf("%s: got %d ticks on %s, want 1", expr, got, date)
					}
				}
				require.Equal(t, len(ticksByDate), len(dates), expr)
			}
		})
	}
}

// localDays returns the dates that exist in the time zone of from.
func localDays(from, to time.Time) (dates []string) {
	for at := from; at.Before(to); at = at.Add(6 * time.Hour) {
		if date := at.Format(time.DateOnly); !slices.Contains(dates[max(0, len(dates)-2):], date) {
			dates = append(dates, date)
		}
	}
	return dates
}

// Next returns a later time, and the same time from every instant in between.
func FuzzCron(f *testing.F) {
	const beforeDST = 1741500000 // an hour before the change in New York on March 9, 2025
	for _, text := range []string{
		"30 2 * * *", "*/15 8-18/2 1,15 JAN-MAR MON-FRI", "0 0 29 2 *", "0 0 31 2 *",
		"@weekly", "5/3 * * * *", "0 0 * * FRI-SUN", "- , / *",
	} {
		f.Add(text, uint8(0), int64(beforeDST))
	}

	f.Fuzz(func(t *testing.T, text string, zone uint8, seconds int64) {
		expr := Parse(text, zonetest.Embedded(t, zones[int(zone)%len(zones)]))
		from := time.Unix(seconds%4e9, seconds%1e9)

		next := expr.Next(from).UTC()

		if expr.err != nil {
			assert.Equal(t, next, time.Time{}, "an invalid expression has no ticks", expr.err)
			return
		}
		require.Greater(t, next.Sub(from), 0, expr, from)
		halfway := from.Add(next.Sub(from) / 2)
		assert.Equal(t, expr.Next(halfway).UTC(), next, expr, halfway)
		assert.Equal(t, expr.Next(next.Add(-1)).UTC(), next, expr)
		assert.Greater(t, expr.Next(next).Sub(next), 0, expr, next)
	})
}

func TestDayFieldsSelectDates(t *testing.T) {
	for expr, want := range map[string]string{
		"0 0 13 * FRI":       "2025-06-06 2025-06-13 2025-06-20 2025-06-27 2025-07-04",
		"0 0 13 * *":         "2025-06-13 2025-07-13 2025-08-13 2025-09-13 2025-10-13",
		"0 0 */2 * 1":        "2025-06-09 2025-06-23 2025-07-07 2025-07-21 2025-08-11", // Mondays with an odd date
		"0 0 * * 7":          "2025-06-01 2025-06-08 2025-06-15 2025-06-22 2025-06-29",
		"0 0 * * sat-sun":    "2025-06-01 2025-06-07 2025-06-08 2025-06-14 2025-06-15",
		"0 0 * * 5-7":        "2025-06-01 2025-06-06 2025-06-07 2025-06-08 2025-06-13",
		"0 0 * * */3":        "2025-06-01 2025-06-04 2025-06-07 2025-06-08 2025-06-11",
		"0 0 29 2 *":         "2028-02-29 2032-02-29 2036-02-29 2040-02-29 2044-02-29",
		"0 0 29 FEB */7":     "2032-02-29 2060-02-29 2088-02-29 2128-02-29 2156-02-29", // on a Sunday
		"0 0 l 2 *":          "2026-02-28 2027-02-28 2028-02-29 2029-02-28 2030-02-28",
		"0 0 * * TUE#2":      "2025-06-10 2025-07-08 2025-08-12 2025-09-09 2025-10-14",
		"0 0 * 2 7#5":        "2032-02-29 2060-02-29 2088-02-29 2128-02-29 2156-02-29",
		"0 0 31 * *":         "2025-07-31 2025-08-31 2025-10-31 2025-12-31 2026-01-31",
		"0 0 31 2 MON":       "2026-02-02 2026-02-09 2026-02-16 2026-02-23 2027-02-01", // or a Monday
		" 0  0 1 jan,DEC * ": "2025-12-01 2026-01-01 2026-12-01 2027-01-01 2027-12-01",
	} {
		t.Run(expr, func(t *testing.T) {
			parsed := Parse(expr, time.UTC)
			require.NoError(t, parsed.err)
			at := time.Date(2025, 5, 31, 12, 0, 0, 0, time.UTC)

			var got []string
			for range 5 {
				at = parsed.Next(at)
				got = append(got, at.Format(time.DateOnly))
			}

			assert.Equal(t, strings.Join(got, " "), want)
		})
	}
}

func TestParseErrorNamesFieldAndValidValues(t *testing.T) {
	for expr, want := range map[string]string{
		"":                "found 0 fields, expected 5: minute, hour, day of the month, month, day of the week",
		"* * * *":         "found 4 fields",
		"0 * * * * *":     "found 6 fields",
		"0 30 2 * * *":    "remove the leading seconds field",
		"0 0 2 * * ? *":   "or the trailing year",
		"60 * * * *":      `minute "60": 60 is out of range; valid values: 0-59`,
		"* 24 * * *":      `hour "24": 24 is out of range; valid values: 0-23`,
		"* * 0 * *":       `day of the month "0": 0 is out of range; valid values: 1-31`,
		"* * * FOO *":     `month "FOO": "FOO" is not a number; valid values: 1-12, JAN-DEC`,
		"* * * * 8":       `day of the week "8": 8 is out of range; valid values: 0-7, SUN-SAT`,
		"* * * * ANM":     `"ANM" is not a number`,
		"1,,2 * * * *":    `minute "1,,2": "" is not a number`,
		"30-10 * * * *":   `the range 30-10 ends before it begins`,
		"* * * * FRI-MON": `the range FRI-MON ends before it begins`,
		"5/15 * * * *":    `a step requires a range, as in 5-59/15`,
		"*/0 * * * *":     `the step "0" is not a number from 1 to 60`,
		"0 */25 * * *":    `the step "25" is not a number from 1 to 24`,
		"*/x * * * *":     `the step "x" is not`,
		"-1 * * * *":      `"" is not a number`,
		"+1 * * * *":      `"+1" is not a number`,
		"1.5 * * * *":     `"1.5" is not a number`,
		"* * 15,last * *": "and L for the last day",
		"* * L-3 * *":     `"L" is not a number`,
		"L * * * *":       `"L" is not a number`,
		"* * * * 5L":      "FRI#L for the last Friday",
		"* * * * TUE#6":   `"6" after # is neither`,
		"* * * * 1-3#2":   `"1-3" is not a number`,
		"0 0 */31 * 2#2":  "never matches",
		"* * ? * *":       `"?" is not supported`,
		"0 0 31 2 *":      "never matches",
		"0 0 30,31 2 *":   "never matches",
		"0 0 31 4,6,9 *":  "never matches",
		"0 0 31 2 */2":    "never matches",
		"@reboot":         "unknown shorthand",
		"@every 90s":      "write every: 90s in a config file",
		"every day":       "write every: DURATION, such as 24h, in a config file",
		"Daily":           `as in "@daily"`,

		"CRON_TZ=Europe/Berlin 0 3 * * *": "remove CRON_TZ=Europe/Berlin, and set timezone: Europe/Berlin",
		"TZ=UTC @daily":                   "remove TZ=UTC, and set timezone: UTC",
	} {
		t.Run(expr, func(t *testing.T) { assert.ErrorContains(t, Parse(expr, time.UTC).err, want) })
	}
}

func TestParseRequiresExplicitZone(t *testing.T) {
	for _, loc := range []*time.Location{nil, time.Local} {
		assert.ErrorContains(t, Parse("* * * * *", loc).err, "zone", loc)
	}
}

// Quartz allows "?" in either day field: https://quartz-scheduler.org/api/2.1.7/org/quartz/CronTrigger.html
func TestQuestionMarkErrorGivesRemedy(t *testing.T) {
	for _, expr := range []string{"30 2 1 * ?", "30 2 ? * 2-6"} {
		err := Parse(expr, time.UTC).Check()

		assert.ErrorContains(t, err, `replace it with "*"`)
		assert.ErrorContains(t, err, "1 is Sunday in Quartz")
	}
}
