package draft

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// When no evidence says where a piece belongs, init asks the user. This file guesses which answer to list first. Users
// tend to copy that one, so it is printed ready to copy only if a clue favors it. A guess never enables a line.
//
// Most guesses use resemblance, which rates two names: unlike < alike (ip and ip_address) < sameWords.

// guessColumn returns the unmatched column to ask about for p, which is one of the unmatched pieces.
func (m *columnMatcher) guessColumn(p *piece, unmatched []*piece) (tableColumn, bool) {
	// An entry's main data is worth a question even if no column has a similar name.
	isMainData := m.isMainData(p, unmatched)
	var candidates []tableColumn
	for _, c := range m.openColumns() {
		if mayFill(m.facts, p, c) && (isMainData || resemblance(m.facts, p, c) > unlike) {
			candidates = append(candidates, c)
		}
	}
	if len(candidates) == 0 {
		return tableColumn{}, false
	}

	rankColumn := func(c tableColumn) []int { return rankPair(m.facts, m.key, p, c) }
	return lists.Best(candidates, rankColumn)[0], true
}

// isMainData reports whether an unmatched piece seems to carry the entry's main data. That is one of:
//
//   - a part of the entry's value, such as the 42 in 7|42
//   - a queue's only unmatched time
//   - the only unmatched amount, if entries update rows and no piece has matched a column by name
func (m *columnMatcher) isMainData(p *piece, unmatched []*piece) bool {
	switch {
	case p.origin == partOfValue:
		return true
	case p.areTimes():
		times := lists.Filter(unmatched, (*piece).areTimes)
		return len(times) == 1 && m.facts.As == Queue
	case isAmountField(p):
		amounts := lists.Filter(unmatched, isAmountField)
		return len(amounts) == 1 && !m.key.appends() && !m.hasMatchByName
	}
	return false
}

func isAmountField(p *piece) bool { return p.isField() && p.kind().IsNumber() && !p.areTimes() }

// guessPieces offers the pieces that may belong in the target column, the likeliest first. spare and open
// are the pieces and columns that are still unmatched.
func guessPieces(
	ctx context.Context, f facts, key rowKey, target tableColumn, spare []*piece, open []tableColumn,
) []option[column] {
	pieces := lists.Filter(spare, func(p *piece) bool { return mayFill(f, p, target) })
	if len(pieces) == 0 {
		return nil
	}
	rankPiece := func(p *piece) []int { return rankPair(f, key, p, target) }
	pieces = lists.SortByRank(pieces, rankPiece)

	var options []option[column]
	for _, p := range pieces {
		options = append(options, offerPiece(p, target, evidence{}))
	}

	// The first option can only have a clue if piece and column are each other's best match.
	best := pieces[0]
	if outranksOthers(best, pieces, rankPiece) && isLikeliestColumn(f, key, best, target, open) {
		options[0].hasClue = hasClueForPair(ctx, f, key, best, target)
	}
	return options
}

// isLikeliestColumn reports whether a piece fits the target better than any other open column.
func isLikeliestColumn(f facts, key rowKey, p *piece, target tableColumn, open []tableColumn) bool {
	candidates := lists.Filter(open, func(c tableColumn) bool { return mayFill(f, p, c) })
	rankColumn := func(c tableColumn) []int { return rankPair(f, key, p, c) }
	return outranksOthers(target, candidates, rankColumn)
}

// hasClueForPair reports whether a clue says that the piece belongs in the column. A strong clue always counts, and a
// weak one only if a wrong guess would overwrite nothing.
func hasClueForPair(ctx context.Context, f facts, key rowKey, p *piece, c tableColumn) bool {
	likeness := resemblance(f, p, c)
	hasStrongClue := likeness == sameWords || slices.Contains(f.namedColumns(), c) || isOnlyValue(f, key, c)
	if hasStrongClue {
		return true
	}

	// The caller has checked that the types fit. That is no clue for text, which fits too many columns.
	hasTellingType := !p.isPartOfName() && p.kind() != value.Text
	allRowsAreNew := key.found == 0
	hasWeakClue := likeness == alike || (hasTellingType && allRowsAreNew) || p.origin == partOfValue
	return hasWeakClue && !hasStoredValues(ctx, f, key, p.into(c))
}

