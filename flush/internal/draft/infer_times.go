package draft

import (
	"regexp"
	"strconv"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// This file recognizes dates and times among a piece's sampled values.

var (
	// calendar matches a day (2026-01-02 or 20260102), an hour (2026010215), a month (2026-01) or a week
	// (2026-W01).
	calendar = regexp.MustCompile(`^20\d\d(` +
		`[-/_]?(0[1-9]|1[0-2])[-/_]?[0-3]\d` + // a month and day,
		`([-T _]?[0-2]\d([0-5]\d)?)?` + // with an optional hour and minute,
		`|[-/_](0[1-9]|1[0-2]|W\d\d)` + // or only a month or week
		`)$`)

	compactDay   = regexp.MustCompile(`^20\d\d(0[1-9]|1[0-2])[0-3]\d$`)     // 20260102
	dayAndTime   = regexp.MustCompile(`^\d{4}[-/]\d\d[-/]\d\d[T ]`)         // 2026-01-02 15:04
	dayOrMonth   = regexp.MustCompile(`^20\d\d(-\d\d|[-/]?\d\d[-/]?\d\d)$`) // 2026-01-02 or 2026-01
	yearAndMonth = regexp.MustCompile(`^20\d\d-\d\d$`)                      // 2026-01
)

// isCalendar reports whether the values are days, hours, weeks or months.
func (p *piece) isCalendar() bool { return p.allMatch(calendar) }

func (p *piece) areUnixTimes() bool { return p.unitOfTime() != notUnixTime }

func (p *piece) areTimes() bool { return p.areUnixTimes() || p.allMatch(dayAndTime) }

// notUnixTime is the unit of values that aren't Unix times. RFC3339 is the only unit that stands for text.
const notUnixTime = value.RFC3339

// unixTimeUnits lists the units in which a Unix time may be counted.
var unixTimeUnits = []struct {
	unit      value.Unit
	perSecond float64
}{
	{unit: value.Seconds, perSecond: 1},
	{unit: value.Millis, perSecond: 1e3},
	{unit: value.Micros, perSecond: 1e6},
	{unit: value.Nanos, perSecond: 1e9},
}

// unitOfTime returns the unit in which most values are plausible Unix times, or notUnixTime if there is none.
func (p *piece) unitOfTime() value.Unit {
	// The hour 2026010215 and a snowflake ID are in the range of Unix times, so rule them out first.
	if p.isCalendar() || lastOf(words(p.name)) == "id" {
		return notUnixTime
	}

	for _, candidate := range unixTimeUnits {
		// A 19-digit number in a name can't be told from a snowflake ID.
		if candidate.unit == value.Nanos && p.isPartOfName() {
			continue
		}
		inRange := func(v string) bool {
			n, err := strconv.ParseFloat(v, 64)
			return err == nil && isUnixTime(n, candidate.perSecond)
		}
		if p.mostly(inRange) {
			return candidate.unit
		}
	}
	return notUnixTime
}

func isUnixTime(n, unitsPerSecond float64) bool {
	const year2001, year2096 = 1e9, 4e9
	return n >= year2001*unitsPerSecond && n < year2096*unitsPerSecond
}
