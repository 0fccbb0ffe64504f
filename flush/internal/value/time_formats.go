package value

import (
	"encoding/json"
	"fmt"
	"regexp"
	"strings"
)

// normalize rewrites the extra formats that a Calendar enables to the ISO format that the parsers expect:
// 20261225, 2026/12/25 and [2026,12,25] all become 2026-12-25. Other input is unchanged.
func (c *Calendar) normalize(s string) string {
	const shortestFormat = "20060102"
	if !c.HasExtraFormats() || len(s) < len(shortestFormat) {
		return s
	}

	if hasDateSeparators(s, '/') {
		return strings.Replace(s, "/", "-", 2)
	}
	if strings.HasPrefix(s, "[") {
		return normalizeTimeArray(s)
	}
	return addDashes(s)
}

// normalizeTimeArray converts an array such as [2026,12,25,18,30], which the Java library Jackson writes for a date or
// time, to ISO format. Other input is unchanged.
func normalizeTimeArray(s string) string {
	var elements []uint32
	if err := json.Unmarshal([]byte(s), &elements); err != nil {
		return s
	}
	// Unmarshal leaves a null element at 0, which would pass for a real value.
	if strings.Contains(s, "null") {
		return s
	}

	// The array may end after the day, the minute or the second. The missing elements are 0.
	var padded [7]uint32
	copy(padded[:], elements)
	year, month, day := padded[0], padded[1], padded[2]
	hour, minute, second, nanos := padded[3], padded[4], padded[5], padded[6]
	if nanos >= 1e9 {
		return s
	}

	switch len(elements) {
	case 3:
		return fmt.Sprintf("%04d-%02d-%02d", year, month, day)
	case 5, 6, 7:
		return fmt.Sprintf("%04d-%02d-%02dT%02d:%02d:%02d.%09d", year, month, day, hour, minute, second, nanos)
	}
	return s
}

// hourInName matches a date and hour as they appear in Redis key names. It accepts only the years 2000 to 2099, because
// ten digits that begin with 1 are a Unix timestamp.
var hourInName = regexp.MustCompile(`^` +
	`(20\d\d)-?` + // year
	`(0[1-9]|1[0-2])-?` + // month
	`([0-3]\d)[-T _:]?` + // day
	`([01]\d|2[0-3])$`) // hour

// NormalizeHour returns an hour such as 2026010215 or 2026-01-02T15 as a timestamp, and other texts unchanged.
func NormalizeHour(s string) string { return hourInName.ReplaceAllString(s, "${1}-${2}-${3}T${4}:00") }
