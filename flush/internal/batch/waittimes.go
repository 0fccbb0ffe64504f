package batch

import (
	"maps"
	"slices"
)

// WaitTimes tracks how long the deferred entries of one Redis key have been pending. The key stays dirty while any entry
// is deferred, which can be forever if new ones keep arriving. Its mark must therefore advance to the time of the
// oldest one, or the job's lag would appear to grow.
//
// The worker reads such a key in rounds. An entry that wasn't deferred in the previous round must have changed after
// that round started. Times are Redis time in microseconds, and 0 means unknown.
type WaitTimes struct {
	current  readRound
	previous readRound
}

// A readRound is one read of a Redis key from start to end, which can span several batches.
type readRound struct {
	startedAt    int64
	pendingSince map[string]int64 // by deferred entry
}

// NotePart records the deferred entries in one page or tail of the key.
func (w *WaitTimes) NotePart(readAt int64, entries []string) {
	if w.current.startedAt == 0 {
		w.current.startedAt = readAt
	}
	if w.current.pendingSince == nil && len(entries) > 0 {
		w.current.pendingSince = make(map[string]int64)
	}
	for _, entry := range entries {
		since, ok := w.previous.pendingSince[entry]
		if !ok {
			since = w.previous.startedAt
		}
		w.current.pendingSince[entry] = since
	}
}

// EndRound finishes the current round, and returns the time since which the oldest deferred entry has been pending.
// All earlier changes to the Redis key are flushed. It returns 0 if that time is unknown.
func (w *WaitTimes) EndRound(sawAllEntries bool) int64 {
	ended := w.current
	*w = WaitTimes{}
	_, hasUnknownDeletes := ended.pendingSince[wholeKey] // the lookup of surplus rows was deferred
	if !sawAllEntries || hasUnknownDeletes || len(ended.pendingSince) == 0 {
		return 0
	}
	w.previous = ended
	return slices.Min(slices.Collect(maps.Values(ended.pendingSince)))
}

// AdvanceWaitTimes returns new mark times for the keys whose round ends with this batch. Call it once, after the write.
func (b *Batch) AdvanceWaitTimes() map[string]int64 {
	times := make(map[string]int64)
	readAt := b.Control.ReadAt().UnixMicro()
	for i := range b.Pages {
		page := &b.Pages[i]
		page.times.NotePart(readAt, b.waitingEntries[page.StartMark.Key])
		if page.IsComplete() {
			const sawAllEntries = true
			times[page.StartMark.Key] = page.times.EndRound(sawAllEntries)
		}
	}
	for i := range b.Tails { // the new entries of streams
		tail := &b.Tails[i]
		tail.times.NotePart(readAt, b.waitingEntries[tail.Mark.Key])
		if len(tail.times.current.pendingSince) > 0 && !tail.ContinuesRound() {
			sawAllEntries := !tail.HasMore && !tail.Route.IsCustom()
			times[tail.Mark.Key] = tail.times.EndRound(sawAllEntries)
		}
	}
	return times
}
