package batch

import (
	"context"
	"maps"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
)

// A stream's stored cursor can't move past a deferred entry. So that the entry doesn't block the stream, the worker
// reads ahead in rounds, each from the cursor to the end, and tracks in memory which entries it has written. A stream
// that user code writes stops at the deferred entry instead.
//
// For example, if entry 2 of entries 1 to 5 is deferred, the first round writes 1, 3, 4 and 5, and the stored cursor
// stays before 2. The next round retries 2 and skips 3 to 5. Once 2 is written, the cursor moves to 5.
//
// Entries that change the same table row, their target, must take effect in order. A deferred entry therefore places a
// hold on its target for the rest of the round, which makes later entries wait for it or be written again after it.

// A Tail is the part of a stream that a batch has read. Each entry becomes a Row, and they all share one mark.
type Tail struct {
	Mark    ledger.Mark
	Route   *route.Route
	Before  string // the ID after which the read started; "" at the start of the stream
	Last    string // the last ID that was read; "" if the stream is gone
	HasMore bool   // there are probably more entries

	times    WaitTimes       // since when the deferred entries have been waiting
	progress *streamProgress // nil unless an earlier batch deferred an entry
	tried    []string        // IDs of the entries in this batch; only tracked if progress is set
	waiting  []rows.Entry    // the entries that this batch deferred
	holds    map[string]hold // the round's holds so far, by Row.Target
}

// maxWaitingEntries is the number of deferred entries at which a round ends early.
const maxWaitingEntries = 50_000

// addTail builds rows from stream entries. A bad entry doesn't block later ones.
func (b *Batch) addTail(r *route.Route, key DirtyKey, entries *rows.Tail) {
	tail := Tail{
		Mark:    key.Mark,
		Route:   r,
		Before:  entries.After,
		Last:    entries.LastID(),
		HasMore: entries.HasMore,
		holds:   make(map[string]hold),
	}
	if b.Pager != nil {
		tail.progress = b.Pager.streams[key.Key]
	}
	pending := entries.Entries
	if tail.progress != nil {
		pending = tail.resume(entries)
	}
	if tail.IsAhead() {
		b.hasHolds = true // an earlier batch of this round has deferred an entry
	}
	for _, e := range pending {
		b.AddItem(r, key, &rows.Item{Kind: rows.Stream, Key: key.Key, Name: e.ID, Fields: e.Fields}, e.ID)
	}
	b.Tails = append(b.Tails, tail)
	if entries.HasMore {
		b.Truncated = true
	}
}

// resume continues from the progress of earlier batches, and returns the entries that still have to be written.
func (t *Tail) resume(read *rows.Tail) (pending []rows.Entry) {
	if t.IsAhead() {
		maps.Copy(t.holds, t.progress.holds)
	}
	t.times = t.progress.times
	all := t.progress.withRemoved(read)
	pending = slices.DeleteFunc(all, func(e rows.Entry) bool { return t.progress.isDone(e.ID) })
	for _, e := range pending {
		t.tried = append(t.tried, e.ID)
	}
	return pending
}

// IsAhead reports whether the read started beyond a deferred entry, in which case Before isn't the stored cursor.
func (t *Tail) IsAhead() bool { return t.progress.isMidRound() }

// ContinuesRound reports whether the next batch continues after this tail even though an entry is deferred.
func (t *Tail) ContinuesRound() bool {
	if !t.hasDeferredEntries() || !t.HasMore || t.Route.IsCustom() {
		return false
	}
	if !t.Route.NamesOneRow() && len(t.holds) > 0 {
		return false // all entries have the same target, so the hold applies to all of them
	}
	waiting := len(t.waiting)
	if t.progress != nil {
		// Add the entries that earlier batches deferred, less those that this batch has tried. The sum is a lower
		// bound, because tried also includes new entries.
		waiting += len(t.progress.waiting) - len(t.tried)
	}
	return waiting < maxWaitingEntries
}

// hasDeferredEntries reports whether the round has deferred an entry, in this batch or an earlier one.
func (t *Tail) hasDeferredEntries() bool { return t.IsAhead() || len(t.waiting) > 0 }

// isCaughtUp reports whether the stored cursor has caught up with all entries that were written ahead of it.
func (t *Tail) isCaughtUp() bool {
	if t.hasDeferredEntries() {
		return false
	}
	return t.progress == nil || !t.HasMore || rows.CompareIDs(t.Last, t.progress.doneUpTo) >= 0
}

// readAhead adds the next entries of the streams that are in the middle of a round, and returns the other keys.
func (p *Pager) readAhead(ctx context.Context, redis *source.Redis, b *Batch, r *route.Route, keys []DirtyKey) (others []DirtyKey, err error) {
	if p == nil || len(p.streams) == 0 {
		return keys, nil
	}
	for _, key := range keys {
		progress := p.streams[key.Key]
		if !progress.isMidRound() {
			others = append(others, key)
			continue
		}
		if b.Truncated { // an earlier read has already reached a size limit
			b.Postpone([]DirtyKey{key})
			continue
		}
		entries, err := redis.ReadTail(ctx, key.Key, progress.resumeAfter)
		if err != nil {
			return nil, err
		}
		if entries == nil { // the key is gone or has another type, which ends the round
			progress.resumeAfter = ""
			others = append(others, key)
			continue
		}
		b.addTail(r, key, entries)
	}
	return others, nil
}
