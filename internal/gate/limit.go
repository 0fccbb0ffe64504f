package gate

import "time"

const (
	// peakPeriod is for how long a limit remembers the most requests that were on their way.
	peakPeriod = 10 * time.Second

	// While a gate catches up, catchUpExtra requests may exceed its limit, and the limit grows once in catchUpGrowth at most.
	catchUpExtra  = 2
	catchUpGrowth = 50 * time.Millisecond
)

// A limit says how many requests may be on their way: as many as the callers have needed of late, and one more.
type limit struct {
	least, most int // most is 0 if any number will do
	current     int
	grownAt     time.Time
	peak        int // of the requests on their way
	peakSince   time.Time
}

func newLimit(least, most int) limit {
	return limit{least: max(least, 1), most: most, current: max(least, 1)}
}

// allows reports whether one more request may be sent.
func (l *limit) allows(inFlight int, isCatchingUp bool) bool {
	if l.most > 0 && inFlight >= l.most {
		return false
	}
	return inFlight < l.current || isCatchingUp && inFlight < l.current+catchUpExtra
}

// adapt changes the limit at an answer, when so many requests are on their way and so many new ones wait.
func (l *limit) adapt(now time.Time, inFlight, waiting int, isCatchingUp bool) {
	switch {
	case isCatchingUp:
		// Each call of a backlog brings a new request, its release. So only more new requests than that show a need.
		if waiting > 2*l.current && now.Sub(l.grownAt) >= catchUpGrowth {
			l.current, l.grownAt = l.current+1, now
		}
		l.peak, l.peakSince = l.current-1, now
		return
	case l.peakSince.IsZero(): // the first answer: the waiters came while the client connected
		l.current, l.peakSince = max(l.current, inFlight+waiting+1), now
	case inFlight >= l.current:
		l.current++
	case now.Sub(l.peakSince) >= peakPeriod:
		l.current, l.peak, l.peakSince = max(l.least, l.peak+1), 0, now
	}
	l.peak = max(l.peak, inFlight)
}
