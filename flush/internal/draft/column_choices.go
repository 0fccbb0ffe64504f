package draft

import (
	"context"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// This file decides which piece fills each non-key column. It matches them in three rounds:
//
//	Round          Example                                         Result
//	name           the field views and the column view_count       evidence
//	stored values  the field n equals the column qty in every row  evidence
//	guess          the field ip resembles the column ip_address    a question
//
// A tableColumn is a column in the database, and a column is its line in the config file. p.into(c) builds the line
// that fills c from the piece p.

// equalByChance is the number of distinct values that a column may share with an unrelated field by coincidence.
const equalByChance = 4

// proposeColumns returns a choice for each column that a piece may belong to, in the order of the table.
func proposeColumns(ctx context.Context, f facts, key rowKey) []choice[column] {
	m := &columnMatcher{
		facts:   f,
		key:     key,
		columns: f.table.freeColumns(key.columns),
		options: make(map[string][]option[column]),
	}
	unmatched := m.matchByName(listValues(f, key))
	unmatched = m.matchByStoredValues(ctx, unmatched)
	m.matchByGuess(ctx, unmatched)

	choices := m.buildChoices(ctx)
	if len(choices) == 0 {
		return proposeCount(f, key)
	}
	return choices
}

// A columnMatcher collects the options for the non-key columns, in rounds of weaker and weaker evidence.
// A column is "open" until a round gives it options. Later rounds then leave it alone.
type columnMatcher struct {
	facts   facts
	key     rowKey
	columns []tableColumn // the writable columns outside the row key

	options        map[string][]option[column] // by column name
	hasMatchByName bool
}

func (m *columnMatcher) isOpen(c tableColumn) bool { return len(m.options[c.Name]) == 0 }

func (m *columnMatcher) openColumns() []tableColumn { return lists.Filter(m.columns, m.isOpen) }

// matchByName offers each piece to the columns that it names, and returns the remaining pieces.
func (m *columnMatcher) matchByName(pieces []*piece) []*piece {
	remaining := slices.Clone(pieces)
	for _, p := range pieces {
		named, support := findNamedColumns(m.facts, p)
		if len(named) == 0 {
			continue
		}
		for _, c := range named {
			if slices.Contains(m.columns, c) && canStore(p, c) {
				m.options[c.Name] = append(m.options[c.Name], offerPiece(p, c, support))
				m.hasMatchByName = true
			}
		}
		// Matching the JSON path user.id also uses up user, and vice versa.
		remaining = slices.DeleteFunc(remaining, p.overlaps)
	}
	return remaining
}

// matchByStoredValues offers each piece to the open columns that already hold its values. It returns the
// pieces that are left for guessing.
func (m *columnMatcher) matchByStoredValues(ctx context.Context, pieces []*piece) []*piece {
	var remaining []*piece
	for _, p := range pieces {
		agreeing, support := m.findAgreeingColumns(ctx, p)
		for _, c := range agreeing {
			m.options[c.Name] = []option[column]{offerPiece(p, c, support)}
		}
		// An unmatched whole value needs no guess, because a later step asks for its column (askForValue).
		if len(agreeing) == 0 && p.origin != wholeValue {
			remaining = append(remaining, p)
		}
	}
	return remaining
}

// findAgreeingColumns returns the open columns that equal the piece in every matched row.
func (m *columnMatcher) findAgreeingColumns(ctx context.Context, p *piece) ([]tableColumn, evidence) {
	f := m.facts
	if !isAgreementMeaningful(f, m.key, p) {
		return nil, evidence{}
	}

	var agreeing []tableColumn
	var support evidence
	for _, c := range m.openColumns() {
		hasFittingType := canStore(p, c) && p.suits(c)
		if !hasFittingType {
			continue
		}
		compared := f.table.compare(ctx, f.entries, m.key.columns, p.into(c))
		if len(compared) > 0 && lists.Every(compared, comparison.isEqual) {
			agreeing = append(agreeing, c)
			support = evidence{agreeing: countDistinct(compared), byChance: equalByChance}
		}
	}
	if len(agreeing) > 1 {
		support.doubt = "columns " + quoteAll(columnNames(agreeing)) + " hold the same values"
	}
	return agreeing, support
}

// isAgreementMeaningful reports whether finding a piece's values in a column would count as evidence.
func isAgreementMeaningful(f facts, key rowKey, p *piece) bool {
	// A few rows, or a few distinct values, can agree by coincidence.
	matchedRows := key.found
	if matchedRows <= equalByChance || len(lists.Distinct(p.values)) <= equalByChance {
		return false
	}
	// Deltas can't be compared with the totals that the rows hold.
	if f.As == Increments {
		return false
	}
	for _, c := range key.columns {
		repeatsKey := c.isFromRedis() && slices.Equal(c.from.values, p.values)
		if repeatsKey {
			return false
		}
	}
	// Without a unique index, an entry can match several rows.
	return f.table.isUnique(key.columns)
}

// matchByGuess picks a column to ask about for each piece. That column's options are all of the pieces that
// may belong in it.
func (m *columnMatcher) matchByGuess(ctx context.Context, pieces []*piece) {
	openAtStart := m.openColumns()
	for _, p := range pieces {
		if c, ok := m.guessColumn(p, pieces); ok {
			m.options[c.Name] = guessPieces(ctx, m.facts, m.key, c, pieces, openAtStart)
		}
	}
}

// buildChoices returns a choice for each column that has options.
func (m *columnMatcher) buildChoices(ctx context.Context) []choice[column] {
	var choices []choice[column]
	for _, c := range m.columns {
		if m.isOpen(c) {
			continue
		}
		// The options name different pieces, so picking the wrong one would put the wrong values in c.
		sources := choice[column]{question: askWhichValue(c), differsInNames: true}
		for _, o := range m.options[c.Name] {
			sources.options = append(sources.options, matchStoredFormat(ctx, m.facts, m.key, o))
		}
		choices = append(choices, sources)
	}
	return choices
}

func askWhichValue(c tableColumn) string {
	return "which value belongs in column " + quote(c.Name) + "?"
}

// listValues returns the pieces available to non-key columns.
func listValues(f facts, key rowKey) []*piece {
	var all []*piece
	for _, part := range f.parts {
		if canPartBeValue(f, key, part) {
			all = append(all, part)
		}
	}
	all = append(all, f.fields...)
	if f.whole != nil && f.As != Increments && f.hasColumnFlag() {
		all = append(all, f.whole)
	}

	return lists.Filter(all, func(p *piece) bool {
		if usesPiece(key.columns, p) {
			return false
		}
		// A field that is null in the whole sample has no values, so it can only be matched by name.
		return len(p.values) > 0 || len(f.table.named(p.plainName())) > 0
	})
}

// canPartBeValue reports whether a part may fill a non-key column.
func canPartBeValue(f facts, key rowKey, part *piece) bool {
	switch {
	case part.origin == partOfValue: // such as the 42 in the value 7|42
		return true
	case key.isUnknown:
		// The user has yet to choose the row key, which may need this part.
		return false
	case f.As == Increments:
		// The parts of a name only distinguish one counter from another.
		return false
	case part.isCalendar():
		// A date, as in views:2026-01-02, is assumed to only group the entries, unless the user named its
		// placeholder or each entry becomes a new row.
		return part.isNamedByUser || key.appends()
	}
	return true
}

// offerPiece returns the option of writing a piece to a column. Unless the match is obvious, it shows a sample value.
func offerPiece(p *piece, c tableColumn, e evidence) option[column] {
	o := option[column]{value: p.into(c), evidence: e}
	isObvious := (e.isFromUser || e.isFromName) && !e.hasDoubt()
	if !isObvious {
		o.when = p.describe()
	}
	return o
}

// findNamedColumns returns the columns that the user or a name in Redis assigns to a piece.
func findNamedColumns(f facts, p *piece) ([]tableColumn, evidence) {
	if f.isWholeValue(p) && f.hasColumnFlag() {
		return f.table.named(f.Column), evidence{isFromUser: true}
	}
	if p.isNamedByUser {
		if named := f.table.named(p.name); len(named) > 0 {
			return named, evidence{isFromUser: true}
		}
	}

	// An inexact name needs suitable values too: a count "comments" doesn't belong in a text column "comment".
	named := lists.Filter(columnsNamedInRedis(f, p), func(c tableColumn) bool {
		return p.isPartOfName() || isNamedExactly(f, p, c) || p.suits(c)
	})
	support := evidence{isFromName: len(named) > 0}
	if len(named) > 1 {
		support.doubt = "columns " + quoteAll(columnNames(named)) + " have equivalent names"
	}
	return named, support
}

// columnsNamedInRedis returns the columns that a name in Redis suggests for a piece:
//
//	the value of post:7:views  views
//	the field title            title
//	the 42 in post:7:user:42   user_id, unless there is also a field user_id
//
// The built-in names value, score and position don't come from Redis, so they suggest nothing.
func columnsNamedInRedis(f facts, p *piece) []tableColumn {
	switch {
	case p.origin == wholeValue:
		// In RPUSH views 7, the 7 is an ID and not a number of views.
		if f.source == rows.List && f.As == Increments {
			return nil
		}
		return f.namedColumns()
	case p.isField():
		return closestTo(p.plainName(), f.table.columns)
	case p.isPartOfName():
		return lists.Filter(f.table.columns, func(c tableColumn) bool {
			return isNamedInRedis(f, p.into(c)) && !f.table.isOwnID(c.Name) && !hasFieldForColumn(f, c)
		})
	}
	return nil
}

// hasFieldForColumn reports whether a field has the column's name.
func hasFieldForColumn(f facts, c tableColumn) bool {
	for _, field := range f.fields {
		if foldName(field.name) == foldName(c.Name) {
			return true
		}
	}
	return false
}

// isNamedExactly reports whether the column's name is the piece's field name, or a word in the pattern.
func isNamedExactly(f facts, p *piece, c tableColumn) bool {
	name := foldName(c.Name)
	if p.isField() && foldName(p.plainName()) == name {
		return true
	}
	patternWords := words(strings.Join(f.literals(), " "))
	return slices.Contains(patternWords, name)
}

// proposeCount handles a list or stream whose entries hold only a row's ID, as in RPUSH views 7. It proposes adding 1
// to a column for each entry.
func proposeCount(f facts, key rowKey) []choice[column] {
	if f.As != Increments || !f.isSequence() || len(key.columns) == 0 {
		return nil
	}

	named := f.table.named(f.Column)
	support := evidence{isFromUser: true}
	if f.Column == "" {
		named = f.namedColumns()
		support = evidence{isFromName: true}
	}
	counters := lists.Filter(named, isPlainNumber)
	if len(counters) == 0 {
		return nil
	}

	// If the entries also have a number that is neither a time nor an ID, adding 1 may be wrong.
	var noMappedColumns []column
	for _, p := range listUnusedPieces(f, key, noMappedColumns) {
		if p.kind().IsNumber() && !p.areTimes() && !isReference(p.name) {
			support.doubt = "the amount to add may be " + p.describe()
		}
	}

	addOne := column{
		name:     counters[0].Name,
		typ:      value.Type{Kind: value.Int64},
		constant: "1",
	}
	count := only(addOne, support, "adds 1 per entry")
	count.question = askWhichValue(counters[0])
	return []choice[column]{count}
}
