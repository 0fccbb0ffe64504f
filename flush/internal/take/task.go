package take

import (
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
	"github.com/lockkeeper/lockkeeper/internal/script"
)

// An item is what one take removes for a row: a whole key, or one field, member or element of it. A task first turns
// its keys into picks: a key, with the names of its fields or members if these are the items. nextTakes makes requests
// from the first picks, and advance removes what these have taken.

// A Task asks the consumer for all items that some keys of a mapping have now. Its methods do no I/O.
type Task struct {
	Route             *route.Route
	Keys              int
	ChecksStagingLogs bool          // the task also asks for the staged batches that former workers have left in any slot
	IsAwaited         bool          // a command waits for it
	Done              chan struct{} // closed when the items are written or parked

	keys       []string          // sorted
	unread     source.ItemReader // the keys whose names are not picked yet
	picks      []ledger.Pick
	due        map[string]int  // for a list or stream that was begun, how many of its items the task still has to take
	misfits    []batch.Parking // keys that can't be taken
	isInBatch  bool            // a batch in flight has its last items
	isGrouped  bool            // see groupBySlot
	isAdmitted bool            // see Consumer.admitTask

	isWithdrawn atomic.Bool

	Found      int    // items that were taken, and keys that were reported
	Idle       int    // counters at 0, and streams without a new entry
	Ignored    int    // keys and names that do not fit, and stay in Redis
	WhyIgnored string // about the first of them
}

// NewTask returns the task for some keys of a mapping.
func NewTask(r *route.Route, keys []string) *Task {
	task := &Task{Route: r, Keys: len(keys), Done: make(chan struct{}), due: make(map[string]int)}
	task.unread.Type = r.Mapper.Type
	slices.Sort(keys)
	task.keys = slices.Compact(keys) // a walk can find a key twice, which must not be taken twice
	for _, key := range task.keys {
		switch bad := r.Mapper.CheckKey(key); {
		case bad != nil:
			task.ignore(key, bad)
		case r.Mapper.IsEach && r.Mapper.Type != rows.List:
			task.unread.Keys = append(task.unread.Keys, key)
		default:
			task.picks = append(task.picks, ledger.Pick{Key: key})
		}
	}
	return task
}

// Withdraw lets the consumer forget the task. The items that it has not taken stay in Redis. Any goroutine may call it.
func (task *Task) Withdraw() { task.isWithdrawn.Store(true) }

func (task *Task) isDone() bool {
	return len(task.picks) == 0 && len(task.unread.Keys) == 0 && !task.ChecksStagingLogs
}

func (task *Task) ignore(key string, bad *rows.BadValue) {
	task.Ignored++
	if task.Ignored == 1 {
		task.WhyIgnored = fmt.Sprintf("%q: %s", key, bad.Reason)
	}
}

// report notes a key that can't be taken, which the consumer then parks. An ignored one is only counted.
func (task *Task) report(key string, bad *rows.BadValue) {
	task.Found++
	if len(task.misfits) < maxReportedKeys {
		task.misfits = append(task.misfits, batch.NewParking(task.Route.Name, ledger.Mark{Key: key}, "", bad))
	}
}

// hasTaken reports whether a task that is done has found nothing wrong with a key.
func (task *Task) hasTaken(key string) bool {
	_, isOwn := slices.BinarySearch(task.keys, key)
	knowsAllMisfits := len(task.misfits) < maxReportedKeys
	return isOwn && knowsAllMisfits && !slices.ContainsFunc(task.misfits, func(p batch.Parking) bool { return p.Mark.Key == key })
}

// pickNames picks the fields or members that fit a mapping.
func (task *Task) pickNames(pages []source.ItemPage) {
	r := task.Route
	for _, page := range pages {
		if page.Type != "" && page.Type != r.Mapper.Type {
			task.report(page.Key, r.Mapper.RefuseType(page.Type))
		}
		names := make([]string, 0, len(page.Items))
		for i := range page.Items {
			name := page.Items[i].Name
			switch _, bad := r.TakerOf(name); {
			case bad == nil && r.Mapper.KeepsKeys && page.Items[i].Value == "0":
				task.Idle++
			case bad == nil:
				names = append(names, name)
			case route.IsSerialized(name): // a serializer may hide a name that would fit
				task.report(page.Key, bad)
			default:
				task.ignore(page.Key, bad)
			}
		}
		slices.Sort(names)
		if len(names) > 0 {
			task.picks = append(task.picks, ledger.Pick{Key: page.Key, Names: slices.Compact(names)}) // HSCAN can repeat a name
		}
	}
}

