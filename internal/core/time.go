package core

import (
	"math"
	"time"
)

// An Instant is a moment on the clock of one process, in nanoseconds from an arbitrary origin. The clock never
// goes back, and it also runs while the machine is suspended if the system has such a clock.
type Instant int64

// Never is later than every other instant.
const Never Instant = math.MaxInt64

// Add returns the instant d after i. Never stays Never, and no result is later.
func (i Instant) Add(d time.Duration) Instant {
	if i == Never || d > 0 && i > Never-Instant(d) {
		return Never
	}
	return i + Instant(d)
}

// Sub returns the time from j to i.
func (i Instant) Sub(j Instant) time.Duration { return time.Duration(i - j) }

// Terms are the times that a hold was requested with.
type Terms struct {
	TTL    time.Duration // how long the key lives on the server without a renewal
	Margin time.Duration // taken off for clock-rate error and for stopping work
}

// validity returns for how long a hold may be relied on.
func (t Terms) validity() time.Duration { return t.TTL - t.Margin }

// Until returns the end of validity for a request sent at that instant. The server starts the TTL when it runs
// the request, which may be long before the reply arrives. So validity must not count from the reply.
func (t Terms) Until(sent Instant) Instant { return sent.Add(t.TTL - t.Margin) }

// renewInterval is RenewInterval, or less if a limit on the hold has left little more of the TTL than the margin.
func (t Terms) renewInterval() time.Duration { return min(RenewInterval(t.TTL), t.validity()/2) }

// Limited returns the terms of a lock that is held for longest at most; 0 is no limit. A long TTL is cut to what such a
// hold needs, so that the limit also frees the lock of a dead holder. The limit counts from the answer, which may be slow.
// Whole seconds let calls with similar limits pass the lock on.
func (t Terms) Limited(longest time.Duration) Terms {
	if longest > 0 && longest < t.TTL && t.TTL > waitTTL {
		t.TTL = min(t.TTL, (longest + maxRequestTime + t.Margin).Round(time.Second))
	}
	return t
}

// HandOff returns the terms of a hand-off. Its TTL is short, because the next process may have died
// unnoticed. But it is long enough for a live one, which has asked within the last Poll, to rely on the
// lock without asking again. The first renewal brings the whole TTL and margin.
func (t Terms) HandOff() Terms {
	margin := min(t.Margin, maxHandOffMargin)
	return Terms{TTL: min(t.TTL, margin+maxHandOffValidity), Margin: margin}
}

// backoff doubles from first with each failure, up to most.
func backoff(failures int, first, most time.Duration) time.Duration {
	d := first << min(failures, 16)
	return min(d, most)
}
