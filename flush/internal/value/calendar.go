package value

import (
	"encoding/json"
	"fmt"
	"regexp"
	"strings"
	"sync"
	"time"
)

// A Calendar parses local times and additional date and time formats. It is safe for concurrent use.
type Calendar struct {
	Zone  *time.Location // for times without a zone or offset; nil means UTC
	named sync.Map       // cache of the zones that appeared in values
}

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

// zoneName leaves out abbreviations: CST is a zone in China, and another one in America.
var zoneName = regexp.MustCompile(`^( | ?\[)[A-Z][a-zA-Z]+(/[A-Z][\w+-]+){1,2}]?$`)

// readOffset returns the offset from UTC in seconds that the text after a time of day stands for. wall is that
// time as if it were in UTC. A nil Calendar knows only offsets.
func (c *Calendar) readOffset(text string, wall int64) (int64, bool) {
	if text == "" && c != nil && c.Zone != nil {
		return offsetIn(c.Zone, wall), true
	}
	if offset, ok := parseOffset(text); ok || c == nil {
		return offset, ok
	}
	if known, ok := c.named.Load(text); ok {
		return offsetIn(known.(*time.Location), wall), true
	}
	if !zoneName.MatchString(text) {
		return 0, false
	}
	text = strings.Clone(text) // it may be a piece of a large value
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
	const day = 24 * 60 * 60
	before := offsetAt(wall - day)
	after := offsetAt(wall + day)
	if before != after && offsetAt(wall-before) != before && offsetAt(wall-after) == after {
		return after
	}
	return before
}

// normalize converts 20261225, 2026/12/25 and Jackson's [2026,12,25,18,30] to ISO format. Other input is unchanged.
func (c *Calendar) normalize(s string) string {
	switch {
	case c == nil || len(s) < 8:
		return s
	case s[4] == '/' && s[7] == '/':
		return strings.Replace(s, "/", "-", 2)
	case s[0] != '[':
		return addDashes(s)
	}
	var n []uint32 // year, month, day, hour, minute, second, nanosecond
	if err := json.Unmarshal([]byte(s), &n); err != nil {
		return s
	}
	if strings.Contains(s, "null") { // decoded as 0
		return s
	}
	switch {
	case len(n) == 3:
		return fmt.Sprintf("%04d-%02d-%02d", n[0], n[1], n[2])
	case len(n) == 5, len(n) == 6, len(n) == 7 && n[6] < 1e9:
		n = append(n, 0, 0)
		return fmt.Sprintf("%04d-%02d-%02dT%02d:%02d:%02d.%09d", n[0], n[1], n[2], n[3], n[4], n[5], n[6])
	}
	return s
}

// addDashes returns a day such as 20261225 as 2026-12-25, and other texts unchanged.
func addDashes(s string) string {
	if len(s) != len("20060102") {
		return s
	}
	day := s[:4] + "-" + s[4:6] + "-" + s[6:]
	if _, _, _, ok := parseDay(day); !ok {
		return s
	}
	return day
}

// hourInName has only years from 2000 to 2099, because ten digits that begin with 1 are seconds since 1970.
var hourInName = regexp.MustCompile(`^(20\d\d)-?(0[1-9]|1[0-2])-?([0-3]\d)[-T _:]?([01]\d|2[0-3])$`)

// NormalizeHour returns an hour such as 2026010215 or 2026-01-02T15 as a timestamp, and other texts unchanged.
func NormalizeHour(s string) string { return hourInName.ReplaceAllString(s, "${1}-${2}-${3}T${4}:00") }

// FromClock returns a moment as a value of a Timestamp or Date.
func (t Type) FromClock(now time.Time, c *Calendar) any {
	now = now.UTC()
	if t.Kind == Timestamp {
		return now.Truncate(time.Microsecond)
	}
	if c != nil && c.Zone != nil {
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
