package draft

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// The guesses in this file make no line active. They put the options of a question in order, and say whether a clue sets
// the first one apart. Without a clue, the user has to name the answer.

// leads reports whether an item ranks higher than all others.
func leads[T comparable](item T, all []T, rankOf func(T) []int) bool {
	return slices.Equal(lists.Best(all, rankOf), []T{item})
}

// How much two names resemble each other.
const (
	unlike = iota
	alike  // one has all words of the other: ip and ip_address
	sameWords
)

func guessLikeness(a, b []string) int {
	a, b = without(a, fillers), without(b, fillers)
	if !hasAny(a, b) {
		return unlike
	}
	return oneIf(len(without(a, b)) == 0) + oneIf(len(without(b, a)) == 0)
}

// resemblance says how much the name of a piece resembles that of a column, with or without the words of the table.
func resemblance(f facts, p *piece, c tableColumn) int {
	name := stems(p.plainName())
	switch {
	case p.isPartOfName() && slices.Contains(stems(lastOf(p.values)), ownerOf(c.Name)): // device-01 for device_id
		return alike
	case p.isPartOfName():
		name = stems(p.wordBefore)
	case p.origin == wholeValue, p == f.whole:
		name = f.keyWords()
	}
	return max(min(alike, guessLikeness(name, stems(c.Name))), guessLikeness(without(name, f.table.words), without(stems(c.Name), f.table.words)))
}

// mayFill reports whether a piece has the kind of values that a column is for.
func mayFill(f facts, p *piece, c tableColumn) bool {
	isID := ownerOf(c.Name) != "" && !p.areTimes()
	isAlike := p.suits(c) && (ownerOf(p.name) == "" || !p.kind().IsNumber()) || isID || c.Type.Kind == value.Bool && resemblance(f, p, c) > unlike
	isReserved := f.table.isOwnID(c.Name) || !c.IsRequired && hasAny(milestones, stems(c.Name)) // such as deleted_at
	return foldName(p.plainName()) == foldName(c.Name) || fitsColumn(p, c) && isAlike && !isReserved
}

// rankPair says how likely a column gets a piece. Of the clocks of a stored row, only that of its changes can move.
func rankPair(f facts, key rowKey, p *piece, c tableColumn) []int {
	isMoving := !key.appends() && isUpdateTime(c)
	endsInName := p.isField() && foldName(lastOf(strings.Split(p.name, "."))) == foldName(c.Name)
	return append([]int{resemblance(f, p, c)}, rank(endsInName, slices.Contains(f.namedColumns(), c), !isRowTimestamp(c), isMoving == isUpdateTime(c), isMoving)...)
}

// guessColumn returns the column that is worth a question for a piece without evidence, or none.
func guessColumn(f facts, key rowKey, p *piece, spare []*piece, open []tableColumn, hasNamed bool) []tableColumn {
	isOnly := func(is func(*piece) bool) bool { return is(p) && len(lists.Filter(spare, is)) == 1 }
	isOnlyAmount := !hasNamed && !key.appends() && isOnly(func(p *piece) bool { return p.isField() && p.kind().IsNumber() && !p.areTimes() })
	needsColumn := p.origin == partOfValue || isOnlyAmount || f.As == Queue && isOnly((*piece).areTimes)
	open = lists.Filter(open, func(c tableColumn) bool { return mayFill(f, p, c) && (needsColumn || resemblance(f, p, c) > unlike) })
	return lists.Head(lists.Best(open, func(c tableColumn) []int { return rankPair(f, key, p, c) }), 1)
}

// guessPieces lists the spare pieces that a column may get. The first has a clue if the two are each other's best match,
// and no stored value is at stake for a name that is only alike.
func guessPieces(ctx context.Context, f facts, key rowKey, c tableColumn, spare []*piece, open []tableColumn) []option[column] {
	rankPiece := func(p *piece) []int { return rankPair(f, key, p, c) }
	spare = lists.SortByRank(lists.Filter(spare, func(p *piece) bool { return mayFill(f, p, c) }), rankPiece)
	options := lists.Map(spare, func(p *piece) option[column] { return offerPiece(p, c, evidence{}) })
	if len(spare) == 0 {
		return nil
	}
	p := spare[0]
	open = lists.Filter(open, func(c tableColumn) bool { return mayFill(f, p, c) })
	isMatch := leads(p, spare, rankPiece) && leads(c, open, func(c tableColumn) []int { return rankPair(f, key, p, c) })
	isMeant := resemblance(f, p, c) == sameWords || slices.Contains(f.namedColumns(), c) || isOnlyValue(f, key, c)
	isPlausible := resemblance(f, p, c) > unlike || !p.isPartOfName() && (key.found == 0 && p.kind() != value.Text || p.origin == partOfValue)
	options[0].hasClue = isMatch && (isMeant || isPlausible && !hasStoredValues(ctx, f, key, p.into(c, false)))
	return options
}

