package draft

import (
	"maps"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
)

// askForMeaning returns a refusal if --as is missing and the rows don't show what the numbers mean. Without
// --as, a mapping copies its values, so a delta of 3 would replace a stored total of 1000.
func askForMeaning(f facts, columns []column, stored storedValues) *refusal {
	if f.As != unspecified {
		return nil
	}

	for _, c := range columns {
		if overwritesJSONWithNumbers(f, c, stored) {
			reason := "the numbers in Redis would overwrite the JSON in column " + quote(c.name)
			return refuseWithoutMeaning(f, reason, Increments, Copy)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(stored.amounts)) {
		if question := askAboutAmounts(f, name, stored); question != nil {
			return question
		}
	}
	return nil
}

// overwritesJSONWithNumbers reports whether a column that already has values would receive whole entries as
// JSON, although all of their fields are numbers.
func overwritesJSONWithNumbers(f facts, c column, stored storedValues) bool {
	if f.whole == nil || c.from != f.whole {
		return false
	}
	hasOnlyNumbers := lists.Every(f.fields, func(p *piece) bool { return p.kind().IsNumber() })
	return hasOnlyNumbers && slices.ContainsFunc(stored.byColumn[c.name], comparison.hasStored)
}

// askAboutAmounts returns a refusal if the meaning of the numbers for the named column is unclear.
func askAboutAmounts(f facts, name string, stored storedValues) *refusal {
	compared := stored.byColumn[name]
	lowering := stored.amounts[name]

	isAlwaysZeroOrOne := lowering.HasCompared() && lists.Every(compared, comparison.isBoolean)
	if isAlwaysZeroOrOne && f.hasOneValue() && !isCountName(name) {
		reason := quote(name) + " is always 0 or 1 in the sample, so it may be a flag or a count"
		return refuseWithoutMeaning(f, reason, Copy, Queue, Increments)
	}

	// If copying would lower stored numbers, show those rows. Numbers far below them are most likely deltas.
	allLookLikeDeltas := len(compared) > equalByChance && lists.Every(compared, looksLikeDelta)
	if lowering.IsMost() && allLookLikeDeltas {
		return refuseWithoutMeaning(f, lowering.String(), Increments, Totals, Copy)
	}
	if lowering.IsAny() {
		return refuseWithoutMeaning(f, lowering.String(), Totals, Increments, Copy)
	}

	// Numbers that equal most of their rows aren't deltas. Any other counter may still hold deltas.
	if lowering.AreMostEqual() {
		return nil
	}
	mayBeCounter := f.hasOneValue() || isCountName(name)
	if mayBeCounter && (lowering.HasCompared() || f.expires()) {
		reason := "does Redis hold running totals or deltas for column " + quote(name) + "?"
		return refuseWithoutMeaning(f, reason, Totals, Increments, Copy)
	}
	return nil
}

// A number that is below this fraction of the stored one looks like a delta.
const deltaRatio = 0.5

func looksLikeDelta(row comparison) bool { return row.ratio() < deltaRatio || row.stored == "0" }

// refuseWithoutMeaning asks for --as, and suggests a command for each of the meanings.
func refuseWithoutMeaning(f facts, reason string, likeliestFirst ...Meaning) *refusal {
	const advice = "Use --as to say what the numbers mean. " +
		"(Subtracting them or computing other columns requires custom SQL.)"
	return refuse("%s\n%s", reason, advice).suggestMeanings(f.Options, likeliestFirst...)
}
