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
// It is less than every real time.
const unknownTime = 0

// AdvanceWaitTimes returns new mark times for the keys whose round ends with this batch. Call it once, after the write.
func (b *Batch) AdvanceWaitTimes() map[string]int64 {
	markTimes := make(map[string]int64)
	readAt := b.Control.ReadAt().UnixMicro()

	for i := range b.Pages {
		page := &b.Pages[i]
		key := page.StartMark.Key
		page.times.AddDeferred(readAt, b.deferredEntries[key])
		if page.IsComplete() {
			markTimes[key] = page.times.endFullRound()
		}
	}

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
	// If the lookup of surplus rows has to wait, the key is deferred as a whole, and its pending deletes are unknown.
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
