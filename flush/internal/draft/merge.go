package draft

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// This file proposes the setting merge of a column: whether a value from Redis is added to the stored one, replaces it,
// or counts only if it is larger. It compares the sample with the rows to see which of these would do harm.

// mergeReplace says in a file what the zero Merge does.
const mergeReplace value.Merge = "replace"

// Thresholds for the ratio of a number in Redis to the stored one.
const (
	restartRatio = 0.75 // below this, a total may have restarted from zero
	deltaRatio   = 0.5  // below this, the number looks like a delta
)

const onlyChanges = "check that the right rows are matched, and use --as increments if your old job adds these numbers"

func isNamedAsGrowing(column string) bool {
	name := without(stems(column), plainSuffixes)
	return len(name) == 1 && slices.Contains(neverFalling, name[0])
}

// storedValues say for each column how the values of the sample compare with those in the rows.
type storedValues struct {
	rows    map[string][]comparison
	numbers map[string]*value.Lowering // only of the columns that get amounts
}

func compareWithRows(ctx context.Context, f facts, key rowKey, columns []column) storedValues {
	s := storedValues{make(map[string][]comparison), make(map[string]*value.Lowering)}
	for _, c := range lists.Filter(columns, func(c column) bool { return f.table != nil && c.from != nil }) {
		s.rows[c.name] = f.table.compare(ctx, f.entries, key.columns, c)
		if c.hasAmounts() {
			s.numbers[c.name] = &value.Lowering{Column: c.name}
			for _, row := range s.rows[c.name] {
				s.numbers[c.name].Compare(row.name, row.stored, row.sent)
			}
		}
	}
	return s
}

// mayBeCached reports whether a field has what most of its rows have, so that it may have come from them.
func (s storedValues) mayBeCached(c column) bool {
	equal := len(lists.Filter(s.rows[c.name], comparison.isEqual))
	return equal > 1 && isMajority(equal, len(s.rows[c.name])) && c.from.isField()
}

// showsFall reports whether a total is a little below its row. One that is far below may have started again.
func (s storedValues) showsFall(c column) bool {
	return s.numbers[c.name].IsAny() && !slices.ContainsFunc(s.rows[c.name], func(row comparison) bool { return row.ratio() < restartRatio })
}

// countUnbrokenKeys returns how many keys have never started again, as a count that only grows shows for all that were compared.
func (s storedValues) countUnbrokenKeys() (count int) {
	for name, lowering := range s.numbers {
		if isNamedAsGrowing(name) {
			count = max(count, lowering.CountIfAllAhead())
		}
	}
	return count
}

// askForMeaning returns a refusal if the user has not said what the numbers are, and the rows do not show it.
func askForMeaning(f facts, columns []column, s storedValues) *refusal {
	const question = "Use --as to say what the numbers mean. (Subtracting them or computing other columns requires custom SQL.)"
	if f.As != "" {
		return nil
	}
	hasOnlyNumbers := f.whole != nil && lists.Every(f.fields, func(p *piece) bool { return p.kind().IsNumber() })
	for _, c := range columns {
		if hasOnlyNumbers && c.from == f.whole && slices.ContainsFunc(s.rows[c.name], comparison.hasStored) {
			return refuse("the numbers in Redis would overwrite the JSON in column %s\n%s", quote(c.name), question).offeringMeanings(f.Options, Increments, Copy)
		}
	}
	looksLikeDelta := func(row comparison) bool { return row.ratio() < deltaRatio || row.stored == "0" }
	for _, name := range slices.Sorted(maps.Keys(s.numbers)) {
		switch lowering := s.numbers[name]; {
		case lowering.HasCompared() && f.hasOneValue() && !isNamedAsCount(name) && lists.Every(s.rows[name], comparison.isOfFlags):
			return refuse("%s is always 0 or 1 in the sample, so it may be a flag or a count\n%s", quote(name), question).offeringMeanings(f.Options, Copy, Queue, Increments)
		case len(s.rows[name]) > equalByChance && lowering.IsMost() && lists.Every(s.rows[name], looksLikeDelta):
			return refuse("%s\n%s", lowering, question).offeringMeanings(f.Options, Increments, Totals, Copy)
		case lowering.IsAny():
			return refuse("%s\n%s", lowering, question).offeringMeanings(f.Options, Totals, Increments, Copy)
		case (f.hasOneValue() || isNamedAsCount(name)) && !lowering.AreMostEqual() && (lowering.HasCompared() || f.expires()):
			return refuse("does Redis hold running totals or deltas for column %s?\n%s", quote(name), question).offeringMeanings(f.Options, Totals, Increments, Copy)
		}
	}
	return nil
}

