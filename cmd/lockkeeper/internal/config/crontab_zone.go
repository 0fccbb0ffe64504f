package config

import (
	"fmt"
	"slices"
	"time"

	"github.com/lockkeeper/lockkeeper/schedule"
)

// A container often mounts the host's /etc/localtime, but keeps its image's zone name. Cron follows the file, whereas
// schedulers need a name that they can compare. An entry for 09:00 would then run at 18:00 in Tokyo.

// zoneShifts are the differences between the UTC offsets of two time zones. The zero value means that there are none.
type zoneShifts struct {
	today time.Duration
	later []time.Duration // the other ones in the coming year
}

// findZoneShifts compares two time zones, each of which may be nil.
func findZoneShifts(named, local *time.Location, now time.Time) (shifts zoneShifts) {
	if named == nil || local == nil {
		return shifts
	}

	shiftAt := func(at time.Time) time.Duration {
		_, namedOffset := at.In(named).Zone()
		_, localOffset := at.In(local).Zone()
		return time.Duration(localOffset-namedOffset) * time.Second
	}

	shifts.today = shiftAt(now)
	for day := range 366 {
		if shift := shiftAt(now.AddDate(0, 0, day)); shift != shifts.today && !slices.Contains(shifts.later, shift) {
			shifts.later = append(shifts.later, shift)
		}
	}

	return shifts
}

// movesTicks reports whether shifting the time zone changes when a job is due. It doesn't for */5 * * * *.
func movesTicks(when schedule.When, shift time.Duration, now time.Time) bool {
	if shift == 0 {
		return false
	}

	const step = 7*time.Hour + 7*time.Minute // visits each minute, hour and day
	for at := now; at.Before(now.AddDate(1, 0, 0)); at = at.Add(step) {
		if !when.Next(at.Add(shift)).Equal(when.Next(at).Add(shift)) {
			return true
		}
	}

	return false
}

// checkZone reports the first entry that cron would run at other times today, and the first one before it whose times
// will differ later in the year.
func (r *crontabReader) checkZone(when schedule.When) {
	const remedy = "name the intended zone above the first entry, as in CRON_TZ=Europe/Berlin"
	now := time.Now()
	isMoved := func(shift time.Duration) bool { return movesTicks(when, shift, now) }
	switch {
	case isMoved(r.zoneShifts.today):
		message := fmt.Sprintf("this entry's times are in %s, but %s contains another time zone; %s", r.Location, r.LocalTime, remedy)
		r.schedule.ZoneError = &Error{Line: r.number, Column: 1, Message: message}
		r.note("%s", message)
		r.zoneShifts = zoneShifts{}
	case slices.ContainsFunc(r.zoneShifts.later, isMoved):
		r.note("this entry's times are in %s, but the zone in %s differs later in the year; %s", r.Location, r.LocalTime, remedy)
		r.zoneShifts.later = nil
	}
}
