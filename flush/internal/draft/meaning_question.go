package draft

import (
	"maps"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
)

// askForMeaning returns a refusal if --as is missing and the rows don't show what the numbers mean.
func askForMeaning(f facts, columns []column, s storedValues) *refusal {
	const question = "Use --as to say what the numbers mean. (Subtracting them or computing other columns requires custom SQL.)"
	if f.As != unspecified {
		return nil
	}
	hasOnlyNumbers := f.whole != nil && lists.Every(f.fields, func(p *piece) bool { return p.kind().IsNumber() })
	for _, c := range columns {
		if hasOnlyNumbers && c.from == f.whole && slices.ContainsFunc(s.rows[c.name], comparison.hasStored) {
			return refuse("the numbers in Redis would overwrite the JSON in column %s\n%s", quote(c.name), question).suggestMeanings(f.Options, Increments, Copy)
		}
	}
	looksLikeDelta := func(row comparison) bool { return row.ratio() < deltaRatio || row.stored == "0" }
	for _, name := range slices.Sorted(maps.Keys(s.numbers)) {
		lowering := s.numbers[name]
		mayBeFlag := lowering.HasCompared() && f.hasOneValue() && !isCountName(name) && lists.Every(s.rows[name], comparison.isBoolean)
		isFarBelowRows := len(s.rows[name]) > equalByChance && lowering.IsMost() && lists.Every(s.rows[name], looksLikeDelta)
		mayBeCounter := f.hasOneValue() || isCountName(name)
		// Each case suggests the likeliest meaning first. Printing lowering describes the rows that would decrease.
		switch {
		case mayBeFlag:
			return refuse("%s is always 0 or 1 in the sample, so it may be a flag or a count\n%s", quote(name), question).suggestMeanings(f.Options, Copy, Queue, Increments)
		case isFarBelowRows:
			return refuse("%s\n%s", lowering, question).suggestMeanings(f.Options, Increments, Totals, Copy)
		case lowering.IsAny():
			return refuse("%s\n%s", lowering, question).suggestMeanings(f.Options, Totals, Increments, Copy)
		case mayBeCounter && !lowering.AreMostEqual() && (lowering.HasCompared() || f.expires()):
			return refuse("does Redis hold running totals or deltas for column %s?\n%s", quote(name), question).suggestMeanings(f.Options, Totals, Increments, Copy)
		}
	}
	return nil
}
