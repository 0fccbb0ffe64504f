package retry

import (
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
)

// A child can reach the database before its parent, for example an order before its user. The worker postpones the
// order with PostponeForParent for as long as it has attempts left:
//
//	Mapping       Change          Attempts are limited by  After the last one
//	no_row: drop  any             TryWaitBeforeDropping    dropped
//	any other     consumed entry  WaitsBeforeParking       parked
//	any other     dirty key       CountRejection           parked

// A ParentState is what the worker knows about a missing parent row.
type ParentState int

// The states of a missing parent row.
const (
	ParentUnknown  ParentState = iota // it may be gone for good
	ParentExpected                    // a writer of its table is behind, so a failed attempt doesn't count
)

const (
	// maxWaitsBeforeParking allows for a chain of parents in one batch, such as a user, an order and an order line.
	// Each attempt writes one more level of the chain.
	maxWaitsBeforeParking = 3

	// An entry that is older than ParentWait is dropped after this many waits. Retries are throttled, so using up
	// MaxAttempts could take much longer.
	maxWaitsOfOldEntry = 3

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
		isFirstWait := entry.Reason != MissingParent
		return isFirstWait
	}
	return entry.attempts < maxWaitsBeforeParking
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

// TryWaitBeforeDropping reports whether a change with a missing parent gets another attempt under no_row: drop.
// It counts a dirty key's failed attempt. A consumed entry's attempt is counted later, when its retry is scheduled.
func (l *WaitList) TryWaitBeforeDropping(plan *Plan, change *batch.Change, now, redisNow time.Time) bool {
	if !change.IsConsumed() {
		hasAttemptsLeft := l.CountRejection(change, now)
		return hasAttemptsLeft
	}

	entry := plan.entryOf(change)
	isFirstWait := entry.Reason != MissingParent
	if isFirstWait {
		return true
	}

	age := redisNow.Sub(entry.consumedAt())
	if age >= ParentWait {
		return entry.attempts < maxWaitsOfOldEntry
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

	// The rollback undid any merge of this increment into an older record, so the entry waits under its own ID.
	change.Taken.MergedRecord = nil

	if change.Route.IgnoresOrder {
		// Later entries for the same row may overtake this one.
		l.forgetChange(change)
	} else {
		// Later entries for the same row must wait behind this one.
		l.enqueue(change)
	}

	entry := plan.entryOf(change)
	if entry.Reason.IsBacklog() {
		plan.scheduleForParent(entry, parent)
		return false
	}

	// The entry must first be stored as waiting. ScheduleParked schedules its retry once that is done.
	change.AwaitParent()
	return true
}

// scheduleForParent schedules another attempt for an entry that is already stored as backlog.
func (p *Plan) scheduleForParent(entry Entry, parent ParentState) {
	// Repeated waits for an expected parent don't count.
	isFirstWait := entry.Reason != MissingParent
	if isFirstWait || parent == ParentUnknown {
		entry.attempts++
	}
	entry.Reason = MissingParent

	// If an earlier wait for a lock stopped the mapping from consuming, let it resume. Newer entries that must not
	// overtake this one then wait in lockkeeper_parked instead of in Redis.
	entry.holdsBackMapping = false
	p.next = append(p.next, entry)
}
