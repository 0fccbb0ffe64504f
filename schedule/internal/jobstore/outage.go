package jobstore

import (
	"context"
	"errors"
	"sync"
	"time"
)

// An Outage is a period in which this scheduler couldn't reach Redis, and in which Redis may have lost data.
type Outage struct {
	Began, Ended time.Time // Ended is zero until Redis responds again
}

// An outageLog tracks the most recent Outage.
type outageLog struct {
	mu   sync.Mutex
	last Outage
}

// noteFailure records that Redis was unreachable at the given time.
func (l *outageLog) noteFailure(at time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()

	if l.last.Began.IsZero() || !l.last.Ended.IsZero() && !at.Before(l.last.Ended) {
		l.last = Outage{Began: at}
	}
}

// noteResult starts or ends an outage, depending on a request's result.
func (l *outageLog) noteResult(sent time.Time, err error) {
	if err != nil {
		if !IsPermanent(err) && !errors.Is(err, context.Canceled) {
			l.noteFailure(sent)
		}

		return
	}

	l.mu.Lock()
	defer l.mu.Unlock()

	if !l.last.Began.IsZero() && l.last.Ended.IsZero() {
		l.last.Ended = time.Now()
	}
}

// LastOutage returns the last outage, or zero.
func (s *Store) LastOutage() Outage {
	s.outages.mu.Lock()
	defer s.outages.mu.Unlock()

	return s.outages.last
}
