package batch

import (
	"maps"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
)

// A streamProgress keeps the worker from writing stream entries twice while a waiting entry keeps the stored cursor
// back. It is kept in memory, and stored only when the worker stops (Pager.Handoff).
//
// If entry 2 of 5 is waiting and the others are written, doneUpTo is 5 and waiting contains 2. The next round, or
// read from the cursor to the end of the stream, then retries 2 and skips 3 to 5.
type streamProgress struct {
	// The entries up to this ID are written or parked, except the waiting ones. It is "" if none is.
	doneUpTo  string
	hasParked bool // one of those entries was parked

	// waiting keeps the fields of waiting entries by ID, in case the stream is trimmed before they are retried. Once
	// waitingBytes exceeds MaxBytes, further entries are recorded with nil fields.
	waiting      map[string][]string
	waitingBytes int

	resumeAfter string               // the ID after which the current round continues, or betweenRounds
	times       WaitTimes            // since when its entries have been waiting
	rules       map[string]orderRule // the current round's rules, by table row (Change.Target)
}

// betweenRounds is the value of resumeAfter when the next read starts at the stored cursor.
const betweenRounds = ""

func (s *streamProgress) isMidRound() bool { return s.resumeAfter != betweenRounds }

// progressOfStream returns the progress that earlier batches have left for a stream, if any. p may be nil.
func (p *Pager) progressOfStream(key string) (*streamProgress, bool) {
	if p == nil {
		return nil, false
	}
	progress, ok := p.streams[key]
	return progress, ok
}

// pendingEntries returns the entries in the range of a read that still have to be written, in stream order. They
// include waiting entries that have since been removed from the stream.
func (s *streamProgress) pendingEntries(read *rows.Tail) []rows.Entry {
	entries := slices.Clone(read.Entries)
	for id, fields := range s.waiting {
		if fields == nil {
			continue // there was no room to keep a copy, or an earlier worker had it
		}
		wasTrimmed := s.isInRange(read, id) && !containsID(read.Entries, id)
		if wasTrimmed {
			entries = append(entries, rows.Entry{ID: id, Fields: fields})
		}
	}

	slices.SortFunc(entries, compareByID)
	return slices.DeleteFunc(entries, s.isDone)
}

// isInRange reports whether an ID belongs to this read, rather than to an earlier or later read of the round.
func (s *streamProgress) isInRange(read *rows.Tail, id string) bool {
	inEarlierRead := s.isMidRound() && rows.CompareIDs(id, read.After) <= 0
	inLaterRead := read.HasMore && rows.CompareIDs(id, read.LastID()) >= 0
	return !inEarlierRead && !inLaterRead
}

func containsID(sorted []rows.Entry, id string) bool {
	_, found := slices.BinarySearchFunc(sorted, rows.Entry{ID: id}, compareByID)
	return found
}

func compareByID(a, b rows.Entry) int { return rows.CompareIDs(a.ID, b.ID) }

// isDone reports whether an earlier batch has written or parked an entry.
func (s *streamProgress) isDone(entry rows.Entry) bool {
	if s.doneUpTo == "" {
		return false
	}
	_, isWaiting := s.waiting[entry.ID]
	return !isWaiting && rows.CompareIDs(entry.ID, s.doneUpTo) <= 0
}

// RewindStreams forgets which entries were finished ahead of the cursors, if Redis may have lost writes since the last
// call. No batch with a Tail may be in flight.
//
//   - After a rollback, any stream may have other entries under the same IDs.
//   - After a restart or failover, which changes the replication ID, the record of a parked entry may be missing. That
//     isn't detected as a rollback, because the record is written after the position.
func (p *Pager) RewindStreams(rollback, replicationID string) {
	isRolledBack := rollback != p.rollback
	isNewServer := replicationID != p.replicationID
	if !isRolledBack && !isNewServer {
		return
	}
	p.rollback = rollback
	p.replicationID = replicationID

	for _, progress := range p.streams {
		if isRolledBack || progress.hasParked {
			// Keep the waiting entries, because a trimmed one has no other copy.
			progress.doneUpTo = ""
			progress.hasParked = false
			progress.resumeAfter = betweenRounds
		}
	}
}

// Handoff returns the progress of all streams, without the fields of their waiting entries.
func (p *Pager) Handoff(epoch int64) ledger.Handoff {
	h := ledger.Handoff{Epoch: epoch, Rewrite: p.lastRewrite, Rollback: p.rollback, ReplicationID: p.replicationID}
	for _, key := range slices.Sorted(maps.Keys(p.streams)) {
		progress := p.streams[key]
		h.Streams = append(h.Streams, ledger.StreamHandoff{
			Key:       []byte(key),
			DoneUpTo:  progress.doneUpTo,
			Waiting:   slices.Sorted(maps.Keys(progress.waiting)),
			HasParked: progress.hasParked,
		})
	}
	return h
}

// Adopt makes a new pager continue from a handoff. IsOutdated and RewindStreams then notice what has happened since.
func (p *Pager) Adopt(h ledger.Handoff) {
	p.lastRewrite = h.Rewrite
	p.rollback = h.Rollback
	p.replicationID = h.ReplicationID
	for _, stream := range h.Streams {
		waiting := make(map[string][]string, len(stream.Waiting))
		for _, id := range stream.Waiting {
			waiting[id] = nil
		}
		p.streams[string(stream.Key)] = &streamProgress{
			doneUpTo:  stream.DoneUpTo,
			hasParked: stream.HasParked,
			waiting:   waiting,
		}
	}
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

// isCaughtUp reports whether the cursor alone says which entries are flushed, so that no streamProgress is needed.
func (t *Tail) isCaughtUp() bool {
	if t.hasWaitingEntries() {
		return false
	}
	if t.progress == nil {
		// Nothing was written ahead of the cursor.
		return true
	}

	// No entry is waiting, so the cursor has moved to t.Last, the last ID that was read.
	if !t.HasMore {
		return true
	}
	// After RewindStreams, waiting entries can lie beyond doneUpTo.
	for id := range t.progress.waiting {
		if rows.CompareIDs(id, t.Last) > 0 {
			return false
		}
	}
	return rows.CompareIDs(t.Last, t.progress.doneUpTo) >= 0
}

// advance updates the progress of a stream with the tail that an acknowledged batch has read from it.
func (s *streamProgress) advance(tail *Tail) {
	// ContinuesRound reads s through tail.progress, so it must come before any update.
	if tail.ContinuesRound() {
		s.resumeAfter = tail.Last
		s.rules = tail.rules
	} else {
		s.resumeAfter = betweenRounds
		s.rules = nil
	}
	s.times = tail.times
	s.hasParked = s.hasParked || tail.HasParked

	// An entry that this batch has tried keeps waiting only if it has failed again.
	for _, id := range tail.tried {
		s.removeWaiting(id)
	}
	for _, entry := range tail.waiting {
		s.addWaiting(entry)
	}

	// User code receives all entries after the cursor again, so none of them is recorded as done.
	if !tail.Route.IsCustom() && rows.CompareIDs(tail.Last, s.doneUpTo) > 0 {
		s.doneUpTo = tail.Last
	}
}

func (s *streamProgress) removeWaiting(id string) {
	s.waitingBytes -= rows.TextSize(s.waiting[id]...)
	delete(s.waiting, id)
}

func (s *streamProgress) addWaiting(entry rows.Entry) {
	if s.waitingBytes > MaxBytes {
		entry.Fields = nil
	}
	s.waiting[entry.ID] = entry.Fields
	s.waitingBytes += rows.TextSize(entry.Fields...)
}
