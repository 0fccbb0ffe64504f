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

// resemblance says how much the name of a piece resembles that of a column, with or without the words of the table.
func resemblance(f facts, p *piece, c tableColumn) int {
	name := stems(p.plainName())
	switch {
	case p.isPartOfName() && slices.Contains(stems(lastOf(p.values)), ownerOf(c.Name)): // device-01 for device_id
		return alike
	case p.isPartOfName():
		name = stems(p.wordBefore)
	case p.origin == wholeValue, p == f.whole: // the value has no name of its own, so the pattern's words stand in
		name = f.keyWords()
	}
	// Only the comparison without the table's words can give sameWords. In the table posts, it does for title and
	// post_title.
	withTable := min(alike, guessLikeness(name, stems(c.Name)))
	withoutTable := guessLikeness(without(name, f.table.words), without(stems(c.Name), f.table.words))
	return max(withTable, withoutTable)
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
