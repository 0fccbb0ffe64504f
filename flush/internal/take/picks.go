package take

import (
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
)

// A task first turns its Redis keys into picks, which say what to consume. A pick names a Redis key. If each field or
// member of that key is a separate entry, it also lists their names. nextTakes builds Redis requests (ledger.Take) from
// the first picks, and advance removes what those requests consumed.

// pickNames picks the fields or members that match the mapping.
func (task *Task) pickNames(pages []source.ItemPage) {
	r := task.Route
	for _, page := range pages {
		exists := page.Type != ""
		if exists && page.Type != r.Mapper.Type {
			task.report(page.Key, r.Mapper.RefuseType(page.Type))
		}
		names := make([]string, 0, len(page.Items))
		for i := range page.Items {
			name := page.Items[i].Name
			_, bad := r.TakerOf(name)                                          // bad is nil if any mapping in r.Family accepts the name
			isResetCounter := r.Mapper.KeepsKeys && page.Items[i].Value == "0" // keep_keys leaves consumed counters at 0
			switch {
			case bad == nil && isResetCounter:
				task.Idle++
			case bad == nil:
				names = append(names, name)
			case route.IsSerialized(name): // the decoded name might match, so the operator needs to know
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

// groupBySlot sorts the task's keys by hash slot, once. On Redis Cluster, most of the cost is per slot, not per key.
func (task *Task) groupBySlot(slotOf func(key string) int) {
	if task.isGrouped {
		return
	}
	task.isGrouped = true
	// compareSpread interleaves the slots of different primaries, so that they work in parallel.
	bySlot := func(a, b string) int { return compareSpread(slotOf(a), slotOf(b)) }
	slices.SortFunc(task.picks, func(a, b ledger.Pick) int { return bySlot(a.Key, b.Key) })
	slices.SortFunc(task.unread.Keys, bySlot)
}

// nextTakes builds one request per hash slot from the first picks, up to maxSlots requests and maxItems entries in total.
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
		exceedsSlots := take == nil && len(takes) == maxSlots
		if maxItems == 0 || exceedsSlots {
			break
		}
		if take == nil {
			take = &ledger.Take{Slot: slot, Mapper: r.Mapper, OldestEnd: oldest, Group: r.Group}
			bySlot[slot] = take
			takes = append(takes, take)
		}
		// Expect one entry per name, or the known remainder of a list or stream, or else a single entry.
		expected := max(1, len(pick.Names), task.remaining[pick.Key])
		items := min(expected, maxItems)
		take.Picks = append(take.Picks, pick)
		take.MaxItems += items
		maxItems -= items
	}
	// Divide the unused capacity among the requests, because the length of a list or stream is unknown at first.
	for _, take := range takes {
		take.MaxItems += maxItems / len(takes)
	}
	return takes
}