// spreadOf gives slots an order in which any few of them reach all primaries, so that these work at the same time.
func spreadOf(slot int) int {
	if slot == source.OwnSlot {
		return slot
	}
	return slot * ledger.SpreadStep % script.Slots
}

func compareSpread(a, b int) int { return spreadOf(a) - spreadOf(b) }

// groupBySlot puts the keys of each slot together, once. On a cluster, most of the work is for each slot, not for each key.
func (task *Task) groupBySlot(slotOf func(key string) int) {
	if !task.isGrouped {
		task.isGrouped = true
		bySlot := func(a, b string) int { return compareSpread(slotOf(a), slotOf(b)) }
		slices.SortFunc(task.picks, func(a, b ledger.Pick) int { return bySlot(a.Key, b.Key) })
		slices.SortFunc(task.unread.Keys, bySlot)
	}
}

// nextTakes returns the requests for the first picks: one for each of at most maxSlots slots, and for maxItems items in all.
func (task *Task) nextTakes(slotOf func(key string) int, maxItems, maxSlots int) (takes []*ledger.Take) {
	r := task.Route
	oldest := "left"
	if r.TakesFromRight {
		oldest = "right"
	}
	bySlot := make(map[int]*ledger.Take)
	for _, pick := range task.picks[:min(len(task.picks), source.MaxBulkKeys)] {
		slot := slotOf(pick.Key)
		take := bySlot[slot]
		if maxItems == 0 || (take == nil && len(takes) == maxSlots) {
			break
		}
		if take == nil {
			take = &ledger.Take{Slot: slot, Mapper: r.Mapper, Oldest: oldest, Group: r.Group}
			bySlot[slot], takes = take, append(takes, take)
		}
		items := min(max(1, len(pick.Names), task.due[pick.Key]), maxItems)
		take.Picks = append(take.Picks, pick)
		take.MaxItems += items
		maxItems -= items
	}
	for _, take := range takes { // the length of a list or stream is not known at first
		take.MaxItems += maxItems / len(takes)
	}
	return takes
}

// advance removes what the takes have finished from the picks. A task leaves the items that a list or stream has got
// meanwhile, so that it ends however fast they come.
func (task *Task) advance(takes []*ledger.Take, results []ledger.Taken) {
	var rest []ledger.Pick
	sent := 0
	for i, taken := range results {
		sent += len(takes[i].Picks)
		task.Found += len(taken.Items)
		task.Idle += taken.Idle
		for _, misfit := range taken.Misfits {
			task.report(misfit.Key, task.Route.Mapper.RefuseMisfit(misfit.Reason))
		}
		for _, pick := range takes[i].Picks[:taken.Done] {
			delete(task.due, pick.Key)
		}
		picks := takes[i].Picks[taken.Done:]
		switch {
		case taken.Left == 0: // no pick was left half done
		case picks[0].Names != nil: // keep the names that were not taken
			picks[0].Names = picks[0].Names[len(picks[0].Names)-taken.Left:]
		case task.due[picks[0].Key] == 0: // a list or stream was begun; countDown will subtract the items of this take
			task.due[picks[0].Key] = taken.Left + countItems(results[i : i+1])[picks[0].Key]
		}
		rest = append(rest, picks...)
	}
	// The takes had the first picks. The unfinished ones take their place, directly before those that were not sent.
	task.picks = task.picks[sent-len(rest):]
	copy(task.picks, rest)
}

// countDown subtracts taken items from what the tasks have due of their lists and streams, whichever task has taken them.
// Otherwise a task would take as many later items as the others have taken earlier ones.
func countDown(tasks []*Task, results []ledger.Taken) {
	counts := sync.OnceValue(func() map[string]int { return countItems(results) })
	for _, task := range tasks {
		for key := range task.due {
			task.due[key] -= counts()[key]
			if task.due[key] <= 0 {
				delete(task.due, key)
				task.picks = slices.DeleteFunc(task.picks, func(pick ledger.Pick) bool { return pick.Key == key })
			}
		}
	}
}

// countItems returns how many items were taken from each key.
func countItems(results []ledger.Taken) map[string]int {
	counts := make(map[string]int)
	for _, taken := range results {
		for i := range taken.Items {
			counts[taken.Items[i].Key]++
		}
	}
	return counts
}
