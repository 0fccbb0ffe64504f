package core

import (
	"math"
	"time"
)

// An Instant is a point on one process's clock, in nanoseconds from an arbitrary origin. The clock is monotonic, and
// keeps running while the machine is suspended if the system provides such a clock.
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

// Terms are the TTL and safety margin that a hold was requested with.
type Terms struct {
	TTL    time.Duration // how long the key lives on the server without a renewal
	Margin time.Duration // subtracted to allow for clock drift and for stopping work
}

// validity returns for how long a hold may be relied on.
func (t Terms) validity() time.Duration { return t.TTL - t.Margin }

// Until returns the end of validity for a request sent at that instant. The server starts the TTL when it runs
// the request, which may be long before the reply arrives. So validity must not count from the reply.
func (t Terms) Until(sent Instant) Instant { return sent.Add(t.TTL - t.Margin) }

// renewInterval is RenewInterval, but at most half the validity, because Limited can cut the TTL almost to the margin.
func (t Terms) renewInterval() time.Duration { return min(RenewInterval(t.TTL), t.validity()/2) }

// Limited returns the terms of a lock with WithMaxHold; 0 means no limit. If the holder dies, only the TTL frees the
// lock, so a long TTL is reduced to what the hold needs: maxHold, the margin, and the time for a slow reply, since
// maxHold counts from the reply. A TTL of up to timeoutTTLCap (10 s) frees the lock soon anyway, and is unchanged.
//
// Calls within a process hand a lock to each other only if their Terms are equal. Rounding to seconds makes the Terms
// equal for similar limits.
func (t Terms) Limited(maxHold time.Duration) Terms {
	if maxHold > 0 && maxHold < t.TTL && t.TTL > timeoutTTLCap {
		t.TTL = min(t.TTL, (maxHold + maxRequestTime + t.Margin).Round(time.Second))
	}

	return t
}

// Handoff returns the terms of a handoff. Its TTL is short, because the next process may have died unnoticed, but long
// enough for a live one, which has polled within the last Poll interval, to rely on the lock without another request.
// The first renewal sets the full TTL and margin.
func (t Terms) Handoff() Terms {
	margin := min(t.Margin, maxHandoffMargin)
	return Terms{TTL: min(t.TTL, margin+maxHandoffValidity), Margin: margin}
}

// backoff doubles from first with each failure, up to most.
func backoff(failures int, first, most time.Duration) time.Duration {
	d := first << min(failures, 16)
	return min(d, most)
}