// isOnlyValue reports whether the table has nothing but this column beside its ids and times.
func isOnlyValue(f facts, key rowKey, c tableColumn) bool {
	return slices.Equal([]tableColumn{c}, lists.Filter(f.table.freeColumns(key.columns), func(c tableColumn) bool {
		return !isTime(c) && !isDay(c) && ownerOf(c.Name) == "" && !f.table.isOwnID(c.Name)
	}))
}

// hasStoredValues reports whether a column may have values that the mapping would change.
func hasStoredValues(ctx context.Context, f facts, key rowKey, c column) bool {
	compared := f.table.compare(ctx, f.entries, key.columns, c)
	return !key.appends() && (slices.ContainsFunc(compared, comparison.hasStored) || len(compared) == 0 && !f.table.isEmpty(ctx))
}

// guessColumnsOfValue lists the columns that may get a value that has no name in Redis.
func guessColumnsOfValue(ctx context.Context, f facts, key rowKey, p *piece, fitting []tableColumn) (options []option[string]) {
	clues, stored := make(map[tableColumn][]int), make(map[tableColumn]string)
	for _, c := range fitting {
		compared := lists.Filter(f.table.compare(ctx, f.entries, key.columns, p.into(c, false)), comparison.hasStored)
		isSynonym := isNamedAsGrowing(c.Name) && hasAny(views, stems(c.Name)) && hasAny(views, f.keyWords())
		clues[c] = []int{oneIf(!f.As.takes() && areMostNear(compared)), resemblance(f, p, c), oneIf(isSynonym), oneIf(isOnlyValue(f, key, c))}
		if len(compared) > 0 {
			stored[c] = fmt.Sprintf(" (%s in the table, %s in Redis)", quote(compared[0].stored), quote(compared[0].sent))
		}
	}
	cluesOf := func(c tableColumn) []int { return clues[c] }
	for _, c := range lists.SortByRank(fitting, cluesOf) {
		isAtStake := !isPlainNumber(c) && !isTime(c) && hasStoredValues(ctx, f, key, p.into(c, false))
		hasClue := slices.Max(clues[c]) > 0 && leads(c, fitting, cluesOf) && !isAtStake
		options = append(options, option[string]{c.Name, evidence{hasClue: hasClue}, quote(c.Name) + " stores " + p.describe() + stored[c]})
	}
	return options
}

// rankKey ranks a key by its names and its rows. Small numbers find rows in many columns, so it does not matter how
// many they find. Nor does the name of the table speak for its own id: the 7 of cart:7 is that of a user.
func rankKey(f facts, k rowKey, isEmpty bool) []int {
	var named, usual int
	for _, c := range k.columns {
		switch owner := ownerOf(c.name); {
		case c.from == nil:
			named += 2*oneIf(hasAny(f.keyWords(), stems(c.constant))) + oneIf(c.constant == "")
		case len(k.columns) > 1 && f.hasMembers() && owner+"s" == lastOf(words(strings.Join(f.keys.Literals, " "))):
			named += 2 * oneIf(c.from.origin == partOfEntryName) // the members of followers:7 are the followers
		case c.isNamedByUser(), isNamedInRedis(f, c) && (!f.table.isOwnID(c.name) || c.from.isField()), c.from.isCalendar() && hasAny(periods, stems(c.name)):
			named += 2
		case owner != "" && slices.Contains(slices.Concat(f.table.words, f.keyWords()), stems(c.name)[0]), isNamedInRedis(f, c) && len(f.parts) > 1:
			named++
		}
		usual += oneIf(isEmpty && len(k.columns) > 1 && ownerOf(c.name) == "user" && (slices.Index(f.parts, c.from) == 0) != f.hasMembers())
	}
	findsWords := k.found > 0 && slices.ContainsFunc(k.columns, column.hasWords)
	return []int{oneIf(findsWords), oneIf(k.isNear), named, oneIf(k.found > 0), -len(k.ignoredParts(f.parts)), oneIf(k.found == 0 && f.table.isUnique(k.columns)), usual}
}

// mayMissRow reports whether the names in Redis say more about the row than a key uses: they have a part that it
// ignores, or they name the owner in another column.
func mayMissRow(f facts, k rowKey) bool {
	others := f.table.freeColumns(k.columns)
	hasPeriods := slices.ContainsFunc(others, func(c tableColumn) bool { return slices.Contains(periods, lastOf(stems(c.Name))) && !isRowTimestamp(c) })
	isKnown := lists.Every(k.columns, func(c column) bool {
		return c.from == nil || c.isNamedByUser() || isNamedInRedis(f, c) || c.from.isField()
	})
	ignoresPart := slices.ContainsFunc(k.ignoredParts(f.parts), func(p *piece) bool {
		isOtherID := p.origin == partOfEntryName && p.allMatch(digitsOnly) && k.missing == 0
		return hasPeriods || !isKnown && !p.isCalendar() && !isOtherID
	})
	return ignoresPart || k.isOwnID(f.table) && slices.ContainsFunc(others, func(c tableColumn) bool {
		return ownerOf(c.Name) != "" && slices.Contains(f.keyWords(), stems(c.Name)[0])
	})
}
