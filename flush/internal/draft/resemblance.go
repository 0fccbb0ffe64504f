package draft

import (
	"slices"
)

// How much two names resemble each other, from least to most.
const (
	unlike = iota
	alike  // one has all words of the other: ip and ip_address
	sameWords
)

// resemblance rates the names of a piece and a column as unlike, alike or sameWords.
func resemblance(f facts, p *piece, c tableColumn) int {
	// An ID may name its own entity, as device-01 does for the column device_id.
	if p.isPartOfName() {
		example := lastOf(p.values)
		if slices.Contains(stems(example), ownerOf(c.Name)) {
			return alike
		}
	}

	pieceWords := wordsForPiece(f, p)
	columnWords := stems(c.Name)

	// First ignore the table's name. In the table posts, title and post_title then have the same words.
	likeness := guessLikeness(without(pieceWords, f.table.words), without(columnWords, f.table.words))
	if likeness != unlike {
		return likeness
	}
	// Names that only share words of the table's name are at most alike.
	return min(alike, guessLikeness(pieceWords, columnWords))
}

// wordsForPiece returns the words in Redis that describe a piece.
func wordsForPiece(f facts, p *piece) []string {
	switch {
	case p.isPartOfName():
		return stems(p.wordBefore)
	case f.isWholeValue(p):
		// The value has no name of its own, so the pattern's words stand in.
		return f.keyWords()
	}
	return stems(p.plainName())
}

// guessLikeness compares the words of two names, ignoring filler words such as "id" and "count".
func guessLikeness(a, b []string) int {
	a = without(a, fillers)
	b = without(b, fillers)
	if !hasAny(a, b) {
		return unlike
	}
	aHasMore := len(without(a, b)) > 0
	bHasMore := len(without(b, a)) > 0
	switch {
	case aHasMore && bHasMore:
		return unlike
	case aHasMore || bHasMore:
		return alike
	}
	return sameWords
}
