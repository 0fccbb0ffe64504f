package batch

import (
	"maps"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
)

// A streamProgress keeps the worker from writing stream entries twice while a deferred entry holds the stored cursor
// back. It is kept in memory, and stored only when the worker stops (Pager.Handoff).
//
// If entry 2 of 5 is deferred and the others are written, doneUpTo is 5 and deferred contains 2. The next round, or
// read from the cursor to the end of the stream, then retries 2 and skips 3 to 5.
type streamProgress struct {
	// The entries up to this ID are written or parked, except the deferred ones. It is "" if none is.
	doneUpTo  string
	hasParked bool // one of those entries was parked

	// deferred keeps the fields of deferred entries by ID, in case the stream is trimmed before they are retried. Once
	// deferredBytes exceeds MaxBytes, further entries are recorded with nil fields.
	deferred      map[string][]string
	deferredBytes int

	resumeAfter string          // the ID after which the current round continues, or betweenRounds
	times       WaitTimes       // since when the deferred entries have been waiting
	holds       map[string]hold // the current round's holds, by table row (Change.Target)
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
// include deferred entries that have since been removed from the stream.
func (s *streamProgress) pendingEntries(read *rows.Tail) []rows.Entry {
	entries := slices.Clone(read.Entries)
	for id, fields := range s.deferred {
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
	_, isDeferred := s.deferred[entry.ID]
	return !isDeferred && rows.CompareIDs(entry.ID, s.doneUpTo) <= 0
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
			// Keep the deferred entries, because a trimmed one has no other copy.
			progress.doneUpTo = ""
			progress.hasParked = false
			progress.resumeAfter = betweenRounds
		}
	}
}

// Handoff returns the progress of all streams, without the fields of their deferred entries.
func (p *Pager) Handoff(epoch int64) ledger.Handoff {
	h := ledger.Handoff{Epoch: epoch, Rewrite: p.lastRewrite, Rollback: p.rollback, ReplicationID: p.replicationID}
	for _, key := range slices.Sorted(maps.Keys(p.streams)) {
		progress := p.streams[key]
		h.Streams = append(h.Streams, ledger.StreamHandoff{
			Key:       []byte(key),
			DoneUpTo:  progress.doneUpTo,
			Deferred:  slices.Sorted(maps.Keys(progress.deferred)),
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
		deferred := make(map[string][]string, len(stream.Deferred))
		for _, id := range stream.Deferred {
			deferred[id] = nil
		}
		p.streams[string(stream.Key)] = &streamProgress{
			doneUpTo:  stream.DoneUpTo,
			hasParked: stream.HasParked,
			deferred:  deferred,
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
			progress = &streamProgress{deferred: make(map[string][]string)}
			p.streams[tail.Mark.Key] = progress
		}
		progress.advance(tail)
	}
}

// isCaughtUp reports whether the cursor alone says which entries are flushed, so that no streamProgress is needed.
func (t *Tail) isCaughtUp() bool {
	if t.hasDeferredEntries() {
		return false
	}
	if t.progress == nil {
		// Nothing was written ahead of the cursor.
		return true
	}

	// No entry is deferred, so the cursor has moved to t.Last, the last ID that was read.
	if !t.HasMore {
		return true
	}
	// After RewindStreams, deferred entries can lie beyond doneUpTo.
	for id := range t.progress.deferred {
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
		s.holds = tail.holds
	} else {
		s.resumeAfter = betweenRounds
		s.holds = nil
	}
	s.times = tail.times
	s.hasParked = s.hasParked || tail.HasParked

	// An entry that this batch has tried stays deferred only if the batch deferred it again.
	for _, id := range tail.tried {
		s.removeDeferred(id)
	}
	for _, entry := range tail.deferred {
		s.addDeferred(entry)
	}

	// User code receives all entries after the cursor again, so none of them is recorded as done.
	if !tail.Route.IsCustom() && rows.CompareIDs(tail.Last, s.doneUpTo) > 0 {
		s.doneUpTo = tail.Last
	}
}

func (s *streamProgress) removeDeferred(id string) {
	s.deferredBytes -= rows.TextSize(s.deferred[id]...)
	delete(s.deferred, id)
}

func (s *streamProgress) addDeferred(entry rows.Entry) {
	if s.deferredBytes > MaxBytes {
		entry.Fields = nil
	}
	s.deferred[entry.ID] = entry.Fields
	s.deferredBytes += rows.TextSize(entry.Fields...)
}
