package retry

import (
	"slices"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
)

// A rejectedRow is the retry state of a dirty key's row that the database rejected for a cause that may be temporary.
type rejectedRow struct {
	attempts  attempts
	triedAt   time.Time
	notBefore time.Time
}

// NoteRejected counts a failed attempt for a dirty key's row, and reports whether it gets another one.
func (l *WaitList) NoteRejected(change *batch.Change, now time.Time) (tryAgain bool) {
	name := change.ParkedName()
	rejected := l.rejected[name]
	if rejected == nil {
		rejected = &rejectedRow{}
		l.rejected[name] = rejected
	}
	if tryAgain := rejected.attempts.fail(); !tryAgain {
		delete(l.rejected, name)
		return false
	}
	rejected.triedAt = now
	if change.Route.DropsMissingParents {
		return true // the worker checks for late parents instead of backing off
	}
	if delay := rejected.attempts.backoff(len(l.rejected)); delay > MinDelay { // RequeueDelay already covers MinDelay
		rejected.notBefore = now.Add(delay)
	}
	return true
}

// AllowWhileParked allows automatic retries of a consumed entry that is being parked for a cause that may be
// temporary. Newer entries overtake a parked one, so it only allows them if the mapping's entries can be written in
// any order.
func AllowWhileParked(change *batch.Change) {
	change.Taken.RetriesWhileParked = change.Route.IgnoresOrder
}

// ChooseRetries returns the names of the rejected rows that a batch retries, and delays those that exceed the quota.
func (l *WaitList) ChooseRetries(changes []batch.Change, now time.Time) (names []string) {
	if len(l.rejected) == 0 {
		return nil
	}
	quota := l.throttle.quota(now)
	for i := range changes {
		name := changes[i].ParkedName()
		rejected := l.rejected[name]
		if rejected == nil || now.Before(rejected.notBefore) {
			continue
		}
		if len(names) < quota {
			names = append(names, name)
		} else {
			rejected.notBefore = now.Add(MinDelay)
		}
	}
	return names
}

// NoteRetried adjusts the quota after a batch has tried the rows that ChooseRetries named.
func (l *WaitList) NoteRetried(b *batch.Batch, names []string, took time.Duration, now time.Time) {
	stillRejected := slices.ContainsFunc(names, func(name string) bool { return l.rejected[name] != nil })
	failed := stillRejected || len(b.Parks) > 0
	l.throttle.observe(len(names), failed, took, now)
}
