package draft

import (
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/sample"
)

// This file handles what remains after matching by evidence: unmapped data in Redis, and unmapped columns.

// listUnusedPieces returns the pieces that aren't mapped, even in part. It omits those that only identify an element,
// such as a list position, and those that only contain other pieces: the whole entry, and the JSON array that it is in.
func listUnusedPieces(f facts, key rowKey, columns []column) []*piece {
	return lists.Filter(listValues(f, key), func(p *piece) bool {
		isMapped := slices.ContainsFunc(slices.Concat(key.columns, columns), func(c column) bool { return c.isFromRedis() && c.from.overlaps(p) })
		return !isMapped && p != f.whole && p.origin != elementID && p.name != rows.OuterPrefix+f.path
	})
}

// askAboutIgnored asks about unmapped data that may change an entry's meaning, such as an unlike among likes. It skips
// fields that stay in Redis if the mapping only updates rows.
func askAboutIgnored(f facts, key rowKey, columns []column, write string) (c choice[string]) {
	var ignored []*piece
	if write != update || f.losesFields() {
		ignored = slices.DeleteFunc(listUnusedPieces(f, key, columns), (*piece).isPartOfName)
	}
	for _, p := range key.ignoredParts(f.parts) {
		if !usesPiece(columns, p) && !p.allMatch(sample.Digits) {
			ignored = append(ignored, p)
		}
	}
	hasOnlyIDs := lists.Every(columns, func(c column) bool { return !c.isFromRedis() || c.holdsTimes() || isReference(c.name) })
	ignored = lists.Filter(ignored, func(p *piece) bool { return f.mayBeAction(p, hasOnlyIDs) })
	texts := lists.Map(ignored, func(p *piece) string {
		return quote(p.name) + " with " + quoteAll(lists.Head(lists.Distinct(p.values), maxOffers))
	})
	if len(texts) > 0 {
		c.question = "is it safe to ignore " + strings.Join(texts, " and ") + "? Every entry would be written the same way. " +
			"If a value means that the row should be deleted or the entry skipped, as with an unlike, use custom SQL: see " + sqlGuide
	}
	return c
}

// mayBeAction reports whether a piece divides the entries into a few kinds, is named like an action, or is their only
// value. For rows of only IDs and times, one kind is enough, since the old job may have just consumed the others.
func (d *reading) mayBeAction(p *piece, hasOnlyIDs bool) bool {
	// Entries that lack the piece count as one more kind.
	kinds := len(lists.Distinct(p.values)) + oneIf(len(p.values) < len(d.entries))
	switch {
	case hasAny(actions, stems(p.name)):
		return len(p.values) > 0
	case p.areTimes(), lastOf(words(p.name)) == "id":
		return false
	case p.origin == wholeValue && d.hasOneValue():
		return true
	case hasOnlyIDs && p.isField() && len(lists.Distinct(p.values)) == 1:
		return true
	}
	// Up to equalByChance kinds always count as few. Up to sample.FewWords do if they average at least two entries each.
	maxKinds := max(equalByChance, min(sample.FewWords, len(d.entries)/2))
	return kinds > 1 && kinds <= maxKinds
}

// discards reports whether a take mapping removes the piece from Redis even if it is unmapped.
func (f facts) discards(p *piece) bool { return !p.isField() || f.losesFields() }
