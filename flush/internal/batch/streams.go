package batch

import (
	"context"
	"maps"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
)

// A stream's cursor is stored in Redis, and is the ID up to which all entries have been flushed. It can't move past a
// waiting entry. To keep that entry from blocking the stream, the worker reads ahead, and remembers in memory what it
// has written. Each read from the cursor to the end is a round, which can span several batches. Here, the row of
// entry 2 is locked during the first round:
//
//	Round   Reads    Writes   Waits    Cursor afterward
//	1       1 to 3   1, 3     2        before 2
//	1       4, 5     4, 5              before 2
//	2       2 to 5   2                 5
//
// If entry 5 changes the same table row as entry 2, it must not overtake it. Entry 2 therefore sets a rule for that
// row for the rest of the round (stream_order.go). A stream that user code writes never reads ahead.

// A Tail is the part of a stream that a batch has read. Each entry becomes a Change, and they all share one mark.
type Tail struct {
	Mark    ledger.Mark
	Route   *route.Route
	Before  string // the ID after which the read started; "" at the start of the stream
	Last    string // the last ID that was read; "" if the stream is gone
	HasMore bool   // there are probably more entries

	HasParked bool // the batch has parked one of the entries; set when the batch is written

	times    WaitTimes            // since when its entries have been waiting
	progress *streamProgress      // nil unless an entry of an earlier batch waits
	tried    []string             // IDs of the entries in this batch; only tracked if progress is set
	waiting  []rows.Entry         // the entries that wait after this batch
	rules    map[string]orderRule // by Change.Target
}

// maxWaitingEntries is the number of waiting entries at which a round ends early.
const maxWaitingEntries = 50_000

// addTail adds a change for each stream entry that has yet to be written. A bad entry doesn't block later ones.
func (b *Batch) addTail(r *route.Route, key DirtyKey, read *rows.Tail) {
	tail := Tail{
		Mark:    key.Mark,
		Route:   r,
		Before:  read.After,
		Last:    read.LastID(),
		HasMore: read.HasMore,
		rules:   make(map[string]orderRule),
	}

	entries := read.Entries
	if progress, ok := b.Pager.progressOfStream(key.Key); ok {
		entries = progress.pendingEntries(read)
		tail.resume(progress, entries)
	}
	for _, entry := range entries {
		it := &rows.Item{Kind: rows.Stream, Key: key.Key, Name: entry.ID, Fields: entry.Fields}
		b.AddItem(r, key, it, entry.ID)
	}

	b.Tails = append(b.Tails, tail)
	if tail.IsAhead() { // an entry from earlier in this round waits
		b.hasWaitingStreamEntries = true
	}
	if tail.HasMore {
		b.Truncated = true
	}
}

// resume continues from the progress of earlier batches. entries are those that this batch tries to write.
func (t *Tail) resume(progress *streamProgress, entries []rows.Entry) {
	t.progress = progress
	t.times = progress.times
	if progress.isMidRound() {
		maps.Copy(t.rules, progress.rules)
	}
	for _, entry := range entries {
		t.tried = append(t.tried, entry.ID)
	}
}

// IsAhead reports whether the read started beyond a waiting entry, in which case Before isn't the stored cursor.
func (t *Tail) IsAhead() bool { return t.progress != nil && t.progress.isMidRound() }

// ContinuesRound reports whether the next batch reads ahead from the end of this tail, rather than from the cursor.
func (t *Tail) ContinuesRound() bool {
	needsReadAhead := t.hasWaitingEntries() && t.HasMore
	if !needsReadAhead || t.Route.IsCustom() {
		return false
	}

	// If the mapping doesn't say which row an entry changes, a hold applies to every later entry. Reading ahead would
	// only defer more of them.
	holdsWholeStream := !t.Route.NamesOneRow() && len(t.rules) > 0
	return !holdsWholeStream && t.minWaitingEntries() < maxWaitingEntries
}

// minWaitingEntries returns a lower bound for the number of the stream's entries that wait after this batch.
func (t *Tail) minWaitingEntries() int {
	if t.progress == nil {
		return len(t.waiting)
	}
	// If 100 entries were waiting, and 5 of the 30 in this batch wait again, at least 75 remain. There are more if some
	// of the 25 finished entries were new.
	finished := len(t.tried) - len(t.waiting)
	return len(t.progress.waiting) - finished
}

// hasWaitingEntries reports whether any entry of the current round waits.
func (t *Tail) hasWaitingEntries() bool { return t.IsAhead() || len(t.waiting) > 0 }

// readAhead adds to b the next entries of the streams that are in the middle of a round. It returns the other keys,
// which the caller still has to read. A nil Pager tracks no rounds, so it returns all keys.
func (p *Pager) readAhead(
	ctx context.Context, redis *source.Redis, b *Batch, r *route.Route, keys []DirtyKey,
) (others []DirtyKey, err error) {
	if p == nil || len(p.streams) == 0 {
		return keys, nil
	}

	for _, key := range keys {
		progress, ok := p.streams[key.Key]
		if !ok || !progress.isMidRound() {
			others = append(others, key)
			continue
		}
		if b.Truncated {
			// An earlier read has already reached a size limit.
			b.LeaveUnread([]DirtyKey{key})
			continue
		}

		read, err := redis.ReadTail(ctx, key.Key, progress.resumeAfter)
		if err != nil {
			return nil, err
		}
		if read == nil {
			// The key is gone or has another type, which ends the round.
			progress.resumeAfter = betweenRounds
			others = append(others, key)
			continue
		}
		b.addTail(r, key, read)
	}
	return others, nil
}
