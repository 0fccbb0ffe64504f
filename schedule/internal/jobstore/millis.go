package jobstore

import "time"

// Millis is a time as a job's state stores it, in Unix milliseconds. Zero means that the field is missing, so it is
// earlier than any real time.
type Millis int64

// MillisOf truncates t to the millisecond.
func MillisOf(t time.Time) Millis { return Millis(t.UnixMilli()) }

// Time returns m as a local time.
func (m Millis) Time() time.Time { return time.UnixMilli(int64(m)) }

// Sub returns the duration m-earlier.
func (m Millis) Sub(earlier Millis) time.Duration { return m.Time().Sub(earlier.Time()) }

// arg formats m as an argument of a script.
func (m Millis) arg() string { return digits(int64(m)) }
