package take

import (
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
)

// advance removes the consumed entries from the picks.
func (task *Task) advance(takes []*ledger.Take, results []ledger.TakeResult) {
	var unfinished []ledger.Pick
	sent := 0
	for i, result := range results {
		picks := takes[i].Picks
		sent += len(picks)
		task.Found += len(result.Items)
		task.Idle += result.Idle
		for _, bad := range result.Mismatches {
			task.report(bad.Key, task.Route.Mapper.ExplainMismatch(bad.Reason))
		}
		for _, pick := range picks[:result.PicksDone] {
			delete(task.remaining, pick.Key)
		}
		// A request consumes its picks in order, so only the one after the completed picks can be partly consumed.
		if result.ItemsLeft != 0 {
			task.keepRemainder(&picks[result.PicksDone], result)
		}
		unfinished = append(unfinished, picks[result.PicksDone:]...)
	}
	// Replace the picks that were sent with the unfinished ones, without moving the rest.
	task.picks = task.picks[sent-len(unfinished):]
	copy(task.picks, unfinished)
}

// keepRemainder records what is left of a partly consumed pick. The length of a list or stream is recorded only once,
// so that the task finishes no matter how fast new entries arrive.
func (task *Task) keepRemainder(pick *ledger.Pick, result ledger.TakeResult) {
	if listsNames := pick.Names != nil; listsNames {
		pick.Names = pick.Names[len(pick.Names)-result.ItemsLeft:]
		return
	}
	if task.remaining[pick.Key] == 0 {
		consumed := countItems(result)[pick.Key] // countDown subtracts these again
		task.remaining[pick.Key] = consumed + result.ItemsLeft
	}
}

// countDown subtracts consumed entries from the remaining counts of all tasks. Tasks that share a list or stream would
// otherwise each consume its full length.
func countDown(tasks []*Task, results []ledger.TakeResult) {
	var counts map[string]int // computed on first use
	for _, task := range tasks {
		for key := range task.remaining {
			if counts == nil {
				counts = countItems(results...)
			}
			task.remaining[key] -= counts[key]
			if task.remaining[key] <= 0 {
				delete(task.remaining, key)
				task.picks = slices.DeleteFunc(task.picks, func(pick ledger.Pick) bool { return pick.Key == key })
			}
		}
	}
}

// countItems returns how many entries were consumed from each key.
func countItems(results ...ledger.TakeResult) map[string]int {
	counts := make(map[string]int)
	for _, taken := range results {
		for i := range taken.Items {
			counts[taken.Items[i].Key]++
		}
	}
	return counts
}
