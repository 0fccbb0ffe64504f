package batch

import (
	"cmp"
	"slices"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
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

	IsRetry    bool // the entry comes from lockkeeper_parked rather than a staged batch
	WasWaiting bool // it was stored there as waiting for an automatic retry
}

// TakenSources returns the bookkeeping that must commit together with the consumed entries among changes: the
// checkpoints to advance, ordered by hash slot, and the IDs to delete from lockkeeper_parked.
func TakenSources(changes []Change) (moves []dialect.Move, unparked []int64) {
	// Each hash slot moves from before its first staged entry to after its last.
	type span struct{ first, last *Taken }
	spansBySlot := make(map[int]span)
	for i := range changes {
		taken := changes[i].Taken
		if taken == nil {
			continue
		}
		if taken.IsRetry {
			// The checkpoint already moved past this entry when it was parked.
			unparked = append(unparked, taken.ID)
			continue
		}

		entries, ok := spansBySlot[taken.Slot]
		if !ok {
			entries.first = taken
		}
		entries.last = taken
		spansBySlot[taken.Slot] = entries
	}

	for slot, entries := range spansBySlot {
		moves = append(moves, dialect.Move{
			Slot: slot,
			From: entries.first.From.String(),
			To:   entries.last.To.String(),
		})
	}
	slices.SortFunc(moves, func(a, b dialect.Move) int { return cmp.Compare(a.Slot, b.Slot) })
	return moves, unparked
}
