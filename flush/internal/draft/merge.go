package draft

import (
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// This file proposes each column's merge rule. If the row has 10 and Redis has 3, the rules write:
//
//	replace   3
//	add      13
//	max      10, the larger value
//	first    10, the existing value
//
// Rules matter most for amounts, which are numbers other than IDs and times. The proposals draw on the --as flag
// (f.As), and on how many sampled rows Redis would lower, leave equal or raise (value.Lowering). A question is skipped
// if evidence, such as isFromUser or isFromName, settles it.

// The default merge rule overwrites the stored value. A line can omit it or spell it out.
const (
	mergeOmitted value.Merge = ""
	mergeReplace value.Merge = "replace"
)

const loweringHint = "check that the right rows are matched, and use --as increments if your old job adds these numbers"

// proposeMerge lists the merge rules for a column. source is the option that pairs the column with its piece.
func proposeMerge(f facts, key rowKey, source option[column], stored storedValues) choice[column] {
	c := source.value
	withoutRule := choice[column]{options: []option[column]{source}}

	// A new row has no stored value to merge with.
	if key.appends() {
		return withoutRule
	}

	// These are the cases in which Redis could overwrite newer data.
	switch {
	case isLastSeenTime(f, c), c.holdsTimes() && redisKeysShareRow(f, key):
		return proposeLatestTime(f, c)
	case isFieldAmongCounters(f, c):
		return proposeNonCounterMerge(c, stored)
	case looksLikeCachedField(f, source, stored):
		return proposeCachedMerge(f, c, stored)
	case c.holdsTimes() && f.As == unspecified && stored.hasNewerRow(c):
		question := "should column " + quote(c.name) + " keep the latest time? At least one row is newer than Redis."
		return either(offerMax(c), offerOverwriting(c), question)
	}

	// Any other string, ID or time overwrites the stored one. Only amounts need a rule.
	if !c.hasAmounts() {
		return withoutRule
	}
	if f.As.takes() {
		return proposeTakeMerge(f, key, c, stored.amounts[c.name])
	}
	return proposeTotalMerge(f, key, source, stored)
}

func offerMax(c column) option[column] {
	return c.withMerge(value.Max, "it only increases: smaller values are ignored")
}

func offerKeeping(c column) option[column] {
	return c.withMerge(value.First, "it changes in SQL, or never: keeps an existing value")
}

func offerOverwriting(c column) option[column] {
	return c.withMerge(mergeOmitted,
		"it changes only in Redis: OVERWRITES the stored value, including edits made in SQL")
}

// isLastSeenTime reports whether a column such as last_seen receives times that aren't simply to be copied.
func isLastSeenTime(f facts, c column) bool {
	return c.holdsTimes() && c.neverDecreases() && !f.As.copies()
}

// redisKeysShareRow reports whether the row key ignores a part, such as the date in seen:2026-01-02:7.
func redisKeysShareRow(f facts, key rowKey) bool {
	return !key.isUnknown && len(key.ignoredParts(f.parts)) > 0
}

// proposeLatestTime handles times that may reach their row out of order.
func proposeLatestTime(f facts, c column) choice[column] {
	latest := offerMax(c)
	latest.isFromName = isLastSeenTime(f, c)
	anyTime := c.withMerge(mergeOmitted, "any of the times is acceptable: OVERWRITES the stored value")

	question := "should column " + quote(c.name) + " keep the latest time? " +
		"Several Redis keys update the same row, and an older one may be written last."
	return either(latest, anyTime, question)
}

// isFieldAmongCounters reports whether an existing column receives a field such as title, although --as says
// that Redis holds counters.
func isFieldAmongCounters(f facts, c column) bool {
	return f.table != nil && f.As.counts() && c.isFromField() && !c.hasAmounts()
}

// proposeNonCounterMerge comments out the line of a field such as title. If no counter is mapped, that could leave
// nothing to write, so it asks instead.
func proposeNonCounterMerge(c column, stored storedValues) choice[column] {
	if mapsCounter := len(stored.amounts) > 0; mapsCounter {
		var noEvidence evidence
		return only(c, noEvidence, "not a counter, so it may be a stale copy that would overwrite the row")
	}
	question := "should Redis overwrite column " + quote(c.name) + "? The value isn't a counter."
	return either(offerKeeping(c), offerOverwriting(c), question)
}

// looksLikeCachedField reports whether a field that stays in Redis may just be a cached copy of its column.
func looksLikeCachedField(f facts, source option[column], stored storedValues) bool {
	c := source.value
	if f.As.takes() || !stored.mayBeCached(c) {
		return false
	}

	// A counter equals its row too, until it next changes.
	isCounter := c.hasAmounts() && (isCountName(c.name) || amountChangesInRedis(f, c, stored))
	if isCounter && f.As != Copy {
		return false
	}

	// Suspect a cache only if the field has its column's name, or is one of several that are mapped.
	mapsSeveralColumns := len(stored.byColumn) > 1
	return source.isFromName || mapsSeveralColumns
}

// amountChangesInRedis reports whether the application appears to update a number in Redis: the user gave --as,
// the Redis keys don't expire, and more than a few of them differ from their rows.
func amountChangesInRedis(f facts, c column, stored storedValues) bool {
	if !c.hasAmounts() {
		return false
	}
	return f.As != unspecified && !f.expires() && stored.countDiffering(c) > equalByChance
}

func proposeCachedMerge(f facts, c column, stored storedValues) choice[column] {
	question := "should Redis overwrite column " + quote(c.name) +
		"? Most rows already match, so Redis may just be a cache."
	if amountChangesInRedis(f, c, stored) {
		return either(offerOverwriting(c), offerKeeping(c), question)
	}
	return either(offerKeeping(c), offerOverwriting(c), question)
}

// proposeTotalMerge lists the merge rules for a number that stays in Redis. A running total has no safe default:
// max ignores decreases, and without it a recreated Redis key resets the row.
func proposeTotalMerge(f facts, key rowKey, source option[column], stored storedValues) choice[column] {
	c := source.value
	lowering := stored.amounts[c.name]
	larger := offerMax(c)
	replace := c.withMerge(mergeReplace,
		"it can decrease: OVERWRITES the stored value, even if a lost Redis key restarts from zero")

	// If most rows would decrease, Redis probably holds deltas rather than totals, so always ask.
	lowersMostRows := lowering.IsMost()
	if lowersMostRows {
		question := lowering.String() + "; " + loweringHint
		prefersReplace := f.As == Copy && !isCountName(c.name)
		return either(larger, replace, question).reversedIf(prefersReplace)
	}

	// A number that isn't a total is copied without a rule.
	if !isRunningTotal(f, key, c) {
		return only(c, source.evidence, source.when)
	}

	// A name such as views is evidence for max.
	larger.isFromName = c.neverDecreases()

	// Likes can decrease, so they need replace, which is unsafe if a lost Redis key restarts from zero. A hash with
	// views=120 likes=9 for a row with views=100 likes=8 shows no such restart, and so is evidence for replace.
	isAheadOfAllRows := lowering.CountIfAllAhead() > 0
	if areEquivalentNames(c.name, "likes") && !f.expires() && isAheadOfAllRows {
		replace.agreeing = stored.countNeverResetKeys()
		replace.byChance = 1 // one such Redis key isn't enough
	}

	question := "can the total in " + quote(c.name) + " decrease?"
	prefersReplace := !f.expires() && stored.showsDecrease(c)
	return either(larger, replace, question).reversedIf(prefersReplace)
}

// isRunningTotal reports whether --as says that a number is a total or, without --as, whether it looks like one.
func isRunningTotal(f facts, key rowKey, c column) bool {
	if f.As != unspecified {
		return f.As == Totals
	}
	sampleHasRows := key.found > 0
	return sampleHasRows && (isCountName(c.name) || f.expires())
}

// proposeTakeMerge lists the merge rules for a consumed number, which is either a delta or a current value.
func proposeTakeMerge(f facts, key rowKey, c column, lowering *value.Lowering) choice[column] {
	question := "should the numbers be added to column " + quote(c.name) + "?"
	add := offerAsDelta(f, c, lowering)

	// The keep_keys setting allows only numbers that add up.
	if f.keepsKeys(f.As) {
		return choice[column]{options: []option[column]{add}, question: question}
	}

	replace := offerAsCurrentValue(f, c)
	options := []option[column]{replace, add}
	if isLikelyDelta(f, key, c, lowering) {
		options = []option[column]{add, replace}
	}

	// max comes first for a name such as best_score, and last otherwise.
	larger := c.withMerge(value.Max, "keeps the larger value")
	if hasAny(peaks, stems(c.name)) {
		options = slices.Insert(options, 0, larger)
	} else {
		options = append(options, larger)
	}
	return choice[column]{options: options, question: question}
}

// offerAsDelta returns the option to add, which --as increments asks for. If an entry has several numbers, the flag
// covers only those named like counts: views, but not price.
func offerAsDelta(f facts, c column, lowering *value.Lowering) option[column] {
	add := c.withMerge(value.Add, "a delta: added to the stored value")

	isOnlyMapping := !f.isOneOfSeveralMappings // the sample wasn't split into one mapping per column
	isOnlyNumber := isOnlyMapping && (!c.isFromRedis() || c.from.origin == wholeValue)
	add.isFromUser = f.As == Increments && (isOnlyNumber || isCountName(c.name))
	if lowering.AreMostEqual() {
		add.doubt = "most sampled rows already equal Redis, so adding may double them; " +
			"for running totals, use --as totals"
	}
	return add
}

// offerAsCurrentValue returns the option to overwrite, which --as queue asks for.
func offerAsCurrentValue(f facts, c column) option[column] {
	replace := c.withMerge(mergeReplace, "a current value: the last one OVERWRITES the stored value")
	replace.isFromUser = f.As == Queue
	// Only a name such as price or rating suggests that the numbers can't be added up.
	if !isStateName(c.name) {
		replace.doubt = "they may be deltas"
	}
	return replace
}

// isLikelyDelta reports whether a consumed number is more likely a delta than a current value.
func isLikelyDelta(f facts, key rowKey, c column, lowering *value.Lowering) bool {
	if isStateName(c.name) || lowering.AreMostEqual() {
		return false
	}
	isBelowMostRows := lowering.IsMost()
	if f.As == Increments || isBelowMostRows {
		return true
	}
	// Events with a composite key and no rows yet may be meant for a summary table, such as one with a row per
	// day and URL.
	return f.isSequence() && len(key.columns) > 1 && key.found == 0
}

// askAboutNulls turns the choice of a merge rule into a question if a JSON null would clear a stored value,
// because the null may just mean "no value".
func askAboutNulls(f facts, key rowKey, merges choice[column]) choice[column] {
	c := resolve(merges).assumed() // the column with the winning rule, or else the first one offered
	if f.table == nil || key.appends() || !overwritesWithNull(c) {
		return merges
	}

	options := []option[column]{
		c.withMerge(value.First, "keeps an existing value, even if Redis has a different one"),
		c.withMerge(c.merge, "Redis is the source of truth: OVERWRITES the stored value, even with null"),
	}
	for _, other := range merges.options {
		if other.value.merge != c.merge {
			options = append(options, other)
		}
	}
	return choice[column]{options: options, question: "should a JSON null clear column " + quote(c.name) + "?"}
}

func overwritesWithNull(c column) bool {
	hasNull := c.isFromRedis() && c.from.hasNull
	ignoresNull := c.merge == value.Add || c.merge == value.Max || c.merge == value.First
	return hasNull && !ignoresNull
}

// withMerges repeats each option of a question for every plausible merge rule, so that one answer decides both.
func withMerges(f facts, key rowKey, sources []option[column], stored storedValues) []option[column] {
	var options []option[column]
	for _, source := range sources {
		merges := proposeMerge(f, key, source, stored)
		merges = askAboutNulls(f, key, merges)
		for _, merged := range resolve(merges).options {
			merged.when = describeSourceAndMerge(key, source, merged)
			options = append(options, merged)
		}
	}
	return options
}

// describeSourceAndMerge joins the comments of a column's source and its merge rule.
func describeSourceAndMerge(key rowKey, source, merged option[column]) string {
	comment := merged.when
	if merged.when != source.when {
		// The separator is dropped if the source has no comment.
		comment = strings.TrimPrefix(source.when+"; "+merged.when, "; ")
	}

	// Without a merge rule, the value replaces the stored one. The comment must say so once.
	overwrites := merged.value.merge == mergeOmitted && !key.appends()
	if overwrites && !strings.Contains(comment, "OVERWRITES") {
		comment += "; OVERWRITES the stored value"
	}
	return comment
}
