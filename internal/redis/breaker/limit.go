package breaker

import "time"

const (
	// peakPeriod is the window over which a limit measures peak demand.
	peakPeriod = 10 * time.Second

	// During catch-up, the limit may be exceeded by catchUpExtra requests. It grows by one per catchUpGrowth, or faster if
	// that is needed to meet maxDelay.
	catchUpExtra  = 2
	catchUpGrowth = 50 * time.Millisecond

	// maxDelay is the acceptable queueing delay for renewals and new calls after an outage. Losing a lease or failing a
	// call is worse than opening another connection.
	maxDelay = 100 * time.Millisecond
)

// A limit is an adaptive concurrency limit: the recent peak demand plus one.
type limit struct {
	floor, poolSize int // poolSize is 0 if unlimited
	current         int
	grownAt         time.Time
	peak            int // highest demand since peakSince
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

// trackDemand adjusts the limit after a reply from a healthy server. needed counts in-flight and queued requests.
func (l *limit) trackDemand(now time.Time, needed int) {
	if now.Sub(l.peakSince) >= peakPeriod {
		l.current = max(l.floor, l.peak+1)
		l.peak = 0
		l.peakSince = now
	}

	l.current = max(l.current, needed+1)
	l.peak = max(l.peak, needed)
}

// catchUp adjusts the limit after a reply during catch-up. waiting is the number of queued new requests. Each call in
// the backlog generates one new request, its release, so only requests beyond those indicate demand.
func (l *limit) catchUp(now time.Time, waiting int, roundTrip time.Duration) {
	if waiting > 2*l.current && now.Sub(l.grownAt) >= catchUpGrowth {
		l.current++
		l.grownAt = now
	}

	l.current = max(l.current, min(waiting, int(time.Duration(waiting)*roundTrip/maxDelay)))
	l.peak = l.current - 1
	l.peakSince = now
}
