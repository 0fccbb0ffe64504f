package retry

import "time"

const (
	// MaxAttempts limits the attempts of a row whose parent is missing, or that the database rejects for an unclear reason.
	MaxAttempts = 10

	// MinDelay is the usual time between two attempts, before any backoff.
	MinDelay = time.Second
	maxDelay = time.Minute

	// ParentWait is how long MaxAttempts take without backoff.
	ParentWait = MaxAttempts * MinDelay

	// fewRejected is how many rejected rows can be retried without noticeably delaying other rows.
	fewRejected = 20
)

// attempts is the number of consecutive failed attempts to write a row.
type attempts int

// fail counts a failed attempt, and reports whether another one is allowed.
func (a *attempts) fail() (tryAgain bool) {
	tryAgain = !a.isLast()
	*a++
	return tryAgain
}

// isLast reports whether the attempt in progress is the last one.
func (a attempts) isLast() bool { return a+1 >= MaxAttempts }

// backoff returns the delay after a failed attempt. It grows exponentially, but only if many rows are waiting.
func (a attempts) backoff(waitingRows int) time.Duration {
	if waitingRows <= fewRejected {
		return MinDelay
	}
	return min(MinDelay<<(a-1), maxDelay)
}

// RequeueDelay returns how long dirty keys with deferred rows wait before they are read again. It grows with their
// number, because rereading many keys is expensive.
func RequeueDelay(waitingKeys int) time.Duration {
	const (
		delayPerKey     = 200 * time.Microsecond
		maxRequeueDelay = 30 * time.Second
	)
	delay := max(MinDelay, time.Duration(waitingKeys)*delayPerKey)
	return min(delay, maxRequeueDelay)
}
