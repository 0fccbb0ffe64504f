package retry

import "time"

const (
	// MaxAttempts limits the attempts of a change whose parent is missing, or that the database rejects for an unclear reason.
	MaxAttempts = 10

	// MinDelay is the usual time between two attempts, before any backoff.
	MinDelay = time.Second
	maxDelay = time.Minute

	// ParentWait is how long MaxAttempts take without backoff.
	ParentWait = MaxAttempts * MinDelay

	// fewRejected is how many rejected changes can be retried without noticeably delaying the others.
	fewRejected = 20
)

// attempts is the number of consecutive failed attempts to write a change.
type attempts int

// isExhausted reports whether no further attempt is allowed.
func (a attempts) isExhausted() bool { return a >= MaxAttempts }

// isLast reports whether the attempt in progress is the last one.
func (a attempts) isLast() bool { return a+1 >= MaxAttempts }

// backoff returns the delay after a failed attempt. If many changes are waiting, it doubles with each failure: 1 s, 2 s,
// 4 s and so on, up to maxDelay.
func (a attempts) backoff(waitingChanges int) time.Duration {
	if waitingChanges <= fewRejected {
		return MinDelay
	}
	doublings := a - 1
	return min(MinDelay<<doublings, maxDelay)
}

// RequeueDelay returns how long dirty keys with waiting changes wait before they are read again. It grows with their
// number, because rereading many keys is expensive.
func RequeueDelay(waitingKeys int) time.Duration {
	const (
		delayPerKey     = 200 * time.Microsecond
		maxRequeueDelay = 30 * time.Second
	)
	delay := max(MinDelay, time.Duration(waitingKeys)*delayPerKey)
	return min(delay, maxRequeueDelay)
}
