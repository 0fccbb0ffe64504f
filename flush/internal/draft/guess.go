package draft

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// Guesses never enable a line. They order a question's options, and decide whether a clue favors the first one. Without
// a clue, the user has to type the answer.

// guessColumn returns at most one column to ask about for a piece without evidence. spare and open are the pieces and
// columns that are still unmatched. hasMatchByName says whether any other piece was matched by name.
func guessColumn(f facts, key rowKey, p *piece, spare []*piece, open []tableColumn, hasMatchByName bool) []tableColumn {
	amounts := lists.Filter(spare, func(p *piece) bool { return p.isField() && p.kind().IsNumber() && !p.areTimes() })
	times := lists.Filter(spare, (*piece).areTimes)
	isOnlyAmount := !hasMatchByName && !key.appends() && slices.Equal(amounts, []*piece{p})
	isOnlyTime := f.As == Queue && slices.Equal(times, []*piece{p})
	// A piece that carries the entry's main data is worth a question even if no column has a similar name.
	needsColumn := p.origin == partOfValue || isOnlyAmount || isOnlyTime
	open = lists.Filter(open, func(c tableColumn) bool { return mayFill(f, p, c) && (needsColumn || resemblance(f, p, c) > unlike) })
	return lists.Head(lists.Best(open, func(c tableColumn) []int { return rankPair(f, key, p, c) }), 1)
}

// guessPieces lists the unmapped pieces that may belong in a column. The first has a clue if piece and column are each
// other's best match, unless a merely similar name would put stored values at risk.
func guessPieces(ctx context.Context, f facts, key rowKey, c tableColumn, spare []*piece, open []tableColumn) []option[column] {
	rankPiece := func(p *piece) []int { return rankPair(f, key, p, c) }
	spare = lists.SortByRank(lists.Filter(spare, func(p *piece) bool { return mayFill(f, p, c) }), rankPiece)
	options := lists.Map(spare, func(p *piece) option[column] { return offerPiece(p, c, evidence{}) })
	if len(spare) == 0 {
		return nil
	}
	p := spare[0]
	open = lists.Filter(open, func(c tableColumn) bool { return mayFill(f, p, c) })
	rankColumn := func(c tableColumn) []int { return rankPair(f, key, p, c) }
	if !leads(p, spare, rankPiece) || !leads(c, open, rankColumn) {
		return options
	}
	likeness := resemblance(f, p, c)
	// Text fits too many columns for its type to be a clue.
	matchesByType := !p.isPartOfName() && key.found == 0 && p.kind() != value.Text
	switch {
	case likeness == sameWords, slices.Contains(f.namedColumns(), c), isOnlyValue(f, key, c):
		options[0].hasClue = true
	case likeness == alike, matchesByType, p.origin == partOfValue:
		options[0].hasClue = !hasStoredValues(ctx, f, key, p.into(c))
	}
	return options
}

// guessColumnsOfValue ranks the candidate columns for a value that has no name in Redis.
func guessColumnsOfValue(ctx context.Context, f facts, key rowKey, p *piece, candidates []tableColumn) (options []option[string]) {
	clues := make(map[tableColumn][]int)
	stored := make(map[tableColumn]string)
	for _, c := range candidates {
		compared := lists.Filter(f.table.compare(ctx, f.entries, key.columns, p.into(c)), comparison.hasStored)
		// The words in the list views are interchangeable, so hits:* suggests the column view_count.
		isSynonym := isMonotonicName(c.Name) && hasAny(views, stems(c.Name)) && hasAny(views, f.keyWords())
		isNearStored := !f.As.takes() && areMostNear(compared)
		clues[c] = []int{oneIf(isNearStored), resemblance(f, p, c), oneIf(isSynonym), oneIf(isOnlyValue(f, key, c))}
		if len(compared) > 0 {
			stored[c] = fmt.Sprintf(" (%s in the table, %s in Redis)", quote(compared[0].stored), quote(compared[0].sent))
		}
	}
	cluesOf := func(c tableColumn) []int { return clues[c] }
	for _, c := range lists.SortByRank(candidates, cluesOf) {
		mayOverwriteContent := !isPlainNumber(c) && !isTime(c) && hasStoredValues(ctx, f, key, p.into(c))
		hasClue := slices.Max(clues[c]) > 0 && leads(c, candidates, cluesOf) && !mayOverwriteContent
		options = append(options, option[string]{c.Name, evidence{hasClue: hasClue}, quote(c.Name) + " stores " + p.describe() + stored[c]})
	}
	return options
}

// mayFill reports whether a piece is a plausible source for a column.
func mayFill(f facts, p *piece, c tableColumn) bool {
	if foldName(p.plainName()) == foldName(c.Name) {
		return true
	}
	isMilestone := !c.IsRequired && hasAny(milestones, stems(c.Name)) // filling deleted_at would change the row's state
	if isMilestone || f.table.isOwnID(c.Name) || !canStore(p, c) {
		return false
	}
	if isReference(c.Name) && !p.areTimes() {
		return true
	}
	if c.Type.Kind == value.Bool && resemblance(f, p, c) > unlike {
		return true
	}
	isNumericID := isReference(p.name) && p.kind().IsNumber()
	return p.suits(c) && !isNumericID
}

// rankPair ranks how likely a piece is to belong in a column. In an existing row, updated_at is likelier than
// created_at.
func rankPair(f facts, key rowKey, p *piece, c tableColumn) []int {
	tracksUpdates := !key.appends() && isUpdateTime(c)
	endsInName := p.isField() && foldName(lastOf(strings.Split(p.name, "."))) == foldName(c.Name)
	return []int{
		resemblance(f, p, c),
		oneIf(endsInName),
		oneIf(slices.Contains(f.namedColumns(), c)),
		oneIf(!isRowTimestamp(c)),
		oneIf(tracksUpdates == isUpdateTime(c)), // updated_at ranks lower if every entry is a new row
		oneIf(tracksUpdates),                    // and higher otherwise
	}
}

// leads reports whether an item ranks higher than all others. A rank is a list of scores, in which each score only
// breaks ties among the earlier ones.
func leads[T comparable](item T, all []T, rankOf func(T) []int) bool {
	return slices.Equal(lists.Best(all, rankOf), []T{item})
}

// isOnlyValue reports whether this is the table's only column apart from IDs and times.
func isOnlyValue(f facts, key rowKey, c tableColumn) bool {
	values := lists.Filter(f.table.freeColumns(key.columns), func(c tableColumn) bool {
		return !isTime(c) && !isDay(c) && !isReference(c.Name) && !f.table.isOwnID(c.Name)
	})
	return len(values) == 1 && values[0] == c
}

// hasStoredValues reports whether a column may have values that the mapping would change.
func hasStoredValues(ctx context.Context, f facts, key rowKey, c column) bool {
	if key.appends() {
		return false
	}
	compared := f.table.compare(ctx, f.entries, key.columns, c)
	if len(compared) == 0 {
		return !f.table.isEmpty(ctx)
	}
	return slices.ContainsFunc(compared, comparison.hasStored)
}
