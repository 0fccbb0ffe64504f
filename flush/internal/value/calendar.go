package value

import (
	"fmt"
	"regexp"
	"strings"
	"sync"
	"time"
)

// A Calendar holds a column's time zone, and enables extra input formats such as 2026/12/25 and IANA zone names. A nil
// Calendar is valid: it uses UTC and accepts none of the extra formats. A Calendar is safe for concurrent use.
type Calendar struct {
	Zone          *time.Location // for times without a zone or offset; nil means UTC
	IsStrict      bool           // disables the extra formats
	zonesBySuffix sync.Map       // caches the *time.Location for a suffix such as " Europe/Berlin"
}

// HasExtraFormats reports whether the calendar enables the extra formats.
func (c *Calendar) HasExtraFormats() bool { return c != nil && !c.IsStrict }

func (c *Calendar) hasZone() bool { return c != nil && c.Zone != nil }

// LoadZone loads an IANA time zone. It rejects the host's local zone, which may differ between workers.
func LoadZone(name string) (*time.Location, error) {
	zone, err := time.LoadLocation(name)
	if err != nil || zone == time.Local || name == "localtime" {
		return nil, fmt.Errorf("zone %s is unknown: use an IANA name such as Asia/Shanghai, Europe/Berlin or UTC", quote(name))
	}
	return zone, nil
}

// zoneName matches a suffix such as " Europe/Berlin" or "[Europe/Berlin]". It excludes abbreviations because they are
// ambiguous: CST is a zone in both China and America.
var zoneName = regexp.MustCompile(`^( | ?\[)[A-Z][a-zA-Z]+(/[A-Z][\w+-]+){1,2}]?$`)

// readOffset parses a timestamp's zone suffix, such as "", "+01:00" or " Europe/Berlin", and returns the UTC
// offset in seconds. A zone's offset depends on the date, so it also needs the timestamp's local time.
func (c *Calendar) readOffset(suffix string, wall wallTime) (int64, bool) {
	if suffix == "" && c.hasZone() {
		return wall.offsetIn(c.Zone), true
	}
	if offset, ok := parseOffset(suffix); ok {
		return offset, true
	}
	if zone, ok := c.loadNamedZone(suffix); ok {
		return wall.offsetIn(zone), true
	}
	return 0, false
}

// loadNamedZone loads and caches the zone that a suffix names. A nil or strict Calendar accepts no names.
func (c *Calendar) loadNamedZone(suffix string) (*time.Location, bool) {
	if !c.HasExtraFormats() {
		return nil, false
	}
	if cached, ok := c.zonesBySuffix.Load(suffix); ok {
		return cached.(*time.Location), true
	}
	if !zoneName.MatchString(suffix) {
		return nil, false
	}

	// The suffix may be a substring of a large value, which the cache must not keep in memory.
	suffix = strings.Clone(suffix)
	zone, err := LoadZone(strings.Trim(suffix, " []"))
	if err != nil {
		return nil, false
	}
	c.zonesBySuffix.Store(suffix, zone)
	return zone, true
}

// A wallTime is what a local clock shows, converted to Unix seconds as if that clock were in UTC.
type wallTime int64

// unix returns the real Unix time, given that the clock is offset seconds ahead of UTC.
func (w wallTime) unix(offset int64) int64 { return int64(w) - offset }

// offsetIn returns the UTC offset of zone when its clocks show w. Unlike time.Date, it guarantees that a time which a
// DST transition skips or repeats gets the offset from before the transition.
func (w wallTime) offsetIn(zone *time.Location) int64 {
	// No zone is a whole day from UTC, so these two samples enclose any transition at w.
	const day = 24 * 60 * 60
	before := offsetAt(zone, int64(w)-day)
	after := offsetAt(zone, int64(w)+day)
	if before == after {
		return before
	}

	// A repeated time occurs with both offsets. A skipped one, like 02:30 when the clocks jump from 02:00 to 03:00,
	// occurs with neither. Both get the earlier offset.
	if w.occursWithOffset(zone, after) && !w.occursWithOffset(zone, before) {
		return after
	}
	return before
}

// occursWithOffset reports whether the clocks in zone ever show w while offset is in effect.
func (w wallTime) occursWithOffset(zone *time.Location, offset int64) bool {
	return offsetAt(zone, w.unix(offset)) == offset
}

// offsetAt returns how many seconds zone is ahead of UTC at a Unix time.
func offsetAt(zone *time.Location, unixSeconds int64) int64 {
	_, offset := time.Unix(unixSeconds, 0).In(zone).Zone()
	return int64(offset)
}

// FromClock converts the current time to a value of t, which must be a Timestamp or Date type.
func (t Type) FromClock(now time.Time, c *Calendar) any {
	now = now.UTC()
	if t.Kind == Timestamp {
		return now.Truncate(time.Microsecond)
	}
	if c.hasZone() {
		now = now.In(c.Zone)
	}
	return now.Format(time.DateOnly)
}

// ToWallClock returns the wall-clock time of v in zone, labeled as UTC. It returns v unchanged if v is not a time or
// zone is nil.
func ToWallClock(v any, zone *time.Location) any {
	at, isTime := v.(time.Time)
	if !isTime || zone == nil {
		return v
	}
	_, offset := at.In(zone).Zone()
	return at.Add(time.Duration(offset) * time.Second).UTC()
}

// FromWallClock is the inverse of ToWallClock. An ambiguous wall-clock time resolves to the earlier instant.
func FromWallClock(v any, zone *time.Location) any {
	wall, isTime := v.(time.Time)
	if !isTime || zone == nil {
		return v
	}
	offset := wallTime(wall.Unix()).offsetIn(zone)
	return wall.Add(-time.Duration(offset) * time.Second)
}
