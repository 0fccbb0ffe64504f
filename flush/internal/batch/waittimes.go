package batch

import (
	"maps"
	"slices"
)

// WaitTimes keeps a job's lag accurate for a Redis key that stays dirty because some entry of it is always waiting.
// Lag is measured from the time of the key's mark, so that time must advance to that of the oldest waiting entry.
//
// The time of an entry is estimated from rounds, which are reads of the key from start to end. A newly waiting entry
// must have changed after the previous round started. All times are Redis time in microseconds:
//
//	Round starts at   Waiting entries           New time of the mark
//	10                a since an unknown time   unchanged
//	20                b since 10                10
//	30                b since 10, c since 20    10
//	40                c since 20                20
type WaitTimes struct {
	current  readRound
	previous readRound
}

// A readRound is one read of a Redis key from start to end, which can span several batches.
type readRound struct {
	startedAt    int64
	pendingSince map[string]int64 // by waiting entry
}

// unknownTime is less than every real time. A mark's time only moves forward, so unknownTime leaves it unchanged.
const unknownTime = 0

// AdvanceWaitTimes returns new mark times for the keys whose round ends with this batch. Call it once, after the write.
func (b *Batch) AdvanceWaitTimes() map[string]int64 {
	markTimes := make(map[string]int64)
	readAt := b.Control.ReadAt().UnixMicro()

	// The round of a collection, such as a hash, ends with its last page.
	for i := range b.Pages {
		page := &b.Pages[i]
		key := page.StartMark.Key
		page.times.AddWaiting(readAt, b.waitingEntries[key])
		if page.IsComplete() {
			markTimes[key] = page.times.EndRound(true /* sawAllEntries */)
		}
	}

	// The round of a stream ends when the worker goes back to retry waiting entries, which can be mid-stream.
	for i := range b.Tails {
		tail := &b.Tails[i]
		key := tail.Mark.Key
		tail.times.AddWaiting(readAt, b.waitingEntries[key])
		if tail.times.hasWaiting() && !tail.ContinuesRound() {
			// A stream that user code writes stops at its first waiting entry.
			sawAllEntries := !tail.HasMore && !tail.Route.IsCustom()
			markTimes[key] = tail.times.EndRound(sawAllEntries)
		}
	}
	return markTimes
}

// AddWaiting adds the waiting entries of one page or tail to the current round. The first call starts the round.
func (w *WaitTimes) AddWaiting(readAt int64, entries []string) {
	if w.current.startedAt == unknownTime {
		w.current.startedAt = readAt
	}
	if w.current.pendingSince == nil && len(entries) > 0 {
		w.current.pendingSince = make(map[string]int64)
	}

	for _, entry := range entries {
		since, wasWaiting := w.previous.pendingSince[entry]
		if !wasWaiting {
			since = w.previous.startedAt
		}
		w.current.pendingSince[entry] = since
	}
}

func (w *WaitTimes) hasWaiting() bool { return len(w.current.pendingSince) > 0 }

// EndRound finishes the current round, and returns the time since which the oldest waiting entry has been pending, or
// unknownTime. All earlier changes to the Redis key are flushed.
func (w *WaitTimes) EndRound(sawAllEntries bool) int64 {
	// An entry that the round didn't reach could be of any age. So could the rows to delete, if a locked table
	// prevented the search for them, in which case wholeKey is waiting.
	_, hasUnknownDeletes := w.current.pendingSince[wholeKey]
	if !sawAllEntries || hasUnknownDeletes || !w.hasWaiting() {
		*w = WaitTimes{}
		return unknownTime
	}

	times := slices.Collect(maps.Values(w.current.pendingSince))
	w.previous = w.current
	w.current = readRound{}
	return slices.Min(times)
}
