package breaker

import "time"

const (
	// peakPeriod is for how long a limit remembers the most requests that were on their way.
	peakPeriod = 10 * time.Second

	// While a gate catches up, catchUpExtra requests may exceed its limit, and the limit grows once in catchUpGrowth,
	// unless maxDelay needs more.
	catchUpExtra  = 2
	catchUpGrowth = 50 * time.Millisecond

	// maxDelay is how long the renewals and new calls that wait after a failure may take to be sent. A lost lease or a failed
	// call costs more than a connection.
	maxDelay = 100 * time.Millisecond
)

// A limit says how many requests may be on their way: as many as the callers have needed of late, and one more.
type limit struct {
	floor, poolSize int // most is 0 if any number will do
	current         int
	grownAt         time.Time
	peak            int // of the requests on their way
	peakSince       time.Time
}

func newLimit(floor, poolSize int) limit {
	return limit{floor: max(floor, 1), poolSize: poolSize, current: max(floor, 1)}
}

// fitsPool reports whether the client can send one more request.
func (l *limit) fitsPool(inFlight int) bool { return l.poolSize == 0 || inFlight < l.poolSize }

// allows reports whether one more request is within the limit.
func (l *limit) allows(inFlight int, isCatchingUp bool) bool {
	return inFlight < l.current || isCatchingUp && inFlight < l.current+catchUpExtra
}

// trackDemand changes the limit at the answer of a healthy server, when so many requests are on their way or wait.
func (l *limit) trackDemand(now time.Time, needed int) {
	if now.Sub(l.peakSince) >= peakPeriod {
		l.current = max(l.floor, l.peak+1)
		l.peak = 0
		l.peakSince = now
	}

	l.current = max(l.current, needed+1)
	l.peak = max(l.peak, needed)
}

// catchUp changes the limit at an answer after a failure, when so many new requests wait. Each call of a backlog
// brings a new request, its release. So only more new requests than that show a need.
func (l *limit) catchUp(now time.Time, waiting int, roundTrip time.Duration) {
	if waiting > 2*l.current && now.Sub(l.grownAt) >= catchUpGrowth {
		l.current++
		l.grownAt = now
	}

	l.current = max(l.current, min(waiting, int(time.Duration(waiting)*roundTrip/maxDelay)))
	l.peak = l.current - 1
	l.peakSince = now
}
