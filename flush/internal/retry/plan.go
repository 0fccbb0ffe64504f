package retry

import (
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
)

// A Plan holds the retries of one batch's consumed entries. The zero Plan is for a batch that only has new entries.
type Plan struct {
	current map[int64]Entry // the retries that the batch carries out, by ID
	next    []Entry         // the retries that it has scheduled

	startedAt time.Time
	quota     int // how many throttled retries the batch may carry out
	quotaUsed int
}

// HasQuota reports whether the batch has room for another throttled retry.
func (p *Plan) HasQuota() bool { return p.quotaUsed < p.quota }

// UseQuota counts a throttled retry.
func (p *Plan) UseQuota() { p.quotaUsed++ }

// ReasonOf returns why the batch is retrying a consumed entry, or None on its first attempt.
func (p *Plan) ReasonOf(change *batch.Change) Reason { return p.entryOf(change).Reason }

// entryOf returns the retry that the batch carries out for a consumed entry, or the zero Entry on its first attempt.
func (p *Plan) entryOf(change *batch.Change) Entry { return p.current[change.Taken.ID] }

// nextRetry returns the retry for an entry that was just stored as record. Its Reason is None if there is no retry.
func (p *Plan) nextRetry(change *batch.Change, record *dialect.ParkedEntry) Entry {
	if change.AwaitsParent() { // only on the first attempt; PostponeForParent schedules later ones without a new record
		entry := waitingEntry(record)
		entry.Reason = MissingParent
		entry.attempts.fail()
		return entry
	}
	if record.Waits {
		return waitingEntry(record)
	}
	if !change.Taken.RetriesWhileParked {
		return Entry{}
	}
	entry := Entry{
		Request:  ledger.Request{Key: record.Key, ID: record.ID},
		Reason:   Rejected,
		attempts: p.entryOf(change).attempts,
	}
	if tryAgain := entry.attempts.fail(); !tryAgain {
		return Entry{}
	}
	return entry
}

// ScheduleParked schedules the retry of an entry that a transaction has stored in lockkeeper_parked as record. It returns
// the reason for the retry, or None if the entry stays parked.
func (l *WaitList) ScheduleParked(plan *Plan, change *batch.Change, record *dialect.ParkedEntry, now time.Time) Reason {
	entry := plan.nextRetry(change, record)
	if entry.Reason != None {
		l.schedule(plan, change, entry, now)
	}
	return entry.Reason
}

// schedule adds a retry to a plan. For a locked row, it also sets the time of the retry. Queue.Settle sets the time
// for the other reasons that have a delay.
func (l *WaitList) schedule(plan *Plan, change *batch.Change, entry Entry, now time.Time) {
	if entry.Reason == LockedRow {
		r := change.Route
		isOrderedQueue := !r.NamesOneRow() && change.IsInSequence() && r.Mapper.Keys.IsFixed()
		entry.blocksMapping = isOrderedQueue || l.IsTableLocked(r, now)
		entry.notBefore = l.nextTry(change, now)
	}
	plan.next = append(plan.next, entry)
}
