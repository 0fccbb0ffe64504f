package retry

import (
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
)

// A Reason is why a consumed entry is scheduled for a retry.
type Reason int

// The package documentation lists the policy for each reason.
const (
	None          Reason = iota // no retry is scheduled, or this is the entry's first attempt
	LockedRow                   // another transaction has locked its row or table, or an older entry for the row is waiting
	MissingParent               // its foreign key refers to a row that may still arrive
	Rejected                    // it was parked for a cause that may be temporary
	PausedMapping               // its mapping was paused after it was consumed
	Requested                   // an operator asked to retry or drop it
)

// IsBacklog reports whether operators see the entry as backlog. Such an entry is stored with batch.CodeBusy.
func (r Reason) IsBacklog() bool { return r == LockedRow || r == MissingParent }

// IsParked reports whether operators see the entry as parked.
func (r Reason) IsParked() bool { return r == Rejected || r == PausedMapping || r == Requested }

// IsWaiting reports whether the entry is stored as waiting, so that the next worker retries it too.
func (r Reason) IsWaiting() bool { return r.IsBacklog() || r == PausedMapping }

// An Entry is the scheduled retry of a record in lockkeeper_parked.
type Entry struct {
	ledger.Request // identifies the record
	Reason         Reason

	attempts attempts
	dueAt    time.Time

	// mapping is the mapping's name. It is only set if the record is stored as waiting.
	mapping string

	// holdsBackMapping keeps the mapping's newer entries in Redis, because they would only queue up behind this one.
	holdsBackMapping bool
}

// waitingEntry returns the retry for a record that is stored as waiting. A locked row and a missing parent have the same
// stored code, so both yield LockedRow.
func waitingEntry(record *dialect.ParkedEntry) Entry {
	entry := Entry{
		Request: ledger.Request{Key: record.Key, ID: record.ID},
		Reason:  PausedMapping,
		mapping: record.Mapping,
	}
	if record.Code == batch.CodeBusy {
		entry.Reason = LockedRow
	}
	return entry
}

// consumedAt returns roughly when the entry was consumed. An entry's ID approximates the Redis time in microseconds.
func (e *Entry) consumedAt() time.Time { return time.UnixMicro(e.ID) }

// IsThrottled reports whether the retry counts against a batch's quota:
//
//	Missing parent, then dropped  yes
//	Missing parent, then parked   no: it gets only a few attempts, and throttling them would delay a drain
//	Any other reason              once an attempt has been counted
func (e *Entry) IsThrottled(routes route.Routes) bool {
	if e.Reason == MissingParent {
		matched, _ := routes.Match(e.Key)
		isUnmapped := matched == nil
		return isUnmapped || anyDropsMissingParents(matched.Family)
	}
	return e.attempts > 0
}

func anyDropsMissingParents(routes route.Routes) bool {
	for _, r := range routes {
		if r.DropsMissingParents {
			return true
		}
	}
	return false
}
