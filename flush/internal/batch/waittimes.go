package batch

import (
	"maps"
	"slices"
)

// WaitTimes tracks how long the deferred entries of one Redis key have been pending.
//
// A job's lag is measured from the times of its marks. A key stays dirty while any entry is deferred, which can be
// forever if new ones keep arriving. Its mark must therefore advance to the time of the oldest deferred entry, or the
// lag would appear to grow.
//
// The worker reads such a key in rounds. An entry that wasn't deferred in the previous round must have changed after
// that round started. For example, if rounds start at 10, 20 and 30, and an entry is deferred in the last two, it
// counts as pending since 10. All times are Redis time in microseconds.
type WaitTimes struct {
	current  readRound
	previous readRound
}

// A readRound is one read of a Redis key from start to end, which can span several batches.
type readRound struct {
	startedAt    int64
	pendingSince map[string]int64 // by deferred entry
}

// unknownTime is the start of a round that hasn't happened, and thus the time of the entries that a first round defers.
// It is less than every real time, so it leaves a mark's time unchanged: that time only moves forward.
const unknownTime = 0

// AdvanceWaitTimes returns new mark times for the keys whose round ends with this batch. Call it once, after the write.
func (b *Batch) AdvanceWaitTimes() map[string]int64 {
	markTimes := make(map[string]int64)
	readAt := b.Control.ReadAt().UnixMicro()

	// A page is the part of a collection, such as a hash, that this batch has read. The last page ends the round.
	for i := range b.Pages {
		page := &b.Pages[i]
		key := page.StartMark.Key
		page.times.AddDeferred(readAt, b.deferredEntries[key])
		if page.IsComplete() {
			markTimes[key] = page.times.endFullRound()
		}
	}

	// A tail is the part of a stream that this batch has read. Once an entry is deferred, later batches may read past
	// it. The round ends when they stop doing so, which can be before the end of the stream.
	for i := range b.Tails {
		tail := &b.Tails[i]
		key := tail.Mark.Key
		tail.times.AddDeferred(readAt, b.deferredEntries[key])
		if tail.times.hasDeferred() && !tail.ContinuesRound() {
			// A stream that user code writes stops at its first deferred entry.
			sawAllEntries := !tail.HasMore && !tail.Route.IsCustom()
			markTimes[key] = tail.times.EndRound(sawAllEntries)
		}
	}
	return markTimes
}

// AddDeferred adds the deferred entries of one page or tail to the current round. The first call starts the round.
func (w *WaitTimes) AddDeferred(readAt int64, entries []string) {
	if w.current.startedAt == unknownTime {
		w.current.startedAt = readAt
	}
	if w.current.pendingSince == nil && len(entries) > 0 {
		w.current.pendingSince = make(map[string]int64)
	}

	for _, entry := range entries {
		since, wasDeferred := w.previous.pendingSince[entry]
		if !wasDeferred {
			since = w.previous.startedAt
		}
		w.current.pendingSince[entry] = since
	}
}

func (w *WaitTimes) hasDeferred() bool { return len(w.current.pendingSince) > 0 }

// EndRound finishes the current round, and returns the time since which the oldest deferred entry has been pending, or
// unknownTime. All earlier changes to the Redis key are flushed.
func (w *WaitTimes) EndRound(sawAllEntries bool) int64 {
	// An entry that the round didn't reach could be of any age.
	if !sawAllEntries {
		w.reset()
		return unknownTime
	}
	return w.endFullRound()
}

// endFullRound is EndRound for a round that has seen every entry.
func (w *WaitTimes) endFullRound() int64 {
	// If the lookup of surplus rows has to wait, the key itself is deferred, under the entry name wholeKey. Its pending
	// deletes are then unknown, and could be of any age.
	_, hasUnknownDeletes := w.current.pendingSince[wholeKey]
	if hasUnknownDeletes || !w.hasDeferred() {
		w.reset()
		return unknownTime
	}

	times := slices.Collect(maps.Values(w.current.pendingSince))
	w.previous = w.current
	w.current = readRound{}
	return slices.Min(times)
}

func (w *WaitTimes) reset() { *w = WaitTimes{} }
