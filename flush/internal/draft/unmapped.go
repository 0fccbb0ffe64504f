package draft

import (
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/sample"
)

// This file finds the data in Redis that no column receives, and asks whether it is safe to ignore.

// askAboutIgnored asks about unmapped data that may change an entry's meaning. For example, a queue of likes may
// have a field that says "like" or "unlike". Ignoring it would insert a row for every unlike.
func askAboutIgnored(f facts, key rowKey, columns []column, write string) choice[string] {
	var descriptions []string
	for _, p := range listIgnoredPieces(f, key, columns, write) {
		if f.mayBeAction(p, columns) {
			examples := lists.Head(lists.Distinct(p.values), maxOffers)
			descriptions = append(descriptions, quote(p.name)+" with "+quoteAll(examples))
		}
	}
	if len(descriptions) == 0 {
		return choice[string]{}
	}

	question := "is it safe to ignore " + strings.Join(descriptions, " and ") + "? " +
		"Every entry would be written the same way. " +
		"If a value means that the row should be deleted or the entry skipped, as with an unlike, " +
		"use custom SQL: see " + sqlGuide
	return choice[string]{question: question}
}

// listIgnoredPieces returns the unmapped pieces that askAboutIgnored considers.
func listIgnoredPieces(f facts, key rowKey, columns []column, write string) []*piece {
	var ignored []*piece

	// Include fields and values if the mapping can insert rows, or if take would remove unmapped fields from Redis.
	insertsRows := write != update
	if insertsRows || f.losesFields() {
		for _, p := range listUnusedPieces(f, key, columns) {
			if !p.isPartOfName() {
				ignored = append(ignored, p)
			}
		}
	}

	// Include the parts of names that are not numbers, such as "like" in post:7:like.
	for _, p := range key.ignoredParts(f.parts) {
		if !usesPiece(columns, p) && !p.allMatch(sample.Digits) {
			ignored = append(ignored, p)
		}
	}
	return ignored
}

// listUnusedPieces returns the pieces that aren't mapped, even in part. It omits those without data of their own:
// the whole entry, the JSON array that it is in, and an element's ID, such as a list position.
func listUnusedPieces(f facts, key rowKey, columns []column) []*piece {
	mapped := slices.Concat(key.columns, columns)
	enclosingArray := rows.OuterPrefix + f.path // such as "$.items"
	return lists.Filter(listValues(f, key), func(p *piece) bool {
		if p == f.whole || p.name == enclosingArray || p.origin == elementID {
			return false
		}
		return !overlapsAnySource(mapped, p)
	})
}

// overlapsAnySource reports whether one of the columns receives all or some of a piece.
func overlapsAnySource(columns []column, p *piece) bool {
	for _, c := range columns {
		if c.isFromRedis() && c.from.overlaps(p) {
			return true
		}
	}
	return false
}

// mayBeAction reports whether an unmapped piece may say what to do with its entry, as "like" and "unlike" do.
func (d *reading) mayBeAction(p *piece, mapped []column) bool {
	isNamedLikeAction := hasAny(actions, stems(p.name))
	if isNamedLikeAction {
		return len(p.values) > 0
	}
	if p.areTimes() || lastOf(words(p.name)) == "id" {
		return false
	}
	isSoleValue := p.origin == wholeValue && d.hasOneValue()
	if isSoleValue {
		return true
	}

	// If the rows hold only IDs and times, as likes do, even a field with one value may be an action. The sample may
	// lack "unlike" only because the application's existing flush code has just consumed those entries.
	isConstantField := p.isField() && len(lists.Distinct(p.values)) == 1
	if isConstantField && receiveOnlyIDsAndTimes(mapped) {
		return true
	}
	return d.dividesIntoFewKinds(p)
}

func receiveOnlyIDsAndTimes(columns []column) bool {
	fromRedis := lists.Filter(columns, column.isFromRedis)
	return lists.Every(fromRedis, func(c column) bool { return c.holdsTimes() || isReference(c.name) })
}

// dividesIntoFewKinds reports whether a piece has a few distinct values, like an enum.
func (d *reading) dividesIntoFewKinds(p *piece) bool {
	kinds := len(lists.Distinct(p.values))
	// Entries that lack the piece count as one more kind.
	if len(p.values) < len(d.entries) {
		kinds++
	}
	if kinds <= 1 {
		return false
	}

	const (
		alwaysFew     = equalByChance
		fewIfRepeated = sample.FewWords
	)
	areRepeated := len(d.entries) >= 2*kinds
	return kinds <= alwaysFew || (kinds <= fewIfRepeated && areRepeated)
}

// discards reports whether a take mapping removes the piece from Redis even if it is unmapped.
func (f facts) discards(p *piece) bool { return !p.isField() || f.losesFields() }
