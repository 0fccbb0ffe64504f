package jobstore

import (
	"context"
	"errors"
	"sync"
	"time"
)

// An Outage is a time in which this process did not reach Redis. Redis may have lost data in it.
type Outage struct {
	Began, Ended time.Time // Ended is zero until Redis has answered again
}

// An outageLog has the last Outage.
type outageLog struct {
	mu   sync.Mutex
	last Outage
}

// noteFailure notes that Redis was away at a time.
func (l *outageLog) noteFailure(at time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.last.Began.IsZero() || !l.last.Ended.IsZero() && !at.Before(l.last.Ended) {
		l.last = Outage{Began: at}
	}
}

// noteResult notes how a request has ended that was sent at a time.
func (l *outageLog) noteResult(sent time.Time, err error) {
	if err != nil {
		if !IsRefusal(err) && !errors.Is(err, context.Canceled) {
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
