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
	Zone  *time.Location // for times without a zone or offset; nil means UTC
	named sync.Map       // cache of the zones that appeared in values
}

func (c *Calendar) hasZone() bool { return c != nil && c.Zone != nil }

// LoadZone loads an IANA time zone. It rejects the host's local zone, which may differ between workers.
func LoadZone(name string) (*time.Location, error) {
	zone, err := time.LoadLocation(name)
	if err != nil {
		return nil, errUnknownZone(name)
	}
	if zone == time.Local || name == "localtime" {
		return nil, errUnknownZone(name)
	}
	return zone, nil
}

func errUnknownZone(name string) error {
	return fmt.Errorf("zone %s is unknown: use an IANA name such as Asia/Shanghai, Europe/Berlin or UTC", quote(name))
}

// zoneName matches a suffix such as " Europe/Berlin" or "[Europe/Berlin]". It excludes abbreviations because they are
// ambiguous: CST is a zone in both China and America.
var zoneName = regexp.MustCompile(`^( | ?\[)[A-Z][a-zA-Z]+(/[A-Z][\w+-]+){1,2}]?$`)

// readOffset parses a timestamp's zone suffix, such as "", "+01:00" or " Europe/Berlin", and returns the UTC offset in
// seconds. A zone's offset depends on the date, so wall gives the timestamp's local time, converted to Unix seconds as
// if it were UTC.
func (c *Calendar) readOffset(text string, wall int64) (int64, bool) {
	if text == "" && c.hasZone() {
		return offsetIn(c.Zone, wall), true
	}
	if offset, ok := parseOffset(text); ok || c == nil { // a nil Calendar doesn't accept zone names
		return offset, ok
	}
	if known, ok := c.named.Load(text); ok {
		return offsetIn(known.(*time.Location), wall), true
	}
	if !zoneName.MatchString(text) {
		return 0, false
	}
	text = strings.Clone(text) // so that the cache doesn't retain the large value that text may be part of
	named, err := LoadZone(strings.Trim(text, " []"))
	if err != nil {
		return 0, false
	}
	c.named.Store(text, named)
	return offsetIn(named, wall), true
}

// offsetIn returns the UTC offset of a local time. A time that is skipped or repeated by a DST transition gets the offset
// from before the transition, which time.Date does not guarantee.
func offsetIn(zone *time.Location, wall int64) int64 {
	offsetAt := func(moment int64) int64 {
		_, offset := time.Unix(moment, 0).In(zone).Zone()
		return int64(offset)
	}
	// wall is less than a day from the instant that it denotes, so these two samples enclose any transition there.
	const day = 24 * 60 * 60
	before := offsetAt(wall - day)
	after := offsetAt(wall + day)
	// An offset is valid if the zone uses it at the resulting instant. Both are valid for a repeated time, and neither
	// is for a skipped one.
	isValid := func(offset int64) bool { return offsetAt(wall-offset) == offset }
	if before != after && !isValid(before) && isValid(after) {
		return after
	}
	return before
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
	return wall.Add(-time.Duration(offsetIn(zone, wall.Unix())) * time.Second)
}
