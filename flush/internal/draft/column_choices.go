package draft

import (
	"context"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// This file matches pieces with non-key columns. The best evidence is a matching name, followed by matching stored
// values. A guess leads to a question.

// equalByChance is the number of distinct values that a column may share with an unrelated field by coincidence.
const equalByChance = 4

// proposeColumns returns a choice for each column that a piece may belong to, in the order of the table.
func proposeColumns(ctx context.Context, f facts, key rowKey) (choices []choice[column]) {
	// A column is free if it is available for a non-key value, and open while it has no options yet.
	free := f.table.freeColumns(key.columns)
	options := make(map[string][]option[column])
	unnamed := listValues(f, key)

	// Match by name.
	for _, p := range listValues(f, key) {
		named, e := findNamedColumns(f, p)
		if len(named) == 0 {
			continue
		}
		for _, c := range named {
			if slices.Contains(free, c) && canStore(p, c) {
				options[c.Name] = append(options[c.Name], offerPiece(p, c, e))
			}
		}
		unnamed = slices.DeleteFunc(unnamed, p.overlaps) // matching user.id also uses up user, and vice versa
	}
	hasNamed := len(options) > 0

	// Match the other pieces with columns that already hold their values.
	isOpen := func(c tableColumn) bool { return options[c.Name] == nil }
	var unmatched []*piece
	for _, p := range unnamed {
		candidates := lists.Filter(free, func(c tableColumn) bool { return isOpen(c) && canStore(p, c) })
		found, e := findAgreeingColumns(ctx, f, key, p, candidates)
		for _, c := range found {
			options[c.Name] = []option[column]{offerPiece(p, c, e)}
		}
		if found == nil && p.origin != wholeValue { // askForValue asks about an unmatched whole value
			unmatched = append(unmatched, p)
		}
	}

	// For the rest, guess which column to ask about.
	open := lists.Filter(free, isOpen)
	for _, p := range unmatched {
		for _, c := range guessColumn(f, key, p, unmatched, lists.Filter(open, isOpen), hasNamed) {
			options[c.Name] = guessPieces(ctx, f, key, c, unmatched, open)
		}
	}

	for _, c := range free {
		if isOpen(c) {
			continue
		}
		next := choice[column]{question: askWhichValue(c), differsInNames: true}
		for _, o := range options[c.Name] {
			next.options = append(next.options, matchStoredFormat(ctx, f, key, o))
		}
		choices = append(choices, next)
	}
	if len(choices) == 0 {
		return proposeCount(f, key)
	}
	return choices
}

func askWhichValue(c tableColumn) string {
	return "which value belongs in column " + quote(c.Name) + "?"
}

// listValues returns the pieces available to non-key columns. With --as increments, the parts of names are excluded,
// because they only distinguish one counter from another.
func listValues(f facts, key rowKey) []*piece {
	usesNames := f.As != Increments && !key.isUnknown
	var all []*piece
	for _, p := range f.parts {
		// A date, as in views:2026-01-02, is assumed to only group the entries, unless the user named its placeholder
		// or each entry becomes a new row.
		isTimeBucket := p.isCalendar() && !p.isNamedByUser && !key.appends()
		if p.origin == partOfValue || (usesNames && !isTimeBucket) {
			all = append(all, p)
		}
	}
	all = append(all, f.fields...)
	if f.whole != nil && f.As != Increments && f.mapsWholeValue() {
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

// offerPiece returns the option of writing a piece to a column. Unless the match is obvious, it shows a sample value.
func offerPiece(p *piece, c tableColumn, e evidence) option[column] {
	o := option[column]{value: p.into(c), evidence: e}
	isObvious := (e.isFromUser || e.isFromName) && e.doubt == ""
	if !isObvious {
		o.when = p.describe()
	}
	return o
}

// findNamedColumns returns the columns that the user or a name in Redis assigns to a piece. The built-in names value,
// score and position don't come from Redis, so they aren't evidence.
func findNamedColumns(f facts, p *piece) (named []tableColumn, e evidence) {
	isValue := p.origin == wholeValue || p == f.whole
	mayBeCountedID := f.source == rows.List && f.As == Increments // in RPUSH views 7, the 7 is an ID and not a number of views
	switch {
	case isValue && f.mapsWholeValue():
		return f.table.named(f.Column), evidence{isFromUser: true}
	case p.isNamedByUser && len(f.table.named(p.name)) > 0:
		return f.table.named(p.name), evidence{isFromUser: true}
	case p.origin == wholeValue && !mayBeCountedID:
		named = f.namedColumns()
	case p.isField():
		named = closestTo(p.plainName(), f.table.columns)
	case p.isPartOfName():
		named = lists.Filter(f.table.columns, func(c tableColumn) bool {
			hasField := slices.ContainsFunc(f.fields, func(field *piece) bool { return foldName(field.name) == foldName(c.Name) })
			return isNamedInRedis(f, p.into(c)) && !f.table.isOwnID(c.Name) && !hasField
		})
	}
	// An inexact name needs suitable values too: a count "comments" doesn't belong in a text column "comment".
	named = lists.Filter(named, func(c tableColumn) bool {
		isFieldName := p.isField() && foldName(p.plainName()) == foldName(c.Name)
		isPatternWord := slices.Contains(words(strings.Join(f.literals(), " ")), foldName(c.Name))
		return p.isPartOfName() || isFieldName || isPatternWord || p.suits(c)
	})
	e.isFromName = len(named) > 0
	if len(named) > 1 {
		e.doubt = "columns " + quoteAll(columnNames(named)) + " have equivalent names"
	}
	return named, e
}

// findAgreeingColumns returns the columns that equal the piece in every matched row.
func findAgreeingColumns(ctx context.Context, f facts, key rowKey, p *piece, open []tableColumn) (agreeing []tableColumn, e evidence) {
	isCopyOfKey := slices.ContainsFunc(key.columns, func(c column) bool { return c.isFromRedis() && slices.Equal(c.from.values, p.values) })
	// Agreement is only evidence if it covers more rows, and more distinct values, than coincidence explains.
	tooFew := key.found <= equalByChance || len(lists.Distinct(p.values)) <= equalByChance
	// Nor does it mean anything for a piece that repeats the key, for deltas (the rows hold totals), or if an entry
	// can match several rows.
	if tooFew || isCopyOfKey || f.As == Increments || !f.table.isUnique(key.columns) {
		return nil, e
	}
	for _, c := range lists.Filter(open, p.suits) {
		compared := f.table.compare(ctx, f.entries, key.columns, p.into(c))
		if len(compared) > 0 && lists.Every(compared, comparison.isEqual) {
			agreeing = append(agreeing, c)
			e = evidence{agreeing: countDistinct(compared), byChance: equalByChance}
		}
	}
	if len(agreeing) > 1 {
		e.doubt = "columns " + quoteAll(columnNames(agreeing)) + " hold the same values"
	}
	return agreeing, e
}

// proposeCount handles a list or stream whose entries hold only a row's ID, as in RPUSH views 7. It proposes adding 1 to
// a column for each entry.
func proposeCount(f facts, key rowKey) (choices []choice[column]) {
	if f.As != Increments || !f.isSequence() || len(key.columns) == 0 {
		return nil
	}
	named := f.table.named(f.Column)
	e := evidence{isFromUser: true}
	if f.Column == "" {
		named = f.namedColumns()
		e = evidence{isFromName: true}
	}
	for _, p := range listUnusedPieces(f, key, nil) {
		if p.kind().IsNumber() && !p.areTimes() && !isReference(p.name) {
			e.doubt = "the amount to add may be " + p.describe()
		}
	}
	for _, c := range lists.Head(lists.Filter(named, isPlainNumber), 1) {
		count := only(column{name: c.Name, typ: value.Type{Kind: value.Int64}, constant: "1"}, e, "adds 1 per entry")
		count.question = askWhichValue(c)
		choices = append(choices, count)
	}
	return choices
}
