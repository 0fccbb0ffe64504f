package cron

import (
	"fmt"
	"time"
)

// Hosts with different versions of the time zone database can resolve one local time to different instants. Redis
// therefore also stores the last tick's local time, on which all hosts agree.

// A ZonedTick is the last done tick of a job with a time zone.
type ZonedTick struct {
	Last  int64 // the stored 'last' field in Unix ms, which ZonedTickAt sets ahead of Tick
	Tick  int64 // when the tick was due on the host that ran it, in ms
	Local int64 // its local time, in s
}

func (m ZonedTick) String() string {
	if m == (ZonedTick{}) {
		return ""
	}

	return fmt.Sprintf("%d %d %d", m.Last, m.Tick, m.Local)
}

// ParseZonedTick is the inverse of String. It returns the zero value for malformed text.
func ParseZonedTick(text string) (m ZonedTick) {
	if n, err := fmt.Sscanf(text, "%d %d %d", &m.Last, &m.Tick, &m.Local); n != 3 || err != nil {
		return ZonedTick{}
	}

	return m
}

// maxZoneShift is the most by which two databases can disagree about a local time. Only zones that moved across the
// date line have shifted further.
const maxZoneShift = 3 * 60 * minute

// commonZoneShifts are the usual differences between two versions of a time zone, the most common first.
var commonZoneShifts = []int64{60 * minute, -60 * minute, 30 * minute, -30 * minute, 120 * minute, -120 * minute, maxZoneShift, -maxZoneShift}

// ZonedTickAt returns the ZonedTick for a tick in Unix ms. before is the same scheduler's previous tick, if known.
//
// Last is set ahead by up to half the time to the next tick. Otherwise, resuming the job right after this tick would
// advance Last and invalidate Local, and a host that reaches the same local time later would repeat the tick.
func (c *Expr) ZonedTickAt(tick int64, before ZonedTick) ZonedTick {
	at := tick / 1000
	local := c.localOf(at, before)
	ahead := int64(maxZoneShift)
	if next, ok := c.fit(local+1, local+2*maxZoneShift); ok {
		ahead = min(ahead, (next-local)/2)
	}

	if next := c.nextAfter(time.Unix(at, 0), local); !next.IsZero() {
		ahead = min(ahead, (next.Unix()-at)/2)
	}

	return ZonedTick{Last: tick + 1000*ahead, Tick: tick, Local: local}
}

// LocalTime returns the local time at an instant.
func (c *Expr) LocalTime(at int64) int64 { return at + c.periodAt(at).offset }

// isTick reports whether the job runs at an instant, by this scheduler's database.
func (c *Expr) isTick(at int64) bool { return c.Next(time.Unix(at-1, 0)).Unix() == at }

// localOf returns the local time of a tick that another host's database may have resolved. It tries the shift seen at
// the previous tick, then no shift, then the common shifts, and finally the next tick.
func (c *Expr) localOf(at int64, before ZonedTick) int64 {
	local := c.LocalTime(at)
	if change := before.Local - c.LocalTime(before.Tick/1000); before != (ZonedTick{}) {
		if _, ok := c.fit(local+change, local+change+1); ok {
			return local + change
		}
	}

	if c.isTick(at) {
		return local
	}

	for _, change := range commonZoneShifts {
		if _, ok := c.fit(local+change, local+change+1); ok {
			return local + change
		}
	}

	if next := c.Next(time.Unix(at, 0)).Unix(); next > at && next <= at+maxZoneShift {
		return c.LocalTime(next)
	}

	return local
}

// DoneUntil returns the time up to which all ticks are done once m has run.
func (c *Expr) DoneUntil(m ZonedTick) time.Time {
	last := time.UnixMilli(m.Last).UTC()
	if c.everyHour && c.isTick(m.Tick/1000) {
		return last
	}

	if next := c.nextAfter(last, m.Local); !next.IsZero() {
		return next.Add(-time.Second).UTC()
	}

	return last
}

// OtherInstant returns when m was due according to the offsets passed to With. isOther is false if m ran at that
// instant, or predates the offsets.
func (c *Expr) OtherInstant(m ZonedTick) (due time.Time, isOther bool) {
	at := m.Tick / 1000
	local := c.LocalTime(at)
	if at < c.zone[0] || local == m.Local || c.everyHour && c.isTick(at) {
		return time.Time{}, false
	}

	return time.Unix(at+m.Local-local, 0).UTC(), true
}
