package take

import (
	"slices"
	"strconv"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
)

// A busy list or stream may never become empty, so a task only waits for as many entries as it first saw there.
// For a list of 250 entries that keeps growing, and requests for up to 100:
//
//	Request  Task.remaining["events"]
//	1        advance sets it to 250, then countDown lowers it to 150
//	2        countDown lowers it to 50
//	3        countDown reaches 0 or less, and drops the pick

// advance removes the consumed entries from the picks. There is one result for each request.
func (task *Task) advance(requests []*ledger.Take, results []ledger.TakeResult) {
	var unfinished []ledger.Pick
	finished := 0
	for i, result := range results {
		task.countResult(result)

		// A request consumes its picks in order, so only the first of the rest can be partly consumed.
		done := requests[i].Picks[:result.PicksDone]
		rest := requests[i].Picks[result.PicksDone:]
		for _, pick := range done {
			delete(task.remaining, pick.Key)
		}
		if result.ItemsLeft != 0 {
			task.keepRemainder(&rest[0], result)
		}

		finished += len(done)
		unfinished = append(unfinished, rest...)
	}

	// The requests were built from the first picks, so only the front of the slice changes. Suppose that A, B and C
	// of [A B C D] were sent, and only B finished:
	task.picks = task.picks[finished:] // [B C D]
	copy(task.picks, unfinished)       // [A C D]
}

// countResult adds the outcome of one request to the task's results.
func (task *Task) countResult(result ledger.TakeResult) {
	task.Found += len(result.Items)
	task.Idle += result.Idle
	task.Untrimmed += result.Untrimmed
	for _, bad := range result.Mismatches {
		task.report(bad.Key, task.Route.Mapper.ExplainMismatch(bad.Reason))
	}
}

// keepRemainder records what is left of a partly consumed pick.
func (task *Task) keepRemainder(pick *ledger.Pick, result ledger.TakeResult) {
	isPickedByName := pick.Names != nil
	if isPickedByName {
		consumed := len(pick.Names) - result.ItemsLeft
		pick.Names = pick.Names[consumed:]
		return
	}

	// The key is a list or stream. Record its length before this request, because countDown is about to
	// subtract what the request consumed.
	isLengthKnown := task.remaining[pick.Key] != 0
	if !isLengthKnown {
		consumed := countItems(result)[pick.Key]
		task.remaining[pick.Key] = consumed + result.ItemsLeft
		task.countedAt = time.Now()
	}
}

// countDown subtracts consumed entries from the remaining counts of all tasks. Tasks that share a list or
// stream would otherwise each consume its full length.
func countDown(tasks []*Task, results []ledger.TakeResult) {
	if !slices.ContainsFunc(tasks, (*Task).isCountingDown) {
		return
	}
	consumed := countItems(results...)
	for _, task := range tasks {
		for key := range task.remaining {
			task.remaining[key] -= consumed[key]
			if task.remaining[key] <= 0 {
				task.dropPick(key)
			}
		}
	}
}

// dateBacklog sets CountedAt for the newly consumed entries that the task has counted before. Call it before countDown.
// An orphan delays the rest of its queue, so without that time, each batch of a backlog would begin another wait.
func (task *Task) dateBacklog(changes []batch.Change) {
	countedAt := task.countedAt
	firstNewID := strconv.FormatInt(task.beganAt.UnixMilli(), 10) + "-0"
	consumed := make(map[string]int)
	for i := range changes {
		item, taken := changes[i].Item, changes[i].Taken
		consumed[item.Key]++

		// The count of a stream is too high if it retains entries that were already consumed.
		isNew := item.Kind == rows.Stream && rows.CompareIDs(item.Name, firstNewID) >= 0
		wasCounted := consumed[item.Key] <= task.remaining[item.Key] && !isNew
		if wasCounted && (taken.CountedAt == nil || countedAt.Before(*taken.CountedAt)) {
			taken.CountedAt = &countedAt
		}
	}
}

func (task *Task) isCountingDown() bool { return len(task.remaining) > 0 }

func (task *Task) dropPick(key string) {
	delete(task.remaining, key)
	task.picks = slices.DeleteFunc(task.picks, func(pick ledger.Pick) bool { return pick.Key == key })
}

// countItems returns how many entries were consumed from each key.
func countItems(results ...ledger.TakeResult) map[string]int {
	counts := make(map[string]int)
	for _, result := range results {
		for i := range result.Items {
			counts[result.Items[i].Key]++
		}
	}
	return counts
}
