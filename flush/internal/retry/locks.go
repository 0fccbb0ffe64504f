package retry

import (
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
)

// A transaction aborts as soon as it hits one of the application's locks. Repeated conflicts escalate in steps:
//
//  1. Transactions lock their rows up front, and skip those that are already locked.
//  2. If a transaction still hits a lock, for example in a trigger, its first change may block on that lock. The
//     transaction has locked no other change's row at that point.
//  3. A row that fails on its own waits. If it stays locked, it is starving, and gets a transaction of its own
//     that blocks on the lock.
//  4. If several rows of a mapping fail in succession, the whole table is presumed locked, and all its rows
//     wait for a while. This step is in table_locks.go.

const (
	// conflictMemory is how long a conflict affects later transactions.
	conflictMemory = 10 * time.Second

	// slowFailure is the duration from which a failed transaction is too expensive to repeat. MySQL takes a second to
	// fail if it can't lock its rows up front.
	slowFailure = 900 * time.Millisecond

	// A row's lock timeout starts at one second, and doubles each time it expires, up to four seconds.
	firstLockWait        = time.Second
	maxLockWaitDoublings = 2

	conflictsUntilStarving = 2
)

// A lockEscalation records when each response to recent lock conflicts expires.
type lockEscalation struct {
	skipLockedUntil    time.Time // step 1
	firstMayBlockUntil time.Time // step 2
	cooldownUntil      time.Time // after a lock timeout, no transaction blocks until then
}

// A LockPolicy says how a transaction treats the application's locks.
type LockPolicy struct {
	SkipsBusy        bool          // lock the available rows up front, and skip the others
	FirstLockTimeout time.Duration // how long the first change may block
	IsStarving       bool          // the first change's row is starving, so all its statements may block
}

func (p LockPolicy) mayBlock() bool { return p.FirstLockTimeout > 0 }

// A Conflict describes a transaction that failed on a lock.
type Conflict struct {
	Policy LockPolicy
	Took   time.Duration
}

// IsSlow reports whether the transaction took long to fail even though it wasn't meant to block.
func (c Conflict) IsSlow() bool { return !c.Policy.mayBlock() && c.Took >= slowFailure }

// LockPolicyFor returns the policy for a transaction. Locking up front costs time, so it is only used after a conflict.
func (l *WaitList) LockPolicyFor(changes []batch.Change, now time.Time) LockPolicy {
	// Step 1 applies to every transaction for a while after a conflict.
	policy := LockPolicy{SkipsBusy: now.Before(l.escalation.skipLockedUntil)}
	first := &changes[0]

	// Step 3 applies to the transaction that a starving row has to itself. Comparing only the ends is an
	// approximation: rows A, B, A also pass, but even then only the first change may block.
	if l.NeedsBlockingTx(first, now) && startsAndEndsWithSameRow(changes) {
		policy.FirstLockTimeout = l.lockTimeoutFor(first, now)
		policy.IsStarving = true
		return policy
	}

	// Step 2 applies only to a row that isn't on the wait list yet.
	if now.Before(l.escalation.firstMayBlockUntil) && !l.isRowWaiting(first) {
		policy.FirstLockTimeout = l.lockTimeoutFor(first, now)
	}
	return policy
}

func startsAndEndsWithSameRow(changes []batch.Change) bool {
	return changes[0].Target() == changes[len(changes)-1].Target()
}

// NeedsBlockingTx reports whether a change should now get a transaction of its own that blocks:
// its row is starving, and no cooldown prevents it.
func (l *WaitList) NeedsBlockingTx(change *batch.Change, now time.Time) bool {
	row := l.find(change)
	return row != nil && row.isStarving() && l.lockTimeoutFor(change, now) > 0
}

// lockTimeoutFor returns how long a transaction that starts with change may block. During a cooldown, of all rows or
// of this one, it may not block at all.
func (l *WaitList) lockTimeoutFor(change *batch.Change, now time.Time) time.Duration {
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
	if now.Before(row.cooldownUntil) {
		return 0
	}
	doublings := min(row.lockTimeouts, maxLockWaitDoublings)
	return firstLockWait << doublings
}

// Escalate escalates the lock policy, and reports whether the same transaction is worth repeating under it.
func (l *WaitList) Escalate(changes []batch.Change, conflict Conflict, now time.Time) (tryAgain bool) {
	triedSkipping := conflict.Policy.SkipsBusy
	triedBlocking := conflict.Policy.mayBlock()

	l.escalation.skipLockedUntil = now.Add(conflictMemory)
	if triedSkipping {
		l.escalation.firstMayBlockUntil = now.Add(conflictMemory)
	}
	if triedBlocking {
		l.startCooldown(&changes[0], conflict.Took, now)
	}

	switch {
	case triedBlocking, conflict.IsSlow():
		// Either there is no stronger policy to try, or another failure would take too long.
		return false
	case triedSkipping:
		// Skipping wasn't enough, so only blocking can help.
		return l.LockPolicyFor(changes, now).mayBlock()
	default:
		// The next attempt skips locked rows.
		return true
	}
}

// startCooldown suspends blocking in proportion to the time that a lock timeout has wasted: briefly for all
// rows, and longer for the row that caused it.
func (l *WaitList) startCooldown(change *batch.Change, took time.Duration, now time.Time) {
	const (
		negligibleWait    = 300 * time.Millisecond
		rowCooldownFactor = 9 // limits blocking on one row to a tenth of the worker's time
	)
	if took <= negligibleWait {
		return
	}

	l.escalation.cooldownUntil = now.Add(cooldownAfter(took))
	row := l.findOrAdd(change)
	row.lockTimeouts++
	row.cooldownUntil = now.Add(rowCooldownFactor * took)
}

// cooldownAfter returns the cooldown that limits failed work to a quarter of the worker's time.
func cooldownAfter(wasted time.Duration) time.Duration {
	const cooldownFactor = 3
	return cooldownFactor * wasted
}
