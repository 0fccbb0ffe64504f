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

// scoreIDOrder rates a composite key of an empty table by where the user's ID conventionally goes:
//
//	SET likes:{user_id}:{post_id} 1   first
//	SADD likes:{post_id} {user_id}    not first, because users are the members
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

// scoreKeyName rates how strongly the names in Redis point to one column of a key.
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

	namesMatch := isNamedInRedis(f, c)
	switch {
	case namesMatch && c.from.isField(): // the field postId for post_id
		return strong
	case namesMatch && !f.table.isOwnID(c.name): // user:7 for user_id
		return strong
	case namesMatch && len(f.parts) > 1: // post:7:42 for posts.id
		// A single part doesn't count for the table's own ID, because the 7 in cart:7 is often a user ID.
		return weak
	case refersToAny(c.name, f.table.words): // the table post_stats for post_id
		return weak
	case refersToAny(c.name, f.keyWords()): // post:views:7 for post_id
		return weak
	default:
		return none
	}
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

// mayPickWrongRow reports whether the names in Redis say something about the row that the key doesn't use.
func mayPickWrongRow(f facts, key rowKey) bool {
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
