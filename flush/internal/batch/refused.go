package batch

import (
	"cmp"
	"time"
)

// A row that refers to a missing one is tried again, because that one may still come. The database does not say which row
// of a transaction it refuses, so other rows wait while a lookup, or else bisection, finds it.

const (
	// MaxAttempts is how often a row is tried that refers to a missing row, or that the database
	// refuses for an unclear reason. Then it is parked.
	MaxAttempts = 10

	fewRefused = 20
)

type refusedRow struct {
	attempts  int
	triedAt   time.Time
	notBefore time.Time
}

// AttemptDelay returns the time until the next attempt of one of so many refused rows.
func AttemptDelay(attempts, rows int) time.Duration {
	if rows <= fewRefused {
		return WaitingDelay
	}
	return min(WaitingDelay<<(attempts-1), maxDelay)
}

// A RetryPace keeps the further attempts of refused rows short, and to a quarter of the time, however slow the database is.
type RetryPace struct {
	quota      int
	restsUntil time.Time
}

// Quota returns how many refused rows a batch may try now.
func (p *RetryPace) Quota(now time.Time) int {
	if now.Before(p.restsUntil) {
		return 0
	}
	return max(p.quota, fewRefused)
}

// NoteBatch learns from a batch that has tried so many refused rows.
func (p *RetryPace) NoteBatch(tried int, hasFailed bool, took time.Duration, now time.Time) {
	const longestTry = 250 * time.Millisecond
	if tried == 0 {
		return
	}
	p.quota = 4 * tried
	if hasFailed {
		p.quota = int(float64(tried) * min(2, float64(longestTry)/float64(max(took, time.Millisecond))))
	}
	if hasFailed && tried >= fewRefused && took > longestTry/4 {
		p.restsUntil = now.Add(3 * took)
	}
}

// ChooseRetries returns the refused rows that a batch tries, and leaves those beyond the quota to a later one.
func (l *WaitList) ChooseRetries(rows []Row, now time.Time) (names []string) {
	quota := l.Pace.Quota(now)
	for i := 0; i < len(rows) && len(l.refused) > 0; i++ {
		switch refused := l.refused[rows[i].Name()]; {
		case refused == nil || now.Before(refused.notBefore):
		case len(names) < quota:
			names = append(names, rows[i].Name())
		default:
			refused.notBefore = now.Add(WaitingDelay)
		}
	}
	return names
}

// IsRefused reports whether a row with this name waits for another attempt.
func (l *WaitList) IsRefused(name string) bool { return l.refused[name] != nil }

// NoteRefused counts an attempt of a row that may refer to a missing one. It reports whether the row gets another one.
func (l *WaitList) NoteRefused(row *Row, now time.Time) (triesAgain bool) {
	name := row.Name()
	refused := cmp.Or(l.refused[name], &refusedRow{})
	refused.attempts++
	refused.triedAt = now
	if refused.attempts >= MaxAttempts {
		delete(l.refused, name)
		return false
	}
	l.refused[name] = refused
	// Its mark waits for WaitingDelay anyway. A mapping that drops orphans checks for late parents instead of backing off.
	if delay := AttemptDelay(refused.attempts, len(l.refused)); delay > WaitingDelay && !row.Route.DropsOrphans {
		refused.notBefore = now.Add(delay)
	}
	return true
}
