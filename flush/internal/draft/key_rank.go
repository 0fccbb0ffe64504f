package draft

import (
	"slices"
	"strings"
)

// A keyRanker orders the candidate row keys by likelihood. Like any guess, a rank never enables a line.
type keyRanker struct {
	facts        facts
	isTableEmpty bool
}

// rank scores a key by its names and by whether the sampled entries find rows with it. Higher is better, and each
// score only breaks ties among the earlier ones.
//
// Small numbers match in many columns, so the number of matches is ignored. Text IDs rarely match by chance,
// so a match on those counts most.
func (r keyRanker) rank(key rowKey) []int {
	f := r.facts
	nameScore := 0
	for _, c := range key.columns {
		nameScore += scoreKeyName(f, key, c)
	}

	matchesRows := key.found > 0
	hasTextIDs := slices.ContainsFunc(key.columns, column.hasTextIDs)
	return []int{
		oneIf(matchesRows && hasTextIDs),
		oneIf(key.hasSimilarTotals), // the rows hold about the same totals as Redis
		nameScore,
		oneIf(matchesRows),
		-len(key.ignoredParts(f.parts)),                      // fewer is better
		oneIf(!matchesRows && f.table.isUnique(key.columns)), // without matches to go by, prefer a unique index
		r.scoreIDOrder(key),
	}
}

// scoreIDOrder rates a composite key of an empty table by convention: the user comes first in a pair of IDs,
// as in likes:{user_id}:{post_id}. Sets are the exception, because there the users are the members.
func (r keyRanker) scoreIDOrder(key rowKey) int {
	if !r.isTableEmpty || len(key.columns) < 2 {
		return 0
	}

	expectsUserFirst := !r.facts.hasMembers()
	score := 0
	for _, c := range key.columns {
		isFirst := slices.Index(r.facts.parts, c.from) == 0
		if ownerOf(c.name) == "user" && isFirst == expectsUserFirst {
			score++
		}
	}
	return score
}

// scoreKeyName rates how strongly the names in Redis point to one column of a key. The column is filled from the
// clock, a constant, or the piece c.from.
func scoreKeyName(f facts, key rowKey, c column) int {
	const none, weak, strong = 0, 1, 2
	switch {
	case c.isFromClock():
		return weak
	case c.isConstant():
		// The Redis key pattern may mention the constant, as post:{id}:likes does for "Post".
		if hasAny(f.keyWords(), stems(c.constant)) {
			return strong
		}
		return none
	case len(key.columns) > 1 && isColumnOfMembers(f, c):
		if getsMembers := c.from.origin == partOfEntryName; getsMembers {
			return strong
		}
		return none
	case c.isNamedByUser(), c.isPeriod():
		return strong
	}

	if isNamedInRedis(f, c) {
		if c.from.isField() || !f.table.isOwnID(c.name) {
			return strong
		}
		// The table's name says little about its own ID, since the 7 in cart:7 is often a user ID. It only
		// counts if there are several parts, as with post:7:42 for posts.id.
		if len(f.parts) > 1 {
			return weak
		}
	}

	// The table's name or the pattern may mention a foreign key's entity, as post_stats does for post_id.
	if refersToAny(c.name, f.table.words) || refersToAny(c.name, f.keyWords()) {
		return weak
	}
	return none
}

// isColumnOfMembers reports whether a set's name says that its members belong in the column. For example,
// follower_id should get the members of followers:7, and not the 7.
func isColumnOfMembers(f facts, c column) bool {
	patternWords := words(strings.Join(f.keys.Literals, " "))
	return f.hasMembers() && ownerOf(c.name)+"s" == lastOf(patternWords)
}

// refersToAny reports whether a column is named like a foreign key, and starts with one of the entities.
func refersToAny(columnName string, entities []string) bool {
	return isReference(columnName) && slices.Contains(entities, stems(columnName)[0])
}

// mayMissRow reports whether the key may select the wrong row, because the names in Redis hold information that it
// doesn't use: an ignored part, or a word that refers to a foreign key column outside the key.
func mayMissRow(f facts, key rowKey) bool {
	ignored := key.ignoredParts(f.parts)
	for _, c := range f.table.freeColumns(key.columns) {
		// If the table has a column such as "day", an ignored part may say which day the row is for.
		isPeriod := slices.Contains(periods, lastOf(stems(c.Name))) && !isRowTimestamp(c)
		if isPeriod && len(ignored) > 0 {
			return true
		}
		// The 7 in user:7 may belong in user_id instead of the table's own ID.
		if key.hasOwnID(f.table) && refersToAny(c.Name, f.keyWords()) {
			return true
		}
	}
	// If the key uses the 7 in stats:7:42 and no name supports that, the ID could just as well be the 42.
	return reliesOnUnnamedPart(f, key) && ignoresPossibleID(f, key)
}

// reliesOnUnnamedPart reports whether the key uses a piece, other than a field, that no name ties to its column.
func reliesOnUnnamedPart(f facts, key rowKey) bool {
	for _, c := range key.columns {
		if c.isFromRedis() && !c.from.isField() && !f.isNamed(c) {
			return true
		}
	}
	return false
}

// ignoresPossibleID reports whether a part that the key ignores could be the row's real ID. Dates are exempt,
// and so is a number in a field or member name if every entry finds its row without it.
func ignoresPossibleID(f facts, key rowKey) bool {
	for _, p := range key.ignoredParts(f.parts) {
		isUnneededNumber := p.origin == partOfEntryName && p.allMatch(digitsOnly) && key.missing == 0
		if !p.isCalendar() && !isUnneededNumber {
			return true
		}
	}
	return false
}
