package retry

import (
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
)

// A child can reach the database before its parent, for example an order before its user. The worker first asks whether
// the child may keep waiting: TryWaitBeforeDropping under no_row: drop, and WaitsBeforeParking otherwise. If so,
// PostponeForParent schedules the next attempt.
//
// A consumed entry is stored in lockkeeper_parked both while it waits and after it is parked. While it waits, it counts
// as backlog: operators see it as a pending change rather than as a failure.

// A ParentState is what the worker knows about a missing parent row.
type ParentState int

// The states of a missing parent row.
const (
	ParentUnknown  ParentState = iota // it may be gone for good
	ParentExpected                    // a writer of its table is behind, so a failed attempt doesn't count
)

const (
	// maxAncestors limits the attempts before an entry is parked. Its parent, grandparent and so on may arrive in the
	// same batch, and each attempt writes one more level of that chain.
	maxAncestors = 3

	// minAttemptsBeforeDrop replaces MaxAttempts once an entry has waited for ParentWait, which is how long MaxAttempts
	// take at full speed. Retries are throttled, so actually using them up could take much longer.
	minAttemptsBeforeDrop = 3

	// maxScanWait limits the wait for a scan. A mapping that scans less often probably has its keys marked as well.
	maxScanWait = 5 * time.Minute
)

// WaitsBeforeParking reports whether a consumed entry with a missing parent gets another attempt as backlog. It gets
// only a few, because a drain waits for them.
func (p *Plan) WaitsBeforeParking(change *batch.Change) bool {
	entry := p.entryOf(change)
	switch entry.Reason {
	case None:
		// This is its first attempt. The parent may be in the same batch, where no lookup finds it.
		return true
	case Rejected, Requested:
		// The entry is already parked, and stays visible to operators.
		return false
	}

	if waitsOnlyOnce(change.Route) {
		hasWaited := entry.Reason == MissingParent
		return !hasWaited
	}
	return entry.attempts < maxAncestors
}

// waitsOnlyOnce reports whether a second wait for a parent would be pointless or costly for a mapping's entries.
func waitsOnlyOnce(r *route.Route) bool {
	// If order doesn't matter, the entry is still retried after it is parked.
	if r.IgnoresOrder {
		return true
	}

	// If it isn't known which row the entry writes, the rest of its list or stream has to wait behind it.
	return !r.NamesOneRow()
}

// TryWaitBeforeDropping reports whether a change with a missing parent gets another attempt under no_row: drop. For a dirty
// key, it also counts the attempt.
func (l *WaitList) TryWaitBeforeDropping(plan *Plan, change *batch.Change, now, redisNow time.Time) bool {
	if !change.IsConsumed() {
		hasAttemptsLeft := l.CountRejection(change, now)
		return hasAttemptsLeft
	}

	entry := plan.entryOf(change)
	hasWaited := entry.Reason == MissingParent
	if !hasWaited {
		return true
	}

	age := redisNow.Sub(entry.consumedAt())
	if age >= ParentWait {
		return entry.attempts < minAttemptsBeforeDrop
	}
	return !entry.attempts.isLast()
}

// AwaitsScan reports whether an entry was consumed so recently that the next scan may still find its parent's Redis key.
func AwaitsScan(change *batch.Change, scanInterval time.Duration, redisNow time.Time) bool {
	if !change.IsConsumed() || scanInterval <= 0 {
		return false
	}

	maxAge := ParentWait + min(scanInterval, maxScanWait)
	cutoff := redisNow.Add(-maxAge)

	// An entry's ID approximates the Redis time at which it was consumed, in microseconds.
	return change.Taken.ID > cutoff.UnixMicro()
}

// PostponeForParent leaves a change with a missing parent for a later batch. It reports whether a transaction must first
// store the change in lockkeeper_parked.
func (l *WaitList) PostponeForParent(
	b *batch.Batch, plan *Plan, change *batch.Change, parent ParentState,
) (needsTx bool) {
	if !change.IsConsumed() {
		b.DeferChange(change)
		return false
	}

	// The failed transaction may have added the entry's delta to an older record, but that was rolled back.
	change.Taken.MergedRecord = nil

	if change.Route.IgnoresOrder {
		// Later entries for the same row may overtake this one.
		l.forgetChange(change)
	} else {
		// Later entries for the same row must wait behind this one.
		l.enqueue(change)
	}

	entry := plan.entryOf(change)
	isStoredAsBacklog := entry.Reason.IsBacklog()
	if !isStoredAsBacklog {
		change.AwaitParent() // sets the cause that the transaction will store
		return true
	}
	plan.scheduleForParent(entry, parent)
	return false
}

// scheduleForParent schedules another attempt for an entry that is already stored as backlog.
func (p *Plan) scheduleForParent(entry Entry, parent ParentState) {
	// The attempt that first finds the parent missing counts even if the parent is expected.
	hasWaited := entry.Reason == MissingParent
	if !hasWaited || parent == ParentUnknown {
		entry.attempts++
	}
	entry.Reason = MissingParent

	// The entry may have waited for a locked row before. Only a lock keeps the mapping's newer entries in Redis.
	entry.holdsBackMapping = false
	p.next = append(p.next, entry)
}
