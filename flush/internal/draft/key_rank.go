package draft

import (
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
)

// rankKey ranks a key by its names and matched rows. Small numbers match in many columns, so the number of matches is
// ignored. The table's name doesn't favor its own ID either: the 7 in cart:7 is often a user ID.
func rankKey(f facts, k rowKey, isTableEmpty bool) []int {
	var nameScore, conventional int
	for _, c := range k.columns {
		nameScore += scoreKeyName(f, k, c)
		// By convention the user comes first in a pair of IDs, except in a set, where users are the members.
		isFirst := slices.Index(f.parts, c.from) == 0
		if isTableEmpty && len(k.columns) > 1 && ownerOf(c.name) == "user" && isFirst != f.hasMembers() {
			conventional++
		}
	}
	return []int{
		oneIf(k.found > 0 && slices.ContainsFunc(k.columns, column.hasTextIDs)), // text IDs rarely match by chance
		oneIf(k.hasSimilarTotals),
		nameScore,
		oneIf(k.found > 0),
		-len(k.ignoredParts(f.parts)),
		oneIf(k.found == 0 && f.table.isUnique(k.columns)),
		conventional,
	}
}

// scoreKeyName rates how strongly the names in Redis point to one column of a key.
func scoreKeyName(f facts, k rowKey, c column) int {
	const none, weak, strong = 0, 1, 2
	if c.isFromClock() {
		return weak
	}
	if c.isConstant() {
		return strong * oneIf(hasAny(f.keyWords(), stems(c.constant)))
	}
	lastWord := lastOf(words(strings.Join(f.keys.Literals, " ")))
	if len(k.columns) > 1 && f.hasMembers() && ownerOf(c.name)+"s" == lastWord {
		return strong * oneIf(c.from.origin == partOfEntryName) // the members of followers:7 are the followers
	}
	named := isNamedInRedis(f, c)
	switch {
	case c.isNamedByUser(), c.isPeriod():
		return strong
	case named && (!f.table.isOwnID(c.name) || c.from.isField()):
		return strong
	case named && len(f.parts) > 1:
		return weak // the table's own ID, as with post:7:42 for posts.id
	case isReference(c.name) && slices.Contains(slices.Concat(f.table.words, f.keyWords()), stems(c.name)[0]):
		return weak // a foreign key whose first word is in the table's name or the pattern, as with post_id in post_stats
	}
	return none
}

// mayMissRow reports whether the names in Redis hold information that the key doesn't use: an ignored part, or a word
// that refers to another foreign key column.
func mayMissRow(f facts, k rowKey) bool {
	ignored := k.ignoredParts(f.parts)
	for _, c := range f.table.freeColumns(k.columns) {
		isPeriod := slices.Contains(periods, lastOf(stems(c.Name))) && !isRowTimestamp(c)
		if isPeriod && len(ignored) > 0 { // the ignored part may say which day or month the row is for
			return true
		}
		if k.hasOwnID(f.table) && isReference(c.Name) && slices.Contains(f.keyWords(), stems(c.Name)[0]) {
			return true
		}
	}
	if lists.Every(k.columns, func(c column) bool { return !c.isFromRedis() || f.isNamed(c) || c.from.isField() }) {
		return false
	}
	// The key relies on a part that no name supports, so an ignored part could be the real ID. Dates are exempt, and so is
	// a number in a field or member name if every entry finds its row without it.
	return slices.ContainsFunc(ignored, func(p *piece) bool {
		isOtherID := p.origin == partOfEntryName && p.allMatch(digitsOnly) && k.missing == 0
		return !p.isCalendar() && !isOtherID
	})
}
