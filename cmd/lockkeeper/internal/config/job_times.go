package config

import (
	"cmp"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/schedulerules"
	"github.com/lockkeeper/lockkeeper/schedule"
)

const noTimeZone = `no time zone is set; add a line such as "timezone: Europe/Berlin" or "timezone: UTC"`

// jobTimes reads a job's cron, every or at setting.
func (r *reader) jobTimes(c *Command, n *node, o map[string]entry) {
	if at, ok := o["at"]; ok {
		if clock, isTimeOfDay := parseTimeOfDay(at.value.Value); isTimeOfDay {
			r.suggestDailyCron(clock, o)
			return
		}
	}

	switch e := r.oneOf(n, o, `"cron" or "every", or "at" to run once`, "cron", "every", "at"); e.name {
	case "every":
		if d := r.duration(e, schedulerules.MinEvery); d > 0 {
			c.When = schedule.Every(d)
		}
	case "at":
		if at, ok := r.instant(e, c.Location); ok {
			c.When = schedule.At(at.In(cmp.Or(c.Location, time.UTC)))
			c.IsOneOff = true
			r.tryJob(e, schedule.Job{When: c.When, Jitter: c.Jitter})
		}
	case "cron":
		text := r.text(e)
		if text == "" {
			return
		}

		if c.Location == nil {
			r.fail(e.value, "cron: %s", noTimeZone)
			return
		}

		c.When = schedule.Cron(text, c.Location)
		r.tryJob(e, schedule.Job{When: c.When})
	}
}

// parseTimeOfDay parses a time without a date, such as 09:00 or 9pm.
func parseTimeOfDay(text string) (time.Time, bool) {
	value := strings.ToUpper(strings.ReplaceAll(text, " ", ""))
	for _, layout := range []string{"15:04", time.TimeOnly, time.Kitchen, "3PM"} {
		if clock, err := time.Parse(layout, value); err == nil {
			return clock, true
		}
	}

	return time.Time{}, false
}

// suggestDailyCron rejects an at setting without a date, whose author most likely wants a recurring job.
func (r *reader) suggestDailyCron(clock time.Time, o map[string]entry) {
	var replaced strings.Builder
	replaced.WriteString(`"at"`)
	for _, name := range []string{"every", "cron"} {
		if _, isSet := o[name]; isSet {
			replaced.WriteString(` and "` + name + `"`)
		}
	}

	r.fail(o["at"].value, `at: runs a job only once, and needs a date; to run it daily, replace %s with cron: "%d %d * * *"`,
		replaced.String(), clock.Minute(), clock.Hour())
}

// instant reads a time that ends in an offset or "UTC", or a local time in zone, which may be nil. Seconds are optional.
func (r *reader) instant(e entry, zone *time.Location) (time.Time, bool) {
	text, ok := r.literal(e)
	if !ok {
		return time.Time{}, false
	}

	value := strings.NewReplacer("UTC", "Z", "T", " ").Replace(strings.ToUpper(text))
	for _, layout := range []string{"2006-01-02 15:04", time.DateTime} {
		for _, offset := range []string{"Z07:00", " Z07:00", "Z0700", " Z0700"} {
			if at, err := time.Parse(layout+offset, value); err == nil {
				return at, true
			}
		}

		if local, err := time.Parse(layout, value); err == nil {
			return r.resolveLocalTime(e, local, zone)
		}
	}

	r.fail(e.value, "%s: invalid time %q; use a date and time such as 2027-03-01 09:00 or 2027-03-01T09:00:00+01:00, "+
		`or "cron" for a recurring job`, e.name, text)
	return time.Time{}, false
}

// resolveLocalTime returns the only instant at which the clocks in zone show local, which was parsed as UTC.
func (r *reader) resolveLocalTime(e entry, local time.Time, zone *time.Location) (time.Time, bool) {
	if zone == nil {
		r.fail(e.value, "%s: %s", e.name, noTimeZone)
		return time.Time{}, false
	}

	var instants []time.Time
	for _, days := range []int{-1, 1} { // try the UTC offsets before and after any clock change
		_, offset := local.AddDate(0, 0, days).In(zone).Zone()
		at := local.Add(-time.Duration(offset) * time.Second).In(zone)
		if _, actual := at.Zone(); actual == offset {
			instants = append(instants, at)
		}
	}

	switch {
	case len(instants) == 0:
		r.fail(e.value, "%s: %s doesn't exist in %s, because the clocks go forward; choose another time", e.name, e.value.Value, zone)
	case len(instants) == 2 && !instants[0].Equal(instants[1]):
		r.fail(e.value, "%s: %s occurs twice in %s, because the clocks go back; use %s or %s",
			e.name, e.value.Value, zone, instants[0].Format(time.RFC3339), instants[1].Format(time.RFC3339))
	default:
		return instants[0], true
	}

	return time.Time{}, false
}

// location reads a time zone. On error it returns UTC, so that validation can continue.
func (r *reader) location(e entry) *time.Location {
	text := r.text(e)
	if text == "" {
		return time.UTC
	}

	loc, err := time.LoadLocation(text)
	if err != nil || loc == time.Local {
		r.fail(e.value, "timezone: unknown time zone %q; use a name such as Europe/Berlin, America/New_York or UTC", text)
		return time.UTC
	}

	return loc
}
