package batch

import (
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
)

// Stream entries that change the same table row must take effect in order. If entry 2 sets a status to "paid" and is
// deferred, its retry must not undo the "shipped" of entry 5. Entry 2 therefore places a hold on that row.

// A hold is the effect of a deferred entry on later entries for the same table row. Larger values are stricter.
type hold int

const (
	noHold     hold = iota
	writeAgain      // the deferred entry may never succeed, so later ones are written now and again after it
	waitBehind      // later entries are deferred too
)

// tailOf returns the tail that a row comes from, or nil.
func (b *Batch) tailOf(change *Change) *Tail {
	if change.Item == nil || change.Item.Kind != rows.Stream {
		return nil
	}
	if b.tailsByKey == nil {
		b.tailsByKey = make(map[string]*Tail, len(b.Tails))
		for i := range b.Tails {
			b.tailsByKey[b.Tails[i].Mark.Key] = &b.Tails[i]
		}
	}
	return b.tailsByKey[change.Mark.Key]
}

// holdEntry records a deferred row in its stream's tail. It ignores rows from other sources.
func (b *Batch) holdEntry(change *Change, effect hold) {
	tail := b.tailOf(change)
	if tail == nil {
		return
	}
	tail.waiting = append(tail.waiting, rows.Entry{ID: change.Entry, Fields: change.Item.Fields})
	b.hasHolds = true
	if effect != noHold {
		target := change.Target()
		tail.holds[target] = max(tail.holds[target], effect)
	}
}

// HasDeferredStreamEntries reports whether a stream in the batch has a deferred entry in its current round.
func (b *Batch) HasDeferredStreamEntries() bool { return b.hasHolds }

// IsBehindLockedEntry reports whether an earlier entry of the row's stream is waiting for the same locked row.
func (b *Batch) IsBehindLockedEntry(change *Change) bool { return b.holdOn(change) == waitBehind }

// holdOn returns the hold that an earlier entry of the same stream has placed on a row.
func (b *Batch) holdOn(change *Change) hold {
	if !b.hasHolds {
		return noHold
	}
	if tail := b.tailOf(change); tail != nil && len(tail.holds) > 0 {
		return tail.holds[change.Target()]
	}
	return noHold
}
