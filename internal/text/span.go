package text

import (
	"fmt"
	"time"
)

// Span formats a duration using its two largest units.
func Span(d time.Duration) string {
	var large, small time.Duration
	units := ""
	switch d = max(0, d); {
	case d < 10*time.Second || d >= 48*time.Hour:
		return Duration(d)
	case d < time.Hour:
		d = d.Round(time.Second)
		large, small, units = d/time.Minute, d%time.Minute/time.Second, "ms"
	default:
		d = d.Round(time.Minute)
		large, small, units = d/time.Hour, d%time.Hour/time.Minute, "hm"
	}

	switch {
	case large == 0:
		return fmt.Sprintf("%d%c", small, units[1])
	case small == 0:
		return fmt.Sprintf("%d%c", large, units[0])
	}

	return fmt.Sprintf("%d%c%d%c", large, units[0], small, units[1])
}

// IsDue reports whether t has passed, or is too close for a countdown.
func IsDue(t, now time.Time) bool { return t.Sub(now) < 50*time.Millisecond }

// Countdown describes when t is, as in "in 5m" or "now".
func Countdown(t, now time.Time) string {
	if IsDue(t, now) {
		return "now"
	}

	return "in " + Span(t.Sub(now))
}
