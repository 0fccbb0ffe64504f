package batch

import (
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
)

// Stream entries that change the same table row must take effect in order. If entry 2 sets a status to "paid" and has
// to wait, its retry must not undo the "shipped" of entry 5. Entry 2 therefore sets a rule for that row. The rule lasts
// for the rest of the round, which is one read of the stream from its stored cursor to its end.

// An orderRule is the effect of a waiting entry on later entries for the same table row. Larger values are stricter.
type orderRule int

const (
	anyOrder   orderRule = iota
	writeAgain           // the waiting entry may never succeed, so later ones are written now and again after it
	waitBehind           // later entries wait too
)

// addWaitingStreamEntry records a waiting change in its stream's tail, and sets a rule for its row. It ignores a change
// that doesn't come from a stream.
func (b *Batch) addWaitingStreamEntry(change *Change, rule orderRule) {
	tail, ok := b.tailOf(change)
	if !ok {
		return
	}
	tail.waiting = append(tail.waiting, rows.Entry{ID: change.Entry, Fields: change.Item.Fields})
	b.hasWaitingStreamEntries = true

	if rule != anyOrder {
		target := change.Target()
		tail.rules[target] = max(tail.rules[target], rule)
	}
}

// HasWaitingStreamEntries reports whether a stream in the batch has a waiting entry in its current round.
func (b *Batch) HasWaitingStreamEntries() bool { return b.hasWaitingStreamEntries }

// IsBehindLockedEntry reports whether an earlier entry of the change's stream is waiting for the same locked row.
func (b *Batch) IsBehindLockedEntry(change *Change) bool { return b.orderOf(change) == waitBehind }

// orderOf returns the rule that an earlier entry of the same stream has set for the change's row.
func (b *Batch) orderOf(change *Change) orderRule {
	if !b.hasWaitingStreamEntries {
		return anyOrder
	}
	tail, ok := b.tailOf(change)
	if !ok || len(tail.rules) == 0 {
		return anyOrder
	}
	return tail.rules[change.Target()]
}

// tailOf returns the part of a stream that a change was read from, or false if it has another source.
func (b *Batch) tailOf(change *Change) (*Tail, bool) {
	if change.Item == nil || change.Item.Kind != rows.Stream {
		return nil, false
	}
	if b.tailsByKey == nil {
		b.tailsByKey = make(map[string]*Tail, len(b.Tails))
		for i := range b.Tails {
			b.tailsByKey[b.Tails[i].Mark.Key] = &b.Tails[i]
		}
	}
	tail, ok := b.tailsByKey[change.Mark.Key]
	return tail, ok
}
