package cron

import (
	"fmt"
	"time"
)

// Machines may have different versions of the time zone database, and so different instants for one local
// time. Redis therefore keeps the local time of the last tick too: it is the same for all machines.

// A Mark describes the last tick that counts as done, if its job has a time zone.
type Mark struct {
	Last  int64 // the job's last tick as stored, in ms: ahead of the real tick, see MarkOf
	Tick  int64 // when the tick was due on the machine that ran it, in ms
	Local int64 // its local time, in s
}

func (m Mark) String() string {
	if m == (Mark{}) {
		return ""
	}
	return fmt.Sprintf("%d %d %d", m.Last, m.Tick, m.Local)
}

// ParseMark reads the String of a mark. Any other text is the zero mark.
func ParseMark(text string) (m Mark) {
	if n, err := fmt.Sscanf(text, "%d %d %d", &m.Last, &m.Tick, &m.Local); n != 3 || err != nil {
		return Mark{}
	}
	return m
}

// mostApart is the largest difference between two databases' instants for one local time. Only places
// that have moved across the date line have changed their clocks by more.
const mostApart = 3 * 60 * minute

// changes are the usual differences between two versions of a time zone, the most common first.
var changes = []int64{60 * minute, -60 * minute, 30 * minute, -30 * minute, 120 * minute, -120 * minute, mostApart, -mostApart}

// MarkOf returns the mark of a tick that runs at an instant, in ms. before is the mark of the same
// process's last tick, if known. A process that reads no marks uses only the last tick, and may have the
// same local time later. So the last tick is set ahead, by at most half the time to the next one.
func (c *Expr) MarkOf(tick int64, before Mark) Mark {
	at := tick / 1000
	local := c.localOf(at, before)
	ahead := int64(mostApart)
	if next, ok := c.fit(local+1, local+2*mostApart); ok {
		ahead = min(ahead, (next-local)/2)
	}
	if next := c.nextAfter(time.Unix(at, 0), local); !next.IsZero() {
		ahead = min(ahead, (next.Unix()-at)/2)
	}
	return Mark{Last: tick + 1000*ahead, Tick: tick, Local: local}
}

// LocalTime returns the local time at an instant.
func (c *Expr) LocalTime(at int64) int64 { return at + c.periodAt(at).offset }

// isTick reports whether the job runs at an instant, by this process's database.
func (c *Expr) isTick(at int64) bool { return c.Next(time.Unix(at-1, 0)).Unix() == at }

// localOf returns the local time of a tick that runs at an instant, perhaps by another machine's
// database. That database may still differ as it did at the last tick. If that time does not fit, and the
// instant is no tick here, localOf tries the usual differences, and then the next tick.
func (c *Expr) localOf(at int64, before Mark) int64 {
	local := c.LocalTime(at)
	if change := before.Local - c.LocalTime(before.Tick/1000); before != (Mark{}) {
		if _, ok := c.fit(local+change, local+change+1); ok {
			return local + change
		}
	}
	if c.isTick(at) {
		return local
	}
	for _, change := range changes {
		if _, ok := c.fit(local+change, local+change+1); ok {
			return local + change
		}
	}
	if next := c.Next(time.Unix(at, 0)).Unix(); next > at && next <= at+mostApart {
		return c.LocalTime(next)
	}
	return local
}

// DoneUntil returns the time up to which all ticks count as done after the tick with this mark.
func (c *Expr) DoneUntil(m Mark) time.Time {
	last := time.UnixMilli(m.Last).UTC()
	if c.everyHour && c.isTick(m.Tick/1000) {
		return last
	}
	if next := c.nextAfter(last, m.Local); !next.IsZero() {
		return next.Add(-time.Second).UTC()
	}
	return last
}

// OtherInstant returns when the tick with this mark was due by the offsets that With has set. isOther is false if it ran
// at that instant, or before the offsets begin.
func (c *Expr) OtherInstant(m Mark) (due time.Time, isOther bool) {
	at := m.Tick / 1000
	local := c.LocalTime(at)
	if at < c.zone[0] || local == m.Local || c.everyHour && c.isTick(at) {
		return time.Time{}, false
	}
	return time.Unix(at+m.Local-local, 0).UTC(), true
}
