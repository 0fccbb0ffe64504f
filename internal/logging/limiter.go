package logging

import (
	"log/slog"
	"maps"
	"sync"
	"time"
)

const (
	// Each subject may be logged maxRepeats times per window.
	maxRepeats = 10
	window     = time.Minute

	// maxSubjects bounds a limiter's memory. Any further subjects share one quota.
	maxSubjects = 1000
)

// A subject identifies the records that count as repeats. It includes the job and the mapping, so that a noisy one
// can't hide another's failure. It excludes lock names and Redis keys, whose number is unbounded.
type subject struct{ message, job, mapping string }

func (s *subject) add(attr slog.Attr) {
	switch attr.Key {
	case "job":
		s.job = attr.Value.String()
	case "table", "mapping":
		s.mapping = attr.Value.String()
	}
}

// A quota counts a subject's records in its current window.
type quota struct {
	ends    time.Time
	records int
}

// A limiter decides which records are logged. It is safe for concurrent use.
type limiter struct {
	mu     sync.Mutex
	quotas map[subject]quota
}

// admit reports whether to log a record, and how many were suppressed since the subject was last logged.
func (l *limiter) admit(s subject, now time.Time) (suppressed int, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()

	if l.quotas == nil {
		l.quotas = make(map[subject]quota)
	}

	if _, isKnown := l.quotas[s]; !isKnown && len(l.quotas) >= maxSubjects {
		maps.DeleteFunc(l.quotas, func(_ subject, q quota) bool { return !now.Before(q.ends) })
		if len(l.quotas) >= maxSubjects {
			s = subject{}
		}
	}

	q := l.quotas[s]
	if !now.Before(q.ends) {
		suppressed = max(0, q.records-maxRepeats)
		q = quota{ends: now.Add(window)}
	}

	q.records++
	l.quotas[s] = q
	return suppressed, q.records <= maxRepeats
}
