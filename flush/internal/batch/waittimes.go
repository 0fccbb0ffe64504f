package batch

import (
	"cmp"
	"maps"
	"slices"
)

// WaitTimes tell since when the entries of one key wait. The key keeps its mark while any of them does, which is for good if new
// ones keep coming. So the mark has to move on to the time of the oldest, or the job would seem to fall behind.
//
// The worker reads such a key in rounds. An entry that did not wait in the last round has changed after that one began. All
// times are those of Redis in microseconds, and 0 is unknown.
type WaitTimes struct {
	began, lastBegan int64            // this round and the last one
	since, lastSince map[string]int64 // by the entries that wait in them
}

// NotePart adds the entries that wait in a part of the key.
func (w *WaitTimes) NotePart(readAt int64, entries []string) {
	w.began = cmp.Or(w.began, readAt)
	if w.since == nil && len(entries) > 0 {
		w.since = make(map[string]int64)
	}
	for _, entry := range entries {
		since, hasWaited := w.lastSince[entry]
		if !hasWaited {
			since = w.lastBegan
		}
		w.since[entry] = since
	}
}

// EndRound returns a time before which all changes of the key are flushed, or 0. isWhole says that the round has seen all entries.
func (w *WaitTimes) EndRound(isWhole bool) int64 {
	_, hasUnnamed := w.since[""] // it stands for deletes that are not known yet
	if !isWhole || hasUnnamed || len(w.since) == 0 {
		*w = WaitTimes{}
		return 0
	}
	*w = WaitTimes{lastBegan: w.began, lastSince: w.since}
	return slices.Min(slices.Collect(maps.Values(w.lastSince)))
}

// DateWaitingMarks returns the new times of the marks whose keys a written batch has read to their ends. It must be called only once.
func (b *Batch) DateWaitingMarks() map[string]int64 {
	times, readAt := make(map[string]int64), b.Control.ReadAt().UnixMicro()
	for i := range b.Pages {
		page := &b.Pages[i]
		page.times.NotePart(readAt, b.waitingEntries[page.Mark.Key])
		if page.Next == "" { // the last page of its key
			times[page.Mark.Key] = page.times.EndRound(true)
		}
	}
	for i := range b.Tails { // the new entries of streams
		tail := &b.Tails[i]
		tail.times.NotePart(readAt, b.waitingEntries[tail.Mark.Key])
		if len(tail.times.since) > 0 && !tail.ReadsOn() {
			times[tail.Mark.Key] = tail.times.EndRound(!tail.HasMore && !tail.Route.IsCustom())
		}
	}
	return times
}
