package core

import "time"

// A Shutdown has the time limits of a client that is closing.
type Shutdown struct {
	began      Instant
	deadline   Instant // the caller's, or Never
	retryUntil Instant
}

// NewShutdown begins a shutdown. If its caller has a deadline, failed releases are retried until the caller stops
// them. Otherwise they are retried for MaxRetry.
func NewShutdown(now, deadline Instant) Shutdown {
	s := Shutdown{began: now, deadline: deadline, retryUntil: Never}
	if deadline == Never {
		s.retryUntil = now.Add(MaxRetry)
	}

	return s
}

// Deadline returns when the caller stops waiting, or Never.
func (s *Shutdown) Deadline() Instant { return s.deadline }

// Renews reports whether the locks of running work are still renewed, which they are while the caller waits for it.
func (s *Shutdown) Renews(now Instant) bool { return now < s.deadline }

// WorkDeadline returns when the work under a lease has used up its margin. The margin starts when the work is canceled:
// at the shutdown, or at the end of the lease if that came first.
func (s *Shutdown) WorkDeadline(l *LeaseState, margin time.Duration) Instant {
	return min(s.began, l.Until()).Add(margin)
}

// DrainDeadline returns how long the caller's deadline lets work keep its lock, leaving time for the release. Without a
// deadline, or if the lease had already ended, it returns the start of the shutdown.
func (s *Shutdown) DrainDeadline(l *LeaseState) Instant {
	if s.deadline == Never || l.Until() <= s.began {
		return s.began
	}

	return s.deadline.Add(-ReleaseGrace)
}

// WorkStopped restarts the retry period, so that waiting for work doesn't use up the time for releasing its lock.
func (s *Shutdown) WorkStopped(now Instant) { s.retryUntil = max(s.retryUntil, now.Add(MaxRetry)) }

// GivesUp reports whether to drop an undo from its retry queue. It is never dropped while the server responds.
func (s *Shutdown) GivesUp(now Instant, q *RetryQueue, u *Undo) bool {
	return q.isFailing && (now >= s.retryUntil || u.IsOptional(now))
}
