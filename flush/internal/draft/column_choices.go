package draft

import (
	"context"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// This file proposes what the columns outside the key get. They get pieces: the fields of an entry, its value, or the
// parts of its name. A name is the best evidence, then come rows that agree. A guess leads to a question.

// equalByChance is how many different values of a column can equal those of a field that has nothing to do with it.
const equalByChance = 4

// proposeColumns returns a choice for each column that a piece may belong to, in the order of the table.
func proposeColumns(ctx context.Context, f facts, key rowKey) (choices []choice[column]) {
	free := f.table.freeColumns(key.columns)
	options, unnamed := make(map[string][]option[column]), listValues(f, key)

	// A piece goes to the column that has its name.
	for _, p := range listValues(f, key) {
		named, e := findNamedColumns(f, p)
		for _, c := range lists.Filter(named, func(c tableColumn) bool { return slices.Contains(free, c) && fitsColumn(p, c) }) {
			options[c.Name] = append(options[c.Name], offerPiece(p, c, e))
		}
		unnamed = lists.Filter(unnamed, func(other *piece) bool { return len(named) == 0 || !p.overlaps(other) })
	}
	hasNamed := len(options) > 0

	// Each other piece goes to a column that has its values already.
	isOpen := func(c tableColumn) bool { return options[c.Name] == nil }
	unnamed = lists.Filter(unnamed, func(p *piece) bool {
		found, e := findAgreeingColumns(ctx, f, key, p, lists.Filter(free, func(c tableColumn) bool { return isOpen(c) && fitsColumn(p, c) }))
		for _, c := range found {
			options[c.Name] = []option[column]{offerPiece(p, c, e)}
		}
		return found == nil && p.origin != wholeValue
	})

	// For the rest, a guess picks the column to ask about.
	open := lists.Filter(free, isOpen)
	for _, p := range unnamed {
		for _, c := range guessColumn(f, key, p, unnamed, lists.Filter(open, isOpen), hasNamed) {
			options[c.Name] = guessPieces(ctx, f, key, c, unnamed, open)
		}
	}
	for _, c := range lists.Filter(free, func(c tableColumn) bool { return options[c.Name] != nil }) {
		for i, o := range options[c.Name] {
			options[c.Name][i] = matchStoredFormat(ctx, f, key, o)
		}
		choices = append(choices, choice[column]{options: options[c.Name], question: "which value belongs in column " + quote(c.Name) + "?", differsInNames: true})
	}
	if len(choices) == 0 {
		return proposeCount(f, key)
	}
	return choices
}

// listValues returns the pieces that the key leaves for other columns. The parts of increments only tell keys apart.
func listValues(f facts, key rowKey) []*piece {
	all := slices.Concat(lists.Filter(f.parts, func(p *piece) bool {
		return p.origin == partOfValue || f.As != Increments && !key.isUnknown && (key.appends() || !p.isCalendar() || p.isNamedByUser)
	}), f.fields)
	if f.whole != nil && f.As != Increments && f.Column != "" {
		all = append(all, f.whole)
	}
	return lists.Filter(all, func(p *piece) bool { // a field that is null in the whole sample has only its name
		return !usesPiece(key.columns, p) && (len(p.values) > 0 || len(f.table.named(p.plainName())) > 0)
	})
}

func offerPiece(p *piece, c tableColumn, e evidence) option[column] {
	o := option[column]{value: p.into(c, false), evidence: e}
	if !e.isFromUser && !e.isFromName || e.doubt != "" {
		o.when = p.describe()
	}
	return o
}

// findNamedColumns returns the columns that the user or a name in Redis gives to a piece. The words value, score and
// position are not in Redis, so they name nothing.
func findNamedColumns(f facts, p *piece) (named []tableColumn, e evidence) {
	isValue := p.origin == wholeValue || p == f.whole
	switch {
	case isValue && f.Column != "":
		return f.table.named(f.Column), evidence{isFromUser: true}
	case p.isNamedByUser && len(f.table.named(p.name)) > 0:
		return f.table.named(p.name), evidence{isFromUser: true}
	case p.origin == wholeValue && !(f.source == rows.List && f.As == Increments):
		named = f.namedColumns()
	case p.isField():
		named = closestTo(p.plainName(), f.table.columns)
	case p.isPartOfName():
		named = lists.Filter(f.table.columns, func(c tableColumn) bool {
			hasField := slices.ContainsFunc(f.fields, func(field *piece) bool { return foldName(field.name) == foldName(c.Name) })
			return isNamedInRedis(f, p.into(c, false)) && !f.table.isOwnID(c.Name) && !hasField
		})
	}
	named = lists.Filter(named, func(c tableColumn) bool { // 5 comments are no comment, and a flag published is no published_at
		isExact := foldName(p.plainName()) == foldName(c.Name) && p.isField() || slices.Contains(words(strings.Join(f.literals(), " ")), foldName(c.Name))
		return p.isPartOfName() || isExact || p.suits(c)
	})
	e.isFromName = len(named) > 0
	if len(named) > 1 {
		e.doubt = "columns " + quoteAll(columnNames(named)) + " have equivalent names"
	}
	return named, e
}

// findAgreeingColumns returns the columns that have the values of a piece in each row that the key finds.
func findAgreeingColumns(ctx context.Context, f facts, key rowKey, p *piece, open []tableColumn) (agreeing []tableColumn, e evidence) {
	isCopyOfKey := slices.ContainsFunc(key.columns, func(c column) bool { return c.from != nil && slices.Equal(c.from.values, p.values) })
	if key.found <= equalByChance || len(lists.Distinct(p.values)) <= equalByChance || isCopyOfKey || f.As == Increments || !f.table.isUnique(key.columns) {
		return nil, e
	}
	for _, c := range lists.Filter(open, p.suits) {
		compared := f.table.compare(ctx, f.entries, key.columns, p.into(c, false))
		sent := lists.Map(compared, func(row comparison) string { return row.sent })
		if len(sent) > 0 && lists.Every(compared, comparison.isEqual) {
			agreeing, e = append(agreeing, c), evidence{agreeing: len(lists.Distinct(sent)), byChance: equalByChance}
		}
	}
	if len(agreeing) > 1 {
		e.doubt = "columns " + quoteAll(columnNames(agreeing)) + " hold the same values"
	}
	return agreeing, e
}

// proposeCount lets each entry of a list or stream count once, if it has only the id of its row.
func proposeCount(f facts, key rowKey) (choices []choice[column]) {
	if f.As != Increments || !f.isSequence() || len(key.columns) == 0 {
		return nil
	}
	named, e := f.table.named(f.Column), evidence{isFromUser: true}
	if f.Column == "" {
		named, e = f.namedColumns(), evidence{isFromName: true}
	}
	for _, p := range listUnusedPieces(f, key, nil) {
		if p.kind().IsNumber() && !p.areTimes() && ownerOf(p.name) == "" {
			e.doubt = "the amount to add may be " + p.describe()
		}
	}
	for _, c := range lists.Head(lists.Filter(named, isPlainNumber), 1) {
		count := only(column{name: c.Name, typ: value.Type{Kind: value.Int64}, constant: "1"}, e, "adds 1 per entry")
		count.question = "which value belongs in column " + quote(c.Name) + "?"
		choices = append(choices, count)
	}
	return choices
}
