package draft

import (
	"regexp"
	"strconv"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

var (
	// compactDay matches 20260102. calendar also matches 2026-01-02, 2026010215, 2026-01 and 2026-W01.
	compactDay   = regexp.MustCompile(`^20\d\d(0[1-9]|1[0-2])[0-3]\d$`)
	calendar     = regexp.MustCompile(`^20\d\d([-/_]?(0[1-9]|1[0-2])[-/_]?[0-3]\d([-T _]?[0-2]\d([0-5]\d)?)?|[-/_](0[1-9]|1[0-2]|W\d\d))$`)
	dayAndTime   = regexp.MustCompile(`^\d{4}[-/]\d\d[-/]\d\d[T ]`)
	dayOrMonth   = regexp.MustCompile(`^20\d\d(-\d\d|[-/]?\d\d[-/]?\d\d)$`)
	yearAndMonth = regexp.MustCompile(`^20\d\d-\d\d$`)
	digitsOnly   = regexp.MustCompile(`^\d+$`)
)

// isCalendar reports whether the values are days, hours, weeks or months.
func (p *piece) isCalendar() bool { return p.allMatch(calendar) }

func (p *piece) areUnixTimes() bool { return p.unitOfTime() != notUnixTime }

func (p *piece) areTimes() bool { return p.areUnixTimes() || p.allMatch(dayAndTime) }

// notUnixTime is the unit of values that aren't Unix times. RFC3339 is the only unit that stands for text.
const notUnixTime = value.RFC3339

// unitOfTime returns the unit in which most values are plausible Unix times, or notUnixTime if there is none.
func (p *piece) unitOfTime() value.Unit {
	if p.isCalendar() || lastOf(words(p.name)) == "id" { // the hour 2026010215 and a snowflake ID look like Unix times
		return notUnixTime
	}
	perSecond := 1.0
	// The units are seconds, milliseconds, microseconds and nanoseconds, in that order.
	for unit := value.Seconds; unit <= value.Nanos; unit++ {
		if unit == value.Nanos && p.isPartOfName() {
			break // a 19-digit number in a name can't be told from a snowflake ID
		}
		inRange := func(v string) bool {
			n, _ := strconv.ParseFloat(v, 64)
			return isUnixTime(n, perSecond)
		}
		if p.mostly(inRange) {
			return unit
		}
		perSecond *= 1000
	}
	return notUnixTime
}

func isUnixTime(n, unitsPerSecond float64) bool {
	const year2001, year2096 = 1e9, 4e9
	return n >= year2001*unitsPerSecond && n < year2096*unitsPerSecond
}
