package retry

import (
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
)

// A transaction aborts as soon as it hits one of the application's locks. Repeated conflicts escalate in steps:
//
//  1. Transactions lock their rows up front, and skip those that are already locked.
//  2. If a transaction still hits a lock, for example in a trigger, its first entry may wait for that lock. The
//     transaction has locked no other entry's row at that point.
//  3. A row that fails on its own is postponed. If it stays locked, it is starving, and gets a transaction of its own
//     that waits for the lock.
//  4. If several rows of a mapping fail in succession, the whole table is presumed locked, and all its rows are
//     postponed for a while. This step is in table_locks.go.
//
// In the comments below, to wait is to block on a SQL lock. A row that the WaitList keeps for a later batch is postponed.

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

// A lockEscalation records when each response to recent lock conflicts expires.
type lockEscalation struct {
	skipLockedUntil   time.Time // step 1
	firstMayWaitUntil time.Time // step 2
	cooldownUntil     time.Time // after a failed wait, no entry waits for a lock
}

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

// LockPolicyFor returns the policy for a transaction. Locking up front costs time, so it is only used after a conflict.
func (l *WaitList) LockPolicyFor(changes []batch.Change, now time.Time) LockPolicy {
	// Step 1 applies to every transaction for a while after a conflict.
	policy := LockPolicy{SkipsBusy: now.Before(l.escalation.skipLockedUntil)}
	first := &changes[0]

	// Step 3 applies to the transaction that a starving row has to itself.
	if l.IsStarving(first, now) && isForOneRow(changes) {
		policy.FirstWait = l.lockWaitFor(first, now)
		policy.IsStarving = true
		return policy
	}

	// Step 2 applies only to a row that hasn't been postponed.
	if now.Before(l.escalation.firstMayWaitUntil) && !l.isRowWaiting(first) {
		policy.FirstWait = l.lockWaitFor(first, now)
	}
	return policy
}

// isForOneRow reports whether all changes target the same row, judging by the first and the last.
func isForOneRow(changes []batch.Change) bool {
	return changes[0].Target() == changes[len(changes)-1].Target()
}

// IsStarving reports whether a change's row has been locked so often that it should now get its own waiting transaction.
func (l *WaitList) IsStarving(change *batch.Change, now time.Time) bool {
	row := l.find(change)
	if row == nil || row.conflicts < conflictsUntilStarving {
		return false
	}
	return l.lockWaitFor(change, now) > 0
}

// lockWaitFor returns how long a transaction that starts with change may wait for its lock. During a cooldown, of all
// rows or of this one, it may not wait at all.
func (l *WaitList) lockWaitFor(change *batch.Change, now time.Time) time.Duration {
	if now.Before(l.escalation.cooldownUntil) {
		return 0
	}
	if !change.IsForTable() {
		// The change is only being parked or dropped, so it needs no lock on its row.
		return 0
	}

	row := l.find(change)
	if row == nil {
		return firstLockWait
	}
	if now.Before(row.nextLockWait) {
		return 0
	}
	doublings := min(row.failedLockWaits, maxLockWaitDoublings)
	return firstLockWait << doublings
}

// Escalate escalates the lock policy, and reports whether the same transaction is worth repeating under it.
func (l *WaitList) Escalate(changes []batch.Change, conflict Conflict, now time.Time) (tryAgain bool) {
	triedSkipping := conflict.Policy.SkipsBusy
	triedWaiting := conflict.Policy.allowsWait()

	l.escalation.skipLockedUntil = now.Add(conflictMemory)
	if triedSkipping {
		l.escalation.firstMayWaitUntil = now.Add(conflictMemory)
	}
	if triedWaiting {
		l.startCooldown(&changes[0], conflict.Took, now)
	}

	switch {
	case triedWaiting, conflict.IsSlow():
		// Either there is no stronger policy to try, or another failure would take too long.
		return false
	case triedSkipping:
		// Skipping wasn't enough, so only a wait can help.
		return l.LockPolicyFor(changes, now).allowsWait()
	default:
		// The next attempt skips locked rows.
		return true
	}
}

// startCooldown suspends lock waits in proportion to the time that a failed one has wasted: briefly for all
// rows, and longer for the row that was waited for.
func (l *WaitList) startCooldown(change *batch.Change, took time.Duration, now time.Time) {
	const (
		negligibleWait    = 300 * time.Millisecond
		rowCooldownFactor = 9 // a pause of 9 times the wait limits one row to a tenth of the time
	)
	if took <= negligibleWait {
		return
	}

	l.escalation.cooldownUntil = now.Add(cooldownFactor * took)
	row := l.findOrAdd(change)
	row.failedLockWaits++
	row.nextLockWait = now.Add(rowCooldownFactor * took)
}
