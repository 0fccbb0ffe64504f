package batch

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
)

// The cursor of a stream stays before its first entry that waits. The term still reads on, in rounds from the cursor to
// the end of the stream, and remembers which entries it has written. A stream for the user's own code stops at the entry.

// A streamProgress says what a term has done with the entries after the cursor of a stream.
type streamProgress struct {
	last    string              // the entries up to this one are written or parked, unless they are in waiting
	waiting map[string][]string // the fields by ID, because the stream may lose them meanwhile; nil beyond MaxBytes
	bytes   int                 // of these fields
	next    string              // the round goes on after this ID; "" between two rounds
	holds   map[string]hold     // of this round, by Row.target
	times   WaitTimes
}

// A hold is what an entry that waits means for the later entries for its row.
type hold int

const (
	repeatLater hold = iota + 1 // it may never be written: they are written now, and again after it
	waitLater                   // they wait behind it
)

// maxWaitingEntries is how many entries of a stream may wait before a round ends early.
const maxWaitingEntries = 50_000

// isDone reports whether the term has written or parked an entry. s may be nil.
func (s *streamProgress) isDone(id string) bool {
	if s == nil || s.last == "" {
		return false
	}
	_, waits := s.waiting[id]
	return !waits && rows.CompareIDs(id, s.last) <= 0
}

// withRemoved returns the entries of a tail, and among them those that wait and have left the stream.
func (s *streamProgress) withRemoved(read *rows.Tail, isFirst bool) []rows.Entry {
	byID := func(a, b rows.Entry) int { return rows.CompareIDs(a.ID, b.ID) }
	all := slices.Clone(read.Entries)
	for id, fields := range s.waiting {
		entry := rows.Entry{ID: id, Fields: fields}
		isInRange := (isFirst || rows.CompareIDs(id, read.After) > 0) && (!read.HasMore || rows.CompareIDs(id, read.LastID()) < 0)
		if !isInRange || fields == nil {
			continue
		}
		if _, isRead := slices.BinarySearchFunc(read.Entries, entry, byID); !isRead {
			all = append(all, entry)
		}
	}
	slices.SortFunc(all, byID)
	return all
}

// addTail makes rows of the entries of a stream. A bad entry does not hold up the next ones.
func (b *Batch) addTail(r *route.Route, key Key, entries *rows.Tail) {
	tail := Tail{Mark: key.Mark, Route: r, Before: entries.After, Last: entries.LastID(), HasMore: entries.HasMore, holds: make(map[string]hold)}
	if b.Pager != nil {
		tail.progress = b.Pager.streams[key.Key]
	}
	all := entries.Entries
	if tail.IsAhead() {
		maps.Copy(tail.holds, tail.progress.holds)
		b.hasHolds = true
	}
	if tail.progress != nil {
		tail.times = tail.progress.times
		all = tail.progress.withRemoved(entries, !tail.IsAhead())
	}
	for _, e := range all {
		if tail.progress.isDone(e.ID) {
			continue
		}
		if tail.progress != nil {
			tail.tried = append(tail.tried, e.ID)
		}
		b.AddItem(r, key, &rows.Item{Kind: rows.Stream, Key: key.Key, Name: e.ID, Fields: e.Fields}, e.ID)
	}
	b.Tails = append(b.Tails, tail)
	b.IsCut = b.IsCut || entries.HasMore
}

// IsAhead reports whether the tail was read after an entry that waits, so that Before is not the stream's cursor.
func (t *Tail) IsAhead() bool { return t.progress != nil && t.progress.next != "" }

// ReadsOn reports whether the next batch goes on after the tail, although some entry up to it waits.
func (t *Tail) ReadsOn() bool {
	waiting := len(t.waiting)
	if t.progress != nil {
		waiting += len(t.progress.waiting) - len(t.tried)
	}
	isBlocked := !t.Route.NamesOneRow() && len(t.holds) > 0 // all its entries have one target
	return (t.IsAhead() || len(t.waiting) > 0) && t.HasMore && !t.Route.IsCustom() && !isBlocked && waiting < maxWaitingEntries
}

// tailOf returns the tail that a row comes from, or nil.
func (b *Batch) tailOf(row *Row) *Tail {
	if row.Item == nil || row.Item.Kind != rows.Stream {
		return nil
	}
	if b.tailsByKey == nil {
		b.tailsByKey = make(map[string]*Tail, len(b.Tails))
		for i := range b.Tails {
			b.tailsByKey[b.Tails[i].Mark.Key] = &b.Tails[i]
		}
	}
	return b.tailsByKey[row.Mark.Key]
}

// holdEntry notes that the entry of a row waits, if it comes from a stream.
func (b *Batch) holdEntry(row *Row, isBusy bool) {
	tail := b.tailOf(row)
	if tail == nil {
		return
	}
	tail.waiting = append(tail.waiting, rows.Entry{ID: row.Entry, Fields: row.Item.Fields})
	b.hasHolds = true
	switch target := row.target(); {
	case isBusy:
		tail.holds[target] = waitLater
	case !row.Route.IsCustom() && !row.Route.IgnoresOrder && len(row.Route.Table.Key) > 0:
		tail.holds[target] = cmp.Or(tail.holds[target], repeatLater)
	}
}

// holdOn returns what an earlier entry of its stream means for a row, or 0.
func (b *Batch) holdOn(row *Row) hold {
	if !b.hasHolds {
		return 0
	}
	if tail := b.tailOf(row); tail != nil && len(tail.holds) > 0 {
		return tail.holds[row.target()]
	}
	return 0
}

// readAhead adds the next entries of the streams that are in the middle of a round, and returns the other keys.
func (p *Pager) readAhead(ctx context.Context, redis *source.Redis, b *Batch, r *route.Route, keys []Key) (others []Key, err error) {
	if p == nil || len(p.streams) == 0 {
		return keys, nil
	}
	for _, key := range keys {
		progress := p.streams[key.Key]
		if progress == nil || progress.next == "" {
			others = append(others, key)
			continue
		}
		if b.IsCut { // the batch is large enough
			b.Postpone([]Key{key})
			continue
		}
		entries, err := redis.ReadTail(ctx, key.Key, progress.next)
		switch {
		case err != nil:
			return nil, err
		case entries == nil:
			progress.next = ""
			others = append(others, key)
		default:
			b.addTail(r, key, entries)
		}
	}
	return others, nil
}

// AdvanceStreams notes the tails that are acknowledged.
func (p *Pager) AdvanceStreams(tails []Tail) {
	for _, t := range tails {
		s, readsOn := t.progress, t.ReadsOn()
		isSettled := !t.IsAhead() && len(t.waiting) == 0
		if isSettled && (s == nil || !t.HasMore || rows.CompareIDs(t.Last, s.last) >= 0) {
			delete(p.streams, t.Mark.Key)
			continue
		}
		if s == nil {
			s = &streamProgress{waiting: make(map[string][]string)}
			p.streams[t.Mark.Key] = s
		}
		for _, id := range t.tried {
			s.bytes -= rows.TextSize(s.waiting[id]...)
			delete(s.waiting, id)
		}
		for _, e := range t.waiting {
			if s.bytes > MaxBytes {
				e.Fields = nil
			}
			s.waiting[e.ID] = e.Fields
			s.bytes += rows.TextSize(e.Fields...)
		}
		if rows.CompareIDs(t.Last, s.last) > 0 && !t.Route.IsCustom() { // the user's code gets all entries after the cursor again
			s.last = t.Last
		}
		s.next, s.holds, s.times = "", nil, t.times
		if readsOn {
			s.next, s.holds = t.Last, t.holds
		}
	}
}
