package draft

import (
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// This file proposes each column's merge rule. It compares the sample with the rows to see which rules could damage
// data.

// mergeReplace is the explicit form of the default merge rule.
const mergeReplace value.Merge = "replace"

// Thresholds for the ratio of a number in Redis to the stored one.
const (
	restartRatio = 0.75 // below this, a total may have restarted from zero
	deltaRatio   = 0.5  // below this, the number looks like a delta
)

const loweringHint = "check that the right rows are matched, and use --as increments if your old job adds these numbers"

// proposeMerge lists the merge rules for a column. It asks about times and cached copies that could overwrite newer
// data, and passes amounts on to proposeTakeMerge or proposeTotalMerge.
func proposeMerge(f facts, key rowKey, source option[column], s storedValues) choice[column] {
	unmerged := choice[column]{options: []option[column]{source}}
	if key.appends() { // a new row has no stored value
		return unmerged
	}

	c := source.value
	larger := offerMax(c)
	keeping := c.withMerge(value.First, "it changes in SQL, or never: keeps an existing value")
	overwriting := c.withMerge("", "it changes only in Redis: OVERWRITES the stored value, including edits made in SQL")
	isLastTime := c.holdsTimes() && c.neverDecreases() && !f.As.copies()
	keysShareRow := !key.isUnknown && len(key.ignoredParts(f.parts)) > 0
	isFieldAmongCounters := !c.hasAmounts() && f.table != nil && c.isFromField() && f.As.counts()

	// A field that equals most rows may be a cache. But a counter equals its row too, until it next changes.
	// s.rows has one item per column, so its length says whether the mapping writes other columns from Redis too.
	looksCached := !f.As.takes() && s.mayBeCached(c) && (source.isFromName || len(s.rows) > 1)
	differing := len(s.rows[c.name]) - s.countEqual(c)
	changesInRedis := f.As != unspecified && c.hasAmounts() && differing > equalByChance && !f.expires()
	isCounter := f.As != Copy && c.hasAmounts() && (isCountName(c.name) || changesInRedis)

	switch {
	case isLastTime, c.holdsTimes() && keysShareRow:
		larger.isFromName = isLastTime
		return either(larger, c.withMerge("", "any of the times is acceptable: OVERWRITES the stored value"),
			"should column "+quote(c.name)+" keep the latest time? Several Redis keys update the same row, and an older one may be written last.")
	case isFieldAmongCounters:
		if len(s.numbers) == 0 { // no counter is mapped, so commenting this line out could leave nothing to write
			return either(keeping, overwriting, "should Redis overwrite column "+quote(c.name)+"? The value isn't a counter.")
		}
		return only(c, evidence{}, "not a counter, so it may be a stale copy that would overwrite the row")
	case looksCached && !isCounter:
		return either(keeping, overwriting, "should Redis overwrite column "+quote(c.name)+"? Most rows already match, so Redis may just be a cache.").
			reversedIf(changesInRedis)
	case c.holdsTimes() && f.As == unspecified && slices.ContainsFunc(s.rows[c.name], comparison.isBehind):
		return either(larger, overwriting, "should column "+quote(c.name)+" keep the latest time? At least one row is newer than Redis.")
	case !c.hasAmounts(): // any other string, ID or time overwrites the stored one
		return unmerged
	case f.As.takes():
		return proposeTakeMerge(f, key, c, s.numbers[c.name])
	}
	return proposeTotalMerge(f, key, source, s)
}

func offerMax(c column) option[column] {
	return c.withMerge(value.Max, "it only increases: smaller values are ignored")
}

// proposeTotalMerge lists the merge rules for a number that stays in Redis. A running total has no safe default: max
// ignores decreases, and without it a recreated Redis key resets the row.
func proposeTotalMerge(f facts, key rowKey, source option[column], s storedValues) choice[column] {
	c := source.value
	lowering := s.numbers[c.name]
	larger := offerMax(c)
	replace := c.withMerge(mergeReplace, "it can decrease: OVERWRITES the stored value, even if a lost Redis key restarts from zero")
	if lowering.IsMost() {
		return either(larger, replace, lowering.String()+"; "+loweringHint).
			reversedIf(f.As == Copy && !isCountName(c.name))
	}
	looksLikeTotal := f.As == unspecified && key.found > 0 && (isCountName(c.name) || f.expires())
	if f.As != Totals && !looksLikeTotal {
		return only(c, source.evidence, source.when)
	}
	larger.isFromName = c.neverDecreases()
	// Likes can decrease, which max would ignore. Replacing is safe if another counter shows that no key was reset.
	if areEquivalentNames(c.name, "likes") && !f.expires() && lowering.CountIfAllAhead() > 0 {
		replace.agreeing = s.countNeverResetKeys()
		replace.byChance = 1 // it takes at least two Redis keys to count as evidence
	}
	return either(larger, replace, "can the total in "+quote(c.name)+" decrease?").
		reversedIf(!f.expires() && s.showsDecrease(c))
}

// proposeTakeMerge decides whether a consumed number is added. --as increments implies that, unless an entry has
// several numbers, which may include prices or states. Queue entries overwrite, unless the number may be a delta.
func proposeTakeMerge(f facts, key rowKey, c column, lowering *value.Lowering) choice[column] {
	add := c.withMerge(value.Add, "a delta: added to the stored value")
	replace := c.withMerge(mergeReplace, "a current value: the last one OVERWRITES the stored value")
	isOnlyNumber := !f.isOneOfSeveral && (!c.isFromRedis() || c.from.origin == wholeValue)
	add.isFromUser = f.As == Increments && (isOnlyNumber || isCountName(c.name))
	replace.isFromUser = f.As == Queue
	if !isStateName(c.name) {
		replace.doubt = "they may be deltas"
	}
	if lowering.AreMostEqual() {
		add.doubt = "most sampled rows already equal Redis, so adding may double them; for running totals, use --as totals"
	}
	// Events with a composite key and no rows yet may be meant for a summary table, such as one row per day and URL.
	mayAggregateEvents := key.found == 0 && f.isSequence() && len(key.columns) > 1
	mayAddUp := f.As == Increments || lowering.IsMost() || mayAggregateEvents
	prefersReplace := !mayAddUp || isStateName(c.name) || lowering.AreMostEqual()
	merges := either(add, replace, "should the numbers be added to column "+quote(c.name)+"?").reversedIf(prefersReplace)
	larger := c.withMerge(value.Max, "keeps the larger value")
	if hasAny(peaks, stems(c.name)) {
		merges.options = slices.Insert(merges.options, 0, larger)
	} else {
		merges.options = append(merges.options, larger)
	}
	if f.keepsKeys(f.As) { // the mapping gets keep_keys, which allows only numbers that add up
		merges.options = []option[column]{add}
	}
	return merges
}

// askAboutNulls asks before a JSON null clears a stored value, because it may just mean "no value".
func askAboutNulls(f facts, key rowKey, merges choice[column]) choice[column] {
	c := resolve(merges).assumed()
	hasNull := c.isFromRedis() && c.from.hasNull
	ignoresNull := c.merge == value.Add || c.merge == value.Max || c.merge == value.First
	if f.table == nil || key.appends() || !hasNull || ignoresNull {
		return merges
	}
	keeping := c.withMerge(value.First, "keeps an existing value, even if Redis has a different one")
	erasing := c.withMerge(c.merge, "Redis is the source of truth: OVERWRITES the stored value, even with null")
	asking := either(keeping, erasing, "should a JSON null clear column "+quote(c.name)+"?")
	asking.options = append(asking.options, lists.Filter(merges.options, func(o option[column]) bool { return o.value.merge != c.merge })...)
	return asking
}

// withMerges repeats each option of a question for every plausible merge rule.
func withMerges(f facts, key rowKey, sources []option[column], s storedValues) (options []option[column]) {
	for _, source := range sources {
		merges := resolve(askAboutNulls(f, key, proposeMerge(f, key, source, s))).options
		for _, o := range merges {
			if o.when != source.when {
				o.when = strings.TrimPrefix(source.when+"; "+o.when, "; ") // source.when may be empty
			}
			// Without a merge rule, the value replaces the stored one. The option's comment must say so once.
			if o.value.merge == "" && !key.appends() && !strings.Contains(o.when, "OVERWRITES") {
				o.when += "; OVERWRITES the stored value"
			}
			options = append(options, o)
		}
	}
	return options
}