// proposeMerge lists the ways in which the value of a column and the stored one can become one. A total has no safe
// default: max hides a fall, and without it a key that starts again resets the row.
func proposeMerge(f facts, key rowKey, source option[column], s storedValues) choice[column] {
	unmerged := choice[column]{options: []option[column]{source}}
	if key.appends() { // a new row has no stored value
		return unmerged
	}

	c := source.value
	lowering := s.numbers[source.value.name]
	replace := c.merging(mergeReplace, "it can decrease: OVERWRITES the stored value, even if a lost Redis key restarts from zero")
	larger := c.merging(value.Max, "it only increases: smaller values are ignored")
	keeping := c.merging(value.First, "it changes in SQL, or never: keeps an existing value")
	overwriting := c.merging("", "it changes only in Redis: OVERWRITES the stored value, including edits made in SQL")
	isLastTime := c.isMoment() && c.neverFalls() && f.As != "" && f.As != Copy
	differing := len(s.rows[c.name]) - len(lists.Filter(s.rows[c.name], comparison.isEqual))
	isLive := f.As != "" && c.hasAmounts() && differing > equalByChance && !f.expires()
	isCounter := f.As != Copy && c.hasAmounts() && (isNamedAsCount(c.name) || isLive)
	looksCached := !f.As.takes() && s.mayBeCached(c) && (source.isFromName || len(s.rows) > 1)
	keysShareRow := !key.isUnknown && len(key.ignoredParts(f.parts)) > 0

	switch {
	case isLastTime, c.isMoment() && keysShareRow:
		larger.isFromName = isLastTime
		return either(larger, c.merging("", "any of the times is acceptable: OVERWRITES the stored value"),
			"should column "+quote(c.name)+" keep the latest time? Several Redis keys update the same row, and an older one may be written last.")
	case !c.hasAmounts() && f.table != nil && c.from.isField() && (f.As == Increments || f.As == Totals):
		other := only(c, evidence{}, "not a counter, so it may be a stale copy that would overwrite the row")
		if len(s.numbers) == 0 {
			return either(keeping, overwriting, "should Redis overwrite column "+quote(c.name)+"? The value isn't a counter.")
		}
		return other
	case looksCached && !isCounter:
		return either(keeping, overwriting, "should Redis overwrite column "+quote(c.name)+"? Most rows already match, so Redis may just be a cache.").
			reversedIf(isLive)
	case c.isMoment() && f.As == "" && slices.ContainsFunc(s.rows[c.name], comparison.isBehind):
		return either(larger, overwriting, "should column "+quote(c.name)+" keep the latest time? At least one row is newer than Redis.")
	case !c.hasAmounts(): // any other string, ID or time overwrites the stored one
		return unmerged
	case f.As.takes():
		return proposeMergeOfTaken(f, key, c, lowering)
	case lowering.IsMost():
		return either(larger, replace, lowering.String()+"; "+onlyChanges).
			reversedIf(f.As == Copy && !isNamedAsCount(c.name))
	case f.As == Totals, f.As == "" && key.found > 0 && (isNamedAsCount(c.name) || f.expires()):
		larger.isFromName = c.neverFalls()
		if isSameName(c.name, "likes") && !f.expires() && lowering.CountIfAllAhead() > 0 { // max would hide their falls
			replace.agreeing = s.countUnbrokenKeys()
			replace.byChance = 1
		}
		return either(larger, replace, "can the total in "+quote(c.name)+" decrease?").
			reversedIf(!f.expires() && s.showsFall(c))
	}
	return unmerged
}

// proposeMergeOfTaken decides whether a number is added. The user has said so of increments, unless a value has several
// numbers, of which some may be prices or states. The entries of a queue replace a row, unless a number may be an amount.
func proposeMergeOfTaken(f facts, key rowKey, c column, lowering *value.Lowering) choice[column] {
	add := c.merging(value.Add, "a delta: added to the stored value")
	replace := c.merging(mergeReplace, "a current value: the last one OVERWRITES the stored value")
	isOnlyNumber := !f.isOneOfSeveral && (c.from == nil || c.from.origin == wholeValue)
	add.isFromUser = f.As == Increments && (isOnlyNumber || isNamedAsCount(c.name))
	replace.isFromUser = f.As == Queue
	if !hasAny(states, stems(c.name)) || isNamedAsCount(c.name) {
		replace.doubt = "they may be deltas"
	}
	if lowering.AreMostEqual() {
		add.doubt = "most sampled rows already equal Redis, so adding may double them; for running totals, use --as totals"
	}
	mayAddUp := f.As == Increments || lowering.IsMost() || key.found == 0 && f.isSequence() && len(key.columns) > 1
	merges := either(add, replace, "should the numbers be added to column "+quote(c.name)+"?").
		reversedIf(!mayAddUp || replace.doubt == "" || add.doubt != "")
	larger := c.merging(value.Max, "keeps the larger value")
	if hasAny(peaks, stems(c.name)) {
		merges.options = slices.Insert(merges.options, 0, larger)
	} else {
		merges.options = append(merges.options, larger)
	}
	if f.keepsKeys(f.As) {
		merges.options = []option[column]{add}
	}
	return merges
}

// doubtNulls asks before a null in JSON erases a stored value, because it may only mean that the entry has none.
func doubtNulls(f facts, key rowKey, merges choice[column]) choice[column] {
	c := judge(merges).assumed()
	hasNull := c.from != nil && c.from.hasNull
	ignoresNull := c.merge == value.Add || c.merge == value.Max || c.merge == value.First
	if f.table == nil || key.appends() || !hasNull || ignoresNull {
		return merges
	}
	keeping := c.merging(value.First, "keeps an existing value, even if Redis has a different one")
	erasing := c.merging(c.merge, "Redis is the source of truth: OVERWRITES the stored value, even with null")
	asking := either(keeping, erasing, "should a JSON null clear column "+quote(c.name)+"?")
	asking.options = append(asking.options, lists.Filter(merges.options, func(o option[column]) bool { return o.value.merge != c.merge })...)
	return asking
}

// withMerges returns each option of a question once for each merge that it may have.
func withMerges(f facts, key rowKey, sources []option[column], s storedValues) (options []option[column]) {
	for _, source := range sources {
		merges := judge(doubtNulls(f, key, proposeMerge(f, key, source, s))).options
		for _, o := range merges {
			if o.when != source.when {
				o.when = strings.TrimPrefix(source.when+"; "+o.when, "; ")
			}
			if o.value.merge == "" && !key.appends() && !strings.Contains(o.when, "OVERWRITES") {
				o.when += "; OVERWRITES the stored value"
			}
			options = append(options, o)
		}
	}
	return options
}
