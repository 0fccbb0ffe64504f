package batch

import (
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
)

// Stream entries that change the same table row must take effect in order. If entry 2 sets a status to "paid" and is
// deferred, its retry must not undo the "shipped" of entry 5. Entry 2 therefore places a hold on that row. The hold
// lasts for the rest of the round, which is one read of the stream from its stored cursor to its end.

// A hold is the effect of a deferred entry on later entries for the same table row. Larger values are stricter.
type hold int

const (
	noHold     hold = iota
	writeAgain      // the deferred entry may never succeed, so later ones are written now and again after it
	waitBehind      // later entries are deferred too
)

// deferStreamEntry records a deferred change in its stream's tail, and places a hold on its row. It ignores a change
// that doesn't come from a stream.
func (b *Batch) deferStreamEntry(change *Change, effect hold) {
	tail, ok := b.tailOf(change)
	if !ok {
		return
	}
	tail.deferred = append(tail.deferred, rows.Entry{ID: change.Entry, Fields: change.Item.Fields})
	b.hasDeferredStreamEntries = true

	if effect != noHold {
		target := change.Target()
		tail.holds[target] = max(tail.holds[target], effect)
	}
}

// HasDeferredStreamEntries reports whether a stream in the batch has a deferred entry in its current round.
func (b *Batch) HasDeferredStreamEntries() bool { return b.hasDeferredStreamEntries }

// IsBehindLockedEntry reports whether an earlier entry of the change's stream is waiting for the same locked row.
func (b *Batch) IsBehindLockedEntry(change *Change) bool { return b.holdOn(change) == waitBehind }

// holdOn returns the hold that an earlier entry of the same stream has placed on the change's row.
func (b *Batch) holdOn(change *Change) hold {
	if !b.hasDeferredStreamEntries {
		return noHold
	}
	tail, ok := b.tailOf(change)
	if !ok || len(tail.holds) == 0 {
		return noHold
	}
	return tail.holds[change.Target()]
}

// tailOf returns the part of a stream that a change was read from, or false if it has another source.
func (b *Batch) tailOf(change *Change) (*Tail, bool) {
	if change.Item == nil || change.Item.Kind != rows.Stream {
		return nil, false
	}
	if b.tailsByKey == nil {
		b.tailsByKey = indexByRedisKey(b.Tails)
	}
	tail, ok := b.tailsByKey[change.Mark.Key]
	return tail, ok
}

func indexByRedisKey(tails []Tail) map[string]*Tail {
	index := make(map[string]*Tail, len(tails))
	for i := range tails {
		index[tails[i].Mark.Key] = &tails[i]
	}
	return index
}
