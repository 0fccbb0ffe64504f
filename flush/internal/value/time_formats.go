package value

import (
	"encoding/json"
	"fmt"
	"regexp"
	"strings"
)

// normalize converts 20261225, 2026/12/25 and Jackson's [2026,12,25,18,30] to ISO format. Other input is unchanged.
func (c *Calendar) normalize(s string) string {
	switch {
	case c == nil || len(s) < len("20060102"): // the shortest format
		return s
	case s[4] == '/' && s[7] == '/':
		return strings.Replace(s, "/", "-", 2)
	case s[0] == '[':
		return normalizeTimeArray(s)
	}
	return addDashes(s)
}

// normalizeTimeArray converts an array such as [2026,12,25,18,30], which the Java library Jackson writes for a date or
// time, to ISO format. Other input is unchanged.
func normalizeTimeArray(s string) string {
	var n []uint32 // year, month, day, hour, minute, second, nanosecond
	if err := json.Unmarshal([]byte(s), &n); err != nil {
		return s
	}
	if strings.Contains(s, "null") { // Unmarshal leaves a null element at 0, which would pass for a real value
		return s
	}
	switch {
	case len(n) == 3:
		return fmt.Sprintf("%04d-%02d-%02d", n[0], n[1], n[2])
	case len(n) == 5, len(n) == 6, len(n) == 7 && n[6] < 1e9:
		n = append(n, 0, 0) // the second and the nanosecond are optional
		return fmt.Sprintf("%04d-%02d-%02dT%02d:%02d:%02d.%09d", n[0], n[1], n[2], n[3], n[4], n[5], n[6])
	}
	return s
}

// hourInName matches a date and hour as they appear in Redis key names. It accepts only the years 2000 to 2099, because
// ten digits that begin with 1 are a Unix timestamp.
var hourInName = regexp.MustCompile(`^(20\d\d)-?(0[1-9]|1[0-2])-?([0-3]\d)[-T _:]?([01]\d|2[0-3])$`)

// NormalizeHour returns an hour such as 2026010215 or 2026-01-02T15 as a timestamp, and other texts unchanged.
func NormalizeHour(s string) string { return hourInName.ReplaceAllString(s, "${1}-${2}-${3}T${4}:00") }
