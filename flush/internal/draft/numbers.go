package draft

import (
	"cmp"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// mergeReplace says in a file what the zero Merge does.
const mergeReplace value.Merge = "replace"

// These are whole words, not stems: rating is a state, and ratings are counted.
var (
	statistics = vocabulary(words("avg average mean median percent percentage pct ratio per p50 p90 p95 p99"))
	peaks      = vocabulary(words("max maximum peak best high highest highscore hiscore longest largest"))
	recents    = vocabulary(words("last latest current previous prev first min minimum lowest is has"))
	sums       = vocabulary(words("count cnt num sum total delta"))
	units      = vocabulary(words("cents usd eur ms seconds sec"))
	states     = vocabulary(words("id at status state type kind version level category code flag price rate rating rank position " +
		"progress priority limit temperature lat latitude lon lng longitude age year"))
)

// These stems say whether the numbers in a queue add up.
var (
	deltas     = vocabulary(stems("delta increment incr"))
	quantities = vocabulary(stems("amount quantity count cnt calls bytes tokens errors sold spent revenue"))
	summaries  = vocabulary(stems("usage totals stats statistics counts counters summary rollup daily hourly weekly monthly"))
	snapshots  = vocabulary(stems("updates changes edits patches snapshots stock inventory balance cart basket readings"))
)

// mergeByName returns how the numbers with a name become one if the name says that they are not added up, or else "".
func mergeByName(name string) value.Merge {
	all := words(name)
	list := units.without(all)
	if len(list) == 0 {
		return ""
	}
	first, last := list[:1], list[len(list)-1:]
	switch {
	case statistics.hasAny(list), recents.hasAny(first):
		return mergeReplace
	case first[0] == "best" && vocabulary(words("time lap rank position price")).hasAny(list): // the best is the lowest
		return mergeReplace
	case (first[0] == "high" || first[0] == "best") && sums.hasAny(list): // high_priority_count
		return ""
	case peaks.hasAny(first), peaks.hasAny(last):
		return value.Max
	case states.hasAny(last) && !sums.hasAny(first):
		return mergeReplace
	}
	return ""
}

// mergeByNames is mergeByName for the names of a column and its field.
func (c *column) mergeByNames() value.Merge {
	if merge := mergeByName(c.name); merge != "" || c.from == nil || c.from.origin != ofFields {
		return merge
	}
	return mergeByName(c.from.name[strings.LastIndex(c.from.name, ".")+1:])
}

// hasAmounts reports whether a column gets numbers of a value that are neither ids nor times.
func (c *column) hasAmounts() bool {
	return value.MayBeTotal(c.name, c.typ) && (c.from == nil || c.from.origin >= ofValue && c.from.origin != ofElement && !c.from.areTimes())
}

// isCounter reports whether a column has a number that can be counted. If the keys have only one number, the user has
// said what it is. Among several, the names decide.
func (d *draft) isCounter(c *column) bool {
	isOneOfSeveral := d.hasSiblings || c.from != nil && c.from.origin == ofFields
	return c.hasAmounts() && (!isOneOfSeveral || c.mergeByNames() == "")
}

// keepCounters leaves out the mappings of increments that keep their keys but have no counter, because keep_keys allows
// only counters. If no column is named like one, it leaves the merges blank.
func keepCounters(drafts []*draft) ([]*draft, error) {
	mayAdd := func(c column) bool { return c.merge == value.Add || c.isBlank() }
	isIdle := func(d *draft) bool { return !slices.ContainsFunc(d.columns, mayAdd) }
	if !slices.ContainsFunc(drafts, func(d *draft) bool { return !isIdle(d) }) {
		first := drafts[0]
		i := slices.IndexFunc(first.columns, func(c column) bool { return c.hasAmounts() })
		if i < 0 {
			return nil, refuse("%s has no number that could be added", show(first.chosen[0].Name))
		}
		first.columns[i].merge = blank
		first.leaveBlank("no column is named like a counter: give each one that counts merge: add, and the others merge: replace")
	}
	kept := slices.DeleteFunc(slices.Clone(drafts), func(d *draft) bool { return d.keepsKeys() && isIdle(d) })
	if len(kept) < len(drafts) {
		kept[0].note("Keys that are not named like counters get no mapping, because keep_keys allows only counters. To copy them, add a mapping without take.")
	}
	return kept, nil
}

// chooseMergeInQueue decides what a number does to the row that an earlier entry with the same key has made.
func (d *draft) chooseMergeInQueue(c *column) {
	isEvent := func(k column) bool {
		return k.from != nil && k.from.origin == ofElement || slices.Contains(stems("event message request transaction"), ownerOf(k.name))
	}
	if c.from == nil || !c.hasAmounts() || c.mergeByNames() != "" || slices.ContainsFunc(d.key, isEvent) {
		return
	}
	if why := d.explainAdding(c); why != "" {
		c.merge, c.comment = value.Add, why+"; write merge: replace if the last entry is right"
		return
	}
	if isNewRow := len(d.key) == 1 && d.isOwnID(d.key[0].name) && d.stored.found == 0; !isNewRow {
		c.merge = blank
		d.leaveBlank("can't tell whether an entry adds to the %s of its row: write merge: add for amounts that add up, or else merge: replace", show(c.name))
	}
}

// explainAdding returns the evidence that the numbers of a queue for a column add up, or "".
func (d *draft) explainAdding(c *column) string {
	named, said := slices.Concat(stems(c.name), stems(c.from.name)), slices.Concat(d.keyWords(), d.tableWords())
	isOwnID := len(d.key) == 1 && d.key[0].typ.Kind != value.Date && slices.Contains([]string{"", lastOf(d.tableWords())}, ownerOf(d.key[0].name)) // its entries are versions of one row
	isPeriod := func(k column) bool { return k.typ.Kind == value.Date || periods.hasAny(stems(k.name)) }
	switch {
	case deltas.hasAny(named):
		return "it is named like a change"
	case !quantities.hasAny(named) && !risingCounts.hasAny(named), snapshots.hasAny(slices.Concat(named, said)), d.stored.numbers[c.name].AreMostEqual():
		return ""
	case slices.Contains(words(d.TableName), "state"): // its stem is that of stats
		return ""
	case slices.ContainsFunc(d.key, isPeriod), summaries.hasAny(d.tableWords()):
		return "a row seems to be a total"
	case !isOwnID && !d.lacksKey && slices.ContainsFunc(d.listRows(d.key, nil), func(row sampleRow) bool { return row.isShared }):
		return "entries of the sample share a row"
	}
	return ""
}

// checkNumbers leaves the merge of a column blank if its stored numbers contradict the meaning that the user has given.
func (d *draft) checkNumbers(c *column) {
	switch lowering := d.stored.numbers[c.name]; {
	case c.merge == value.Add && lowering.AreMostEqual():
		c.merge, c.comment = blank, "add, or replace if it is no counter"
		d.leaveBlank("Redis has the same number as the column %s in most rows that were compared: adding may double them, so check what the application counts", show(c.name))
	case !lowering.IsMost() || c.merge == value.Add || c.isBlank() || c.merge == value.Max && !d.isCounter(c):
	case d.takes() || !d.isCounter(c):
		c.merge = cmp.Or(c.merge, mergeReplace)
		d.note("As this file replaces them, %s.", lowering)
	default:
		c.merge, c.comment = blank, "replace if Redis is right, or max to keep the larger number"
		d.leaveBlank("%s: check that Redis has whole numbers, and not only their latest changes", lowering)
	}
}
