package retry

import (
	"slices"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
)

// A rejectedChange is the retry state of a dirty key's change that the database rejected for a cause that may be
// temporary.
type rejectedChange struct {
	attempts attempts
	triedAt  time.Time
	dueAt    time.Time
}

// countRejection counts a failed attempt for a dirty key's change, or forgets the change if it gets no further one.
func (l *WaitList) countRejection(change *batch.Change, now time.Time) {
	name := change.ParkedName()
	if change.Fate().Action != batch.Wait {
		delete(l.rejected, name)
		delete(l.children, name)
		return
	}
	rejected := l.findOrAddRejected(name)
	rejected.attempts++
	rejected.triedAt = now

	// A dirty key waits at least MinDelay before it is read again (RequeueDelay), so only a longer delay is recorded.
	delay := rejected.attempts.backoff(len(l.rejected))
	backsOff := !change.Route.DropsMissingParents // under no_row: drop, the worker checks for late parents instead
	if backsOff && delay > MinDelay {
		rejected.dueAt = now.Add(delay)
	}
}

func (l *WaitList) findOrAddRejected(name string) *rejectedChange {
	if l.rejected[name] == nil {
		l.rejected[name] = &rejectedChange{}
	}
	return l.rejected[name]
}

// ChooseRetries returns the names of the rejected changes that a batch retries, and makes those over the quota wait.
func (l *WaitList) ChooseRetries(changes []batch.Change, now time.Time) (names []string) {
	if len(l.rejected) == 0 {
		return nil
	}

	quota := l.throttle.quota(now)
	for i := range changes {
		name := changes[i].ParkedName()
		if child := l.children[name]; child != nil {
			child.seenAt = now
		}
		rejected := l.rejected[name]
		if rejected == nil || now.Before(rejected.dueAt) {
			continue
		}

		if len(names) < quota {
			names = append(names, name)
		} else {
			rejected.dueAt = now.Add(MinDelay)
		}
	}
	return names
}

// AdjustQuota adjusts the quota after a batch has tried the changes that ChooseRetries named.
func (l *WaitList) AdjustQuota(b *batch.Batch, names []string, took time.Duration, now time.Time) {
	stillRejected := slices.ContainsFunc(names, func(name string) bool { return l.rejected[name] != nil })
	if stillRejected || len(b.Parks) > 0 {
		l.throttle.recordFailure(len(names), took, now)
	} else {
		l.throttle.recordSuccess(len(names))
	}
}
