package draft

import (
	"cmp"
	"context"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// proposeOtherColumns fills or asks about the columns that inserted rows require. For optional columns, it suggests the
// current time or data that take would discard.
func proposeOtherColumns(ctx context.Context, f facts, key rowKey, columns []column, write string) (choices []choice[column]) {
	inserts := write == upsert || write == insert
	free := f.table.freeColumns(key.columns, columns)
	unused := listUnusedPieces(f, key, columns)
	for _, c := range free {
		isNeeded := inserts && (c.IsRequired || f.table.isOwnID(c.Name) && !c.HasDefault)
		candidates := lists.Filter(unused, func(p *piece) bool { return isNeeded || isWorthSaving(f, p, c) })
		next := choice[column]{options: guessPieces(ctx, f, key, c, candidates, free)}
		for i, o := range next.options {
			if o.value.convertsUnixTimes() {
				next.options[i] = matchStoredFormat(ctx, f, key, o)
			}
		}
		if isNeeded && suitsStreamID(f, c) {
			streamID := f.fields[0] // the ID precedes the fields of a stream entry
			next.options = append(next.options, offerPiece(streamID, c, evidence{hasClue: true}))
		}
		next.differsInNames = len(next.options) > 0
		if isNeeded {
			next.question = "what should inserted rows have in the required column " + quote(c.Name) + "?"
		}
		wantsClock := isRowTimestamp(c) && (isUpdateTime(c) || (inserts && !c.HasDefault))
		filler := offerFiller(f, c)
		if isNeeded || (wantsClock && !filler.value.needsSQL) {
			filler.isOnlyAnswer = isNeeded && len(next.options) == 0 && hasObviousFiller(ctx, f, key, c)
			next.options = append(next.options, filler)
		}
		if !key.appends() {
			keepStoredValues(next.options, c)
		}
		if len(next.options) > 0 {
			choices = append(choices, next)
		}
	}
	return choices
}

// isWorthSaving reports whether consuming a queue would discard a piece that the column might hold.
func isWorthSaving(f facts, p *piece, c tableColumn) bool {
	if f.As != Queue || !f.discards(p) || foldName(p.name) == "id" {
		return false
	}
	return !isReference(c.Name) || p.isPartOfName() || p.suits(c)
}

// suitsStreamID reports whether the entries come from a stream, and the column is meant for unique text such as their IDs.
func suitsStreamID(f facts, c tableColumn) bool {
	return f.source == rows.Stream && c.Type.Kind == value.Text && f.table.isInUniqueIndex(c.Name)
}

// offerFiller proposes a filler: a constant or the current time, for a column that has no source in Redis.
func offerFiller(f facts, c tableColumn) option[column] {
	filled := column{name: c.Name, typ: cmp.Or(c.Type, value.Type{Kind: value.Text})}
	when := "a fixed value, which you can edit"
	switch kind := filled.typ.Kind; {
	case kind == value.UUID, f.table.isUnique([]column{filled}):
		filled.needsSQL = true // only custom SQL can generate a different value for each row
	case isDay(c):
		filled.typ = value.Type{Kind: value.Date}
		filled.defaultValue = defaultNow
		when = "the date of the flush"
	case isTime(c):
		filled.typ = value.Type{Kind: value.Timestamp}
		filled.defaultValue = defaultNow
		when = "the time of the flush"
	case kind == value.Bool:
		filled.constant = "false"
	case kind == value.JSON:
		filled.constant = "{}"
	case isReference(c.Name):
		filled.constant = blank
		when = "the same ID in every inserted row; enter it here"
	case kind.IsNumber():
		filled.constant = "0"
	default:
		filled.constant = "-"
	}
	return option[column]{value: filled, when: when}
}

// hasObviousFiller reports whether a required column has one sensible value, which can't overwrite a stored one: the
// current time for created_at, or 0 for another counter.
func hasObviousFiller(ctx context.Context, f facts, key rowKey, c tableColumn) bool {
	if isRowTimestamp(c) {
		return !isUpdateTime(c) || key.appends() || f.table.isEmpty(ctx)
	}
	return f.As.counts() && c.Type.Kind.IsNumber() && isPlainNumber(c) && isCountName(c.Name)
}

// keepStoredValues stops guesses and fillers from overwriting existing values, except the current time in updated_at.
func keepStoredValues(options []option[column], c tableColumn) {
	for i, o := range options {
		if o.value.isFromClock() && isUpdateTime(c) {
			continue
		}
		options[i].value.merge = value.First
		options[i].when += "; keeps an existing value"
	}
}
