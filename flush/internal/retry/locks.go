package retry

import (
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
)

// A transaction aborts as soon as it hits one of the application's locks. Repeated conflicts escalate in steps:
//
//  1. Transactions lock their rows up front, and skip those that are already locked.
//  2. If that isn't enough, the first entry of a transaction may wait for its lock.
//  3. A row that fails on its own is postponed. If it stays locked, it is starving, and gets its own waiting transaction.
//  4. If several rows of a mapping fail in succession, the whole table is presumed locked, and is left alone for a while.

const (
	// conflictMemory is how long a conflict affects later transactions.
	conflictMemory = 10 * time.Second

	// slowFailure is the duration from which a failed transaction is too expensive to repeat. MySQL takes a second to
	// fail if it can't lock its rows up front.
	slowFailure = 900 * time.Millisecond

	// The wait for a row's lock doubles each time it fails, up to four seconds.
	firstLockWait        = time.Second
	maxLockWaitDoublings = 2

	conflictsUntilStarving = 2
)

// A LockPolicy says how a transaction treats the application's locks.
type LockPolicy struct {
	SkipsBusy  bool          // lock the available rows up front, and skip the others
	FirstWait  time.Duration // how long the first entry may wait
	IsStarving bool          // the first entry was blocked so often that all its statements may wait
}

func (p LockPolicy) allowsWait() bool { return p.FirstWait > 0 }

// A Conflict describes a transaction that failed on a lock.
type Conflict struct {
	Policy LockPolicy
	Took   time.Duration
}

// IsSlow reports whether the transaction took long to fail even though it wasn't meant to wait.
func (c Conflict) IsSlow() bool { return !c.Policy.allowsWait() && c.Took >= slowFailure }

// IsStarving reports whether a row has been locked so often that it should now get its own waiting transaction.
func (l *WaitList) IsStarving(change *batch.Change, now time.Time) bool {
	waiting := l.find(change)
	return waiting != nil && waiting.conflicts >= conflictsUntilStarving && l.lockWaitFor(change, now) > 0
}

// lockWaitFor returns how long a transaction that starts with row may wait for its lock.
func (l *WaitList) lockWaitFor(change *batch.Change, now time.Time) time.Duration {
	if now.Before(l.escalation.cooldownUntil) || !change.IsForTable() {
		return 0
	}
	waiting := l.find(change)
	if waiting == nil {
		return firstLockWait
	}
	if now.Before(waiting.nextLockWait) {
		return 0
	}
	return firstLockWait << min(waiting.failedLockWaits, maxLockWaitDoublings)
}

// LockPolicyFor returns the policy for a transaction. Locking up front costs time, so it is only used after a conflict.
func (l *WaitList) LockPolicyFor(changes []batch.Change, now time.Time) LockPolicy {
	policy := LockPolicy{SkipsBusy: now.Before(l.escalation.skipLockedUntil)}
	first := &changes[0]
	last := &changes[len(changes)-1]
	switch {
	case l.IsStarving(first, now) && first.Target() == last.Target(): // step 3: all entries change that table row
		policy.FirstWait = l.lockWaitFor(first, now)
		policy.IsStarving = true
	case now.Before(l.escalation.firstMayWaitUntil) && l.find(first) == nil: // step 2, unless the row is already waiting
		policy.FirstWait = l.lockWaitFor(first, now)
	}
	return policy
}

// NoteConflict escalates the lock policy, and reports whether the same transaction is worth repeating under it.
func (l *WaitList) NoteConflict(changes []batch.Change, conflict Conflict, now time.Time) (tryAgain bool) {
	l.escalation.skipLockedUntil = now.Add(conflictMemory)
	if conflict.Policy.SkipsBusy { // step 1 wasn't enough, so enable step 2
		l.escalation.firstMayWaitUntil = now.Add(conflictMemory)
	}
	if conflict.Policy.allowsWait() {
		l.noteFailedLockWait(&changes[0], conflict.Took, now)
		return false
	}
	if conflict.IsSlow() {
		return false
	}
	if !conflict.Policy.SkipsBusy { // step 1 hasn't been tried yet
		return true
	}
	return l.LockPolicyFor(changes, now).allowsWait() // skipping wasn't enough, so only a wait can help
}

// noteFailedLockWait suspends lock waits in proportion to the time that a failed one has wasted: briefly for all
// rows, and longer for the row that was waited for.
func (l *WaitList) noteFailedLockWait(change *batch.Change, took time.Duration, now time.Time) {
	const (
		negligibleWait    = 300 * time.Millisecond
		rowCooldownFactor = 9 // a pause of 9 times the wait limits one row to a tenth of the time
	)
	if took <= negligibleWait {
		return
	}
	l.escalation.cooldownUntil = now.Add(cooldownFactor * took)
	waiting := l.findOrAdd(change)
	waiting.failedLockWaits++
	waiting.nextLockWait = now.Add(rowCooldownFactor * took)
}
