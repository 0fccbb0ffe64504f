package retry

import (
	"cmp"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
)

// expectParent records a failed attempt of a change whose parent a mapping may still insert.
func (l *WaitList) expectParent(plan *Plan, change *batch.Change, now time.Time) {
	if change.IsConsumed() {
		if plan.expecting == nil {
			plan.expecting = make(map[int64]bool)
		}
		plan.expecting[change.Taken.ID] = true
		return
	}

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

// recordMissingParent records that a change waits for a missing row rather than for a lock.
func (l *WaitList) recordMissingParent(change *batch.Change) {
	delete(l.failed, l.find(change))
	if !change.IsConsumed() {
		return
	}

	if change.Route.IgnoresOrder {
		// Later entries for the same row may overtake this one, unless they undo it.
		l.dequeue(change.Taken.ID)
		l.removeIfUnused(l.find(change))
		l.order.add(change.Taken.ID, change)
		return
	}
	l.enqueue(change)
	if !delaysTarget(change) {
		return
	}
	row := l.find(change)
	row.lacksParent = true
	if violatesForeignKey := !change.WaitsForSharedRow(); violatesForeignKey && change.WaitsWithList() {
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
	entry.delaysMapping = false
	p.next = append(p.next, entry)
}