// guessColumnsOfValue offers the candidate columns for a value that has no name in Redis, the likeliest first.
func guessColumnsOfValue(
	ctx context.Context, f facts, key rowKey, p *piece, candidates []tableColumn,
) []option[string] {
	guesses := make(map[tableColumn]columnGuess)
	for _, c := range candidates {
		guesses[c] = collectClues(ctx, f, key, p, c)
	}
	cluesOf := func(c tableColumn) []int { return guesses[c].clues }

	var options []option[string]
	for _, c := range lists.SortByRank(candidates, cluesOf) {
		hasBestClues := slices.Max(cluesOf(c)) > 0 && outranksOthers(c, candidates, cluesOf)
		mayOverwriteContent := !isPlainNumber(c) && !isTime(c) && hasStoredValues(ctx, f, key, p.into(c))
		options = append(options, option[string]{
			value:    c.Name,
			evidence: evidence{hasClue: hasBestClues && !mayOverwriteContent},
			when:     guesses[c].description,
		})
	}
	return options
}

// A columnGuess says how well one column suits an unnamed value.
type columnGuess struct {
	clues       []int  // a score for each kind of clue, strongest first; 0 if the clue is absent
	description string // shown to the user, with sample values
}

// collectClues compares an unnamed value with a column's name and stored values.
func collectClues(ctx context.Context, f facts, key rowKey, p *piece, c tableColumn) columnGuess {
	compared := f.table.compare(ctx, f.entries, key.columns, p.into(c))
	compared = lists.Filter(compared, comparison.hasStored)

	description := quote(c.Name) + " stores " + p.describe()
	if len(compared) > 0 {
		example := compared[0]
		description += fmt.Sprintf(" (%s in the table, %s in Redis)", quote(example.stored), quote(example.fromRedis))
	}

	// Only copied values are expected to be close to the stored ones. Consumed values, such as deltas, are not.
	isNearStored := !f.As.takes() && areMostNear(compared)

	// The words for page views are interchangeable, so hits:* suggests the column view_count.
	// isMonotonicName rules out names that mean more than the plain counter, such as daily_views.
	isViewCounter := isMonotonicName(c.Name) && hasAny(views, stems(c.Name))
	isSynonym := isViewCounter && hasAny(views, f.keyWords())
	clues := []int{
		oneIf(isNearStored),
		resemblance(f, p, c),
		oneIf(isSynonym),
		oneIf(isOnlyValue(f, key, c)),
	}
	return columnGuess{clues: clues, description: description}
}

// mayFill reports whether a piece is a plausible source for a column.
func mayFill(f facts, p *piece, c tableColumn) bool {
	if foldName(p.plainName()) == foldName(c.Name) {
		return true
	}
	// Filling an optional column such as deleted_at would change the row's state.
	isMilestone := !c.IsRequired && hasAny(milestones, stems(c.Name))
	if isMilestone || f.table.isOwnID(c.Name) || !canStore(p, c) {
		return false
	}

	switch {
	case isReference(c.Name) && !p.areTimes(): // a column such as user_id takes an ID of any type
		return true
	case c.Type.Kind == value.Bool && resemblance(f, p, c) > unlike:
		return true
	case isReference(p.name) && p.kind().IsNumber(): // a field such as user_id is a number, but not an amount
		return false
	default:
		return p.suits(c)
	}
}

// rankPair ranks how likely a piece is to belong in a column. Each score only breaks ties among the earlier ones.
func rankPair(f facts, key rowKey, p *piece, c tableColumn) []int {
	pathEnd := lastOf(strings.Split(p.name, ".")) // "city" for the JSON path address.city
	pathEndsInColumnName := p.isField() && foldName(pathEnd) == foldName(c.Name)
	isNamedByPattern := slices.Contains(f.namedColumns(), c)
	return []int{
		resemblance(f, p, c),
		oneIf(pathEndsInColumnName),
		oneIf(isNamedByPattern),
		oneIf(!isRowTimestamp(c)),
		scoreUpdateTime(key, c),
	}
}

// scoreUpdateTime puts a column such as updated_at below the others if every entry becomes a new row, and
// above them otherwise.
func scoreUpdateTime(key rowKey, c tableColumn) int {
	if !isUpdateTime(c) {
		return 0
	}
	if key.appends() {
		return -1
	}
	return 1
}

// outranksOthers reports whether an item ranks first, without a tie.
func outranksOthers[T comparable](item T, all []T, rankOf func(T) []int) bool {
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
		// No sampled entry was compared with a row, so assume that any row may have a value.
		return !f.table.isEmpty(ctx)
	}
	return slices.ContainsFunc(compared, comparison.hasStored)
}
