package batch

import (
	"cmp"
	"slices"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
)

// An entry of a take mapping is always in exactly one place: its Redis key, a staged batch in Redis, or the database,
// as a row or a parked entry. The transaction that writes or parks entries also advances their checkpoint with a
// compare-and-swap, so it can't commit twice.

// Taken is the part of a Change that only consumed entries have.
type Taken struct {
	// ID identifies the entry in lockkeeper_parked. IDs count up from Redis time in microseconds, so they give both the
	// order of entries and roughly when each was consumed.
	ID int64

	Slot     int           // the hash slot whose staging log has the entry
	From, To StagingOffset // the checkpoint before and after this entry

	// CountedAt is when the entry was counted as part of a backlog in Redis. It is nil if unknown or not needed.
	CountedAt *time.Time

	Retry *Retry // set if the entry comes from lockkeeper_parked rather than a staged batch

	Cause *ledger.Cause // why the entry is parked instead of written, or nil

	// RetriesWhileParked makes the worker try a parked entry again. It is set if the cause may be temporary, and the
	// order of the mapping's entries doesn't matter.
	RetriesWhileParked bool

	// WaitsAlone means that a waiting entry holds up the newer ones for its Change.SharedRows. Those include its list
	// or stream only with Change.WaitsWithList.
	WaitsAlone bool

	// MergedRecord is the parked record that includes this entry, if the mapping's entries can be merged (CanSumEntries). For
	// example, the increments 2 and 3 of one counter share a record with the value 5.
	MergedRecord *dialect.ParkedEntry
}

// A Retry describes the record in lockkeeper_parked that an entry was read from.
type Retry struct {
	IsDrop     bool // an operator asked to drop the entry instead of writing it
	WasWaiting bool // the record was stored as waiting for an automatic retry
}

// mustPark reports whether the entry goes to lockkeeper_parked instead of its table.
func (t *Taken) mustPark() bool { return t.Cause != nil }

// isDropRequested reports whether an operator has asked to drop the entry.
func (t *Taken) isDropRequested() bool { return t.isRetry() && t.Retry.IsDrop }

func (t *Taken) isRetry() bool { return t.Retry != nil }

func (t *Taken) isMerged() bool { return t.MergedRecord != nil }

// TakenSources returns the bookkeeping that must commit together with the consumed entries among changes: the
// checkpoints to advance, ordered by hash slot, and the IDs to delete from lockkeeper_parked.
func TakenSources(changes []Change) (moves []dialect.Move, unparked []int64) {
	return checkpointMoves(changes), retriedIDs(changes)
}

// checkpointMoves returns, for each hash slot, the move from before its first staged entry to after its last.
func checkpointMoves(changes []Change) []dialect.Move {
	type span struct{ first, last *Taken }
	spansBySlot := make(map[int]span)
	for i := range changes {
		// The checkpoint already moved past a retried entry when that entry was parked.
		taken := changes[i].Taken
		if taken == nil || taken.isRetry() {
			continue
		}

		entries, ok := spansBySlot[taken.Slot]
		if !ok {
			entries.first = taken
		}
		entries.last = taken
		spansBySlot[taken.Slot] = entries
	}

	var moves []dialect.Move
	for slot, entries := range spansBySlot {
		moves = append(moves, dialect.Move{
			Slot: slot,
			From: entries.first.From.String(),
			To:   entries.last.To.String(),
		})
	}
	slices.SortFunc(moves, func(a, b dialect.Move) int { return cmp.Compare(a.Slot, b.Slot) })
	return moves
}

// retriedIDs returns the IDs of the entries that were read from lockkeeper_parked.
func retriedIDs(changes []Change) []int64 {
	var ids []int64
	for i := range changes {
		if taken := changes[i].Taken; taken != nil && taken.isRetry() {
			ids = append(ids, taken.ID)
		}
	}
	return ids
}
