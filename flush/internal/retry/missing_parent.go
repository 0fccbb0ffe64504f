package retry

import (
	"cmp"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
)

// A child can reach the database before its parent, for example an order before its user. The order waits for as long
// as a mapping may still insert the user. It also gets a minimum number of attempts, for a user that the application
// inserts itself.

const (
	// maxWaitsBeforeParking allows for a chain of parents in one batch, such as a user, an order and an order line.
	// Each attempt writes one more level of the chain.
	maxWaitsBeforeParking = 3

	// An entry that is older than ParentWait is dropped after this many waits. Retries are throttled, so using up
	// MaxAttempts could take much longer.
	maxWaitsOfOldEntry = 3
)

// TryWaitForParent reports whether a change with a missing parent gets another attempt. It counts a dirty key's failed
// attempt. A consumed entry's attempt is counted later, when its retry is scheduled.
func (l *WaitList) TryWaitForParent(
	plan *Plan, change *batch.Change, parent batch.RowProspect, now, redisNow time.Time,
) bool {
	mayArrive := parent == batch.RowMayArrive
	switch {
	case !change.IsConsumed() && mayArrive:
		// Don't back off, because the change is probably valid. A long wait must not use up the attempts that do back
		// off, which cover a parent that the application inserts. With no_row: drop, none do, so one is enough.
		limit := attempts(maxWaitsBeforeParking)
		if change.Route.DropsMissingParents {
			limit = MaxAttempts - 1
		}
		rejected := l.findOrAddRejected(change.ParkedName())
		if rejected.attempts < limit {
			rejected.attempts++
		}
		rejected.triedAt = now
		return true
	case !change.IsConsumed():
		return l.CountRejection(change, now)
	case mayArrive:
		if plan.expecting == nil {
			plan.expecting = make(map[int64]bool)
		}
		plan.expecting[change.Taken.ID] = true
		return true
	case change.Route.DropsMissingParents:
		return plan.waitsBeforeDropping(change, redisNow)
	default:
		return plan.waitsBeforeParking(change)
	}
}

// GrantGrace records that a consumed entry is expected to wait until end, by the Redis clock, so that only the time
// after that is lag. Each attempt must renew the grant, but can't extend it.
func (p *Plan) GrantGrace(change *batch.Change, end time.Time) {
	if p.graceEnds == nil {
		p.graceEnds = make(map[int64]time.Time)
	}
	p.graceEnds[change.Taken.ID] = cmp.Or(p.entryOf(change).graceEnd, end)
}

// AwaitScan records that a consumed entry waits for the next scan of a mapping. Each attempt must renew that.
func (p *Plan) AwaitScan(change *batch.Change, mapping string) {
	if p.awaitedScans == nil {
		p.awaitedScans = make(map[int64]string)
	}
	p.awaitedScans[change.Taken.ID] = mapping
}

// StaysParked reports whether a change is the retry of a parked entry that a failure leaves parked, so that it has
// nothing to wait for.
func (p *Plan) StaysParked(change *batch.Change) bool {
	if !change.IsConsumed() || change.Route.DropsMissingParents || change.Route.DropsWithoutRow {
		return false
	}
	if change.Route.KeyedUpdate != nil && !change.Route.ParksWithoutRow && change.RowKey != nil {
		return false // it would be dropped, although its insert may still be parked
	}
	reason := p.ReasonOf(change)
	return reason == Rejected || reason == Requested
}

// waitsBeforeParking gives a consumed entry only a few attempts, because a drain waits for them.
func (p *Plan) waitsBeforeParking(change *batch.Change) bool {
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

func (p *Plan) waitsBeforeDropping(change *batch.Change, redisNow time.Time) bool {
	entry := p.entryOf(change)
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

// PostponeForParent leaves a change with a missing parent for a later batch. It reports whether a transaction must first
// store the change in lockkeeper_parked.
func (l *WaitList) PostponeForParent(b *batch.Batch, plan *Plan, change *batch.Change) (needsTx bool) {
	l.recordMissingParent(change)
	if !change.IsConsumed() {
		b.DeferChange(change)
		return false
	}

	entry := plan.entryOf(change)
	if entry.Reason.IsBacklog() {
		plan.scheduleForParent(entry)
		return false
	}

	// The entry must first be stored as waiting. ScheduleParked schedules its retry once that is done.
	change.AwaitParent()
	return true
}

// recordMissingParent records that a change waits for a missing row rather than for a lock.
func (l *WaitList) recordMissingParent(change *batch.Change) {
	delete(l.failed, l.find(change))
	if !change.IsConsumed() {
		return
	}

	// A rollback undid any merge of this increment into an older record, so the entry waits under its own ID.
	change.Taken.MergedRecord = nil

	if change.Route.IgnoresOrder {
		// Later entries for the same row may overtake this one, unless they undo it.
		l.forgetChange(change)
		l.order.add(change.Taken.ID, change)
		return
	}
	l.enqueue(change)
	if !holdsUpTarget(change) {
		return
	}
	row := l.find(change)
	row.lacksParent = true
	if violatesForeignKey := !change.Taken.WaitsAlone; violatesForeignKey && change.WaitsWithList() {
		// A comment's post may come from an entry that updates the same user, and so waits behind this list.
		l.order.yield(row.entries)
	}
}

// scheduleForParent schedules another attempt for an entry that is already stored as backlog.
func (p *Plan) scheduleForParent(entry Entry) {
	entry.attempts++
	entry.Reason = MissingParent

	// If an earlier wait for a lock stopped the mapping from consuming, let it resume. Newer entries that must not
	// overtake this one then wait in lockkeeper_parked instead of in Redis.
	entry.holdsBackMapping = false
	p.next = append(p.next, entry)
}
