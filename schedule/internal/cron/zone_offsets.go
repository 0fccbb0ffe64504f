package cron

import (
	"math"
	"time"
)

// Offsets are a place's offsets in a time zone database: an instant, the offset from UTC from then on,
// and so on for each change of the clocks; all in s.
type Offsets []int64

const (
	// zoneBefore and ZoneAfter are how much of a zone schedulers report, in s. zoneBefore is also how long
	// a tick is reported that ran at another host's time.
	zoneBefore = 3 * Day
	ZoneAfter  = 400 * Day
)

// OffsetsAt returns the offsets in this scheduler's database. The result is the same for a whole day.
func (c *Expr) OffsetsAt(now time.Time) Offsets {
	today := FloorDiv(now.Unix(), Day) * Day
	p := c.periodAt(today - zoneBefore)
	z := Offsets{today - zoneBefore, p.offset}
	for p.end < today+ZoneAfter {
		start := p.end
		p = c.periodAt(start)
		z = append(z, start, p.offset)
	}

	return z
}

// IsValid reports whether the zone that another scheduler reported is valid.
func (z Offsets) IsValid() bool {
	for i := 0; i+1 < len(z); i += 2 {
		isOutOfOrder := i > 0 && z[i] <= z[i-2]
		isTooLarge := z[i+1] > int64(maxOffset/time.Second) || z[i+1] < -int64(maxOffset/time.Second)
		if isOutOfOrder || isTooLarge {
			return false
		}
	}

	return len(z) >= 2 && len(z)%2 == 0
}

func (z Offsets) periodAt(at int64) period {
	i := 0
	for i+2 < len(z) && z[i+2] <= at {
		i += 2
	}

	p := period{start: min(at, z[i]), end: forever, offset: z[i+1]}
	if i+2 < len(z) {
		p.end = z[i+2]
	}

	return p
}

// DiffersFrom returns the first instant, from at on, at which the offsets differ, or math.MaxInt64.
func (z Offsets) DiffersFrom(other Offsets, at int64) int64 {
	for at < forever {
		a, b := z.periodAt(at), other.periodAt(at)
		if a.offset != b.offset {
			break
		}

		at = min(a.end, b.end)
	}

	return at
}

// With returns the expression as a host with these offsets reads it.
func (c *Expr) With(z Offsets) *Expr {
	there := *c
	there.zone = z
	return &there
}

// maxOffset is more than the offset of any place from UTC has ever been.
const maxOffset = 16 * time.Hour

// A period is a time in which a place has one offset from UTC.
type period struct {
	start, end int64 // in seconds since 1970; end is beyond the last instant
	offset     int64
}

// forever is the end of the last period.
const forever = math.MaxInt64

// periodAt returns the period that contains an instant. It ends after that instant, so a loop over periods always
// advances. Consecutive periods may have the same offset.
func (c *Expr) periodAt(at int64) period {
	if c.zone != nil {
		return c.zone.periodAt(at)
	}

	t := time.Unix(at, 0).In(c.location)
	_, offset := t.Zone()
	start, end := t.ZoneBounds()
	p := period{start: at, end: forever, offset: int64(offset)}
	if !start.IsZero() {
		p.start = start.Unix()
	}

	if !end.IsZero() {
		p.end = end.Unix()
	}

	// After a zone's last listed transition, ZoneBounds ends every year after 365 days, so on the last day of a leap
	// year it returns an end that isn't after t. The period really lasts until midnight UTC.
	if p.end <= at {
		p.end = (FloorDiv(at, Day) + 1) * Day
	}

	return p
}

// FloorDiv rounds down, also below 0.
func FloorDiv(a, b int64) int64 {
	q := a / b
	if a%b < 0 {
		q--
	}

	return q
}

// Local time is counted in seconds since 1970-01-01 00:00:00 on the local calendar, as a wall clock shows
// it, without its zone. A place has periods. In each, local time is real time plus one offset.

// Lengths of local time, in s.
const (
	minute = 60
	Day    = 24 * 60 * minute
)
