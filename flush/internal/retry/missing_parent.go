package retry

import (
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
)

// A child can reach the database before its parent, for example an order before its user. The worker first asks whether
// the child may keep waiting: WaitsBeforeDropping under no_row: drop, and WaitsBeforeParking otherwise. If so,
// PostponeForParent schedules the next attempt.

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

	// minAttemptsBeforeDrop replaces MaxAttempts once an entry has waited for ParentWait. Retries are throttled, so
	// using up MaxAttempts could take a long time.
	minAttemptsBeforeDrop = 3

	// maxScanWait limits the wait for a scan. A mapping that scans less often probably has its keys marked as well.
	maxScanWait = 5 * time.Minute
)

// WaitsBeforeParking reports whether a consumed entry with a missing parent gets another attempt as backlog. It gets
// only a few, because a drain waits for them.
func (p *Plan) WaitsBeforeParking(change *batch.Change) bool {
	entry := p.entryOf(change)
	switch entry.Reason {
	case None: // this is its first attempt, and the parent may be in the same batch, where no lookup finds it
		return true
	case Rejected, Requested: // it is already parked, and stays visible to operators
		return false
	}
	// Further waiting is pointless if order doesn't matter, because the entry is then retried after it is parked. It is
	// costly if the entry's table row is unknown, because the rest of its list or stream then waits behind it.
	retriedWhileParked := change.Route.IgnoresOrder
	blocksLaterEntries := !change.Route.NamesOneRow()
	if retriedWhileParked || blocksLaterEntries {
		return entry.Reason != MissingParent // wait only once
	}
	return entry.attempts < maxAncestors
}

// WaitsBeforeDropping reports whether a row with a missing parent gets another attempt under no_row: drop. For a dirty
// key, it also counts the attempt.
func (l *WaitList) WaitsBeforeDropping(plan *Plan, change *batch.Change, now, redisNow time.Time) bool {
	if !change.IsConsumed() {
		return l.NoteRejected(change, now)
	}
	entry := plan.entryOf(change)
	if entry.Reason != MissingParent {
		return true
	}
	if redisNow.Sub(entry.consumedAt()) >= ParentWait {
		return entry.attempts < minAttemptsBeforeDrop
	}
	return !entry.attempts.isLast()
}

// AwaitsScan reports whether an entry was consumed so recently that the next scan may still find its parent's Redis key.
func AwaitsScan(change *batch.Change, scanInterval time.Duration, redisNow time.Time) bool {
	if !change.IsConsumed() || scanInterval <= 0 {
		return false
	}
	wait := ParentWait + min(scanInterval, maxScanWait)
	consumedAt := change.Taken.ID // an entry's ID approximates the Redis time in microseconds
	return consumedAt > redisNow.Add(-wait).UnixMicro()
}

// PostponeForParent leaves a row with a missing parent for a later batch. It reports whether a transaction must first
// store the row in lockkeeper_parked.
func (l *WaitList) PostponeForParent(b *batch.Batch, plan *Plan, change *batch.Change, parent ParentState) (needsTx bool) {
	if !change.IsConsumed() {
		b.DeferChange(change)
		return false
	}
	// The failed transaction may have merged the entry's increment with another record, but that was rolled back.
	change.Taken.MergedRecord = nil
	if change.Route.IgnoresOrder { // later entries for the same table row may overtake this one
		l.forgetRow(change)
	} else {
		l.enqueue(change)
	}

	entry := plan.entryOf(change)
	if !entry.Reason.IsBacklog() { // the entry isn't stored as backlog yet
		change.AwaitParent()
		return true
	}
	firstAttempt := entry.Reason != MissingParent
	if firstAttempt || parent == ParentUnknown {
		entry.attempts.fail()
	}
	entry.Reason = MissingParent
	entry.blocksMapping = false // only a lock sets this flag, which keeps the mapping's newer entries in Redis
	plan.next = append(plan.next, entry)
	return false
}
