package batch

import (
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
)

// A streamProgress tracks the entries after a stream's cursor during one epoch.
type streamProgress struct {
	doneUpTo string // entries up to this ID are written or parked, except those in waiting

	// waiting keeps the fields of deferred entries by ID, in case the stream is trimmed before they are retried. Once
	// waitingBytes exceeds MaxBytes, further entries are recorded with nil fields.
	waiting      map[string][]string
	waitingBytes int

	resumeAfter string          // the ID after which the current round continues; "" between rounds
	holds       map[string]hold // the current round's holds, by Row.Target
	times       WaitTimes
}

// isMidRound reports whether the next read continues a round, rather than starting at the stored cursor. s may be nil.
func (s *streamProgress) isMidRound() bool { return s != nil && s.resumeAfter != "" }

// isDone reports whether an entry was written or parked in this epoch. s may be nil.
func (s *streamProgress) isDone(id string) bool {
	if s == nil || s.doneUpTo == "" {
		return false
	}
	_, waits := s.waiting[id]
	return !waits && rows.CompareIDs(id, s.doneUpTo) <= 0
}

// withRemoved returns the entries that were read, plus the deferred entries in that range that have left the stream.
func (s *streamProgress) withRemoved(read *rows.Tail) []rows.Entry {
	byID := func(a, b rows.Entry) int { return rows.CompareIDs(a.ID, b.ID) }
	all := slices.Clone(read.Entries)
	for id, fields := range s.waiting {
		inEarlierRead := s.isMidRound() && rows.CompareIDs(id, read.After) <= 0
		inLaterRead := read.HasMore && rows.CompareIDs(id, read.LastID()) >= 0
		fieldsDiscarded := fields == nil // to stay within MaxBytes
		if inEarlierRead || inLaterRead || fieldsDiscarded {
			continue
		}
		entry := rows.Entry{ID: id, Fields: fields}
		if _, found := slices.BinarySearchFunc(read.Entries, entry, byID); !found {
			all = append(all, entry)
		}
	}
	slices.SortFunc(all, byID)
	return all
}

// AdvanceStreams records the tails of an acknowledged batch.
func (p *Pager) AdvanceStreams(tails []Tail) {
	for i := range tails {
		tail := &tails[i]
		if tail.isCaughtUp() {
			delete(p.streams, tail.Mark.Key)
			continue
		}
		progress := tail.progress
		if progress == nil {
			progress = &streamProgress{waiting: make(map[string][]string)}
			p.streams[tail.Mark.Key] = progress
		}
		progress.advance(tail)
	}
}

// advance updates the progress of a stream with the tail that an acknowledged batch has read from it.
func (s *streamProgress) advance(tail *Tail) {
	if tail.ContinuesRound() { // depends on s, so it must come before the other updates
		s.resumeAfter = tail.Last
		s.holds = tail.holds
	} else {
		s.resumeAfter = ""
		s.holds = nil
	}
	s.times = tail.times

	for _, id := range tail.tried {
		s.waitingBytes -= rows.TextSize(s.waiting[id]...)
		delete(s.waiting, id)
	}
	for _, entry := range tail.waiting {
		if s.waitingBytes > MaxBytes {
			entry.Fields = nil
		}
		s.waiting[entry.ID] = entry.Fields
		s.waitingBytes += rows.TextSize(entry.Fields...)
	}
	// User code receives all entries after the cursor again, so none of them is recorded as done.
	if !tail.Route.IsCustom() && rows.CompareIDs(tail.Last, s.doneUpTo) > 0 {
		s.doneUpTo = tail.Last
	}
}
