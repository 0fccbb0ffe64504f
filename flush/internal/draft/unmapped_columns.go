package draft

import (
	"cmp"
	"context"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// proposeOtherColumns proposes lines for the columns that are still unmapped after matching by evidence. Each can
// get an unused piece or a filler, which is a constant or the current time.
func proposeOtherColumns(ctx context.Context, f facts, key rowKey, columns []column, write string) []choice[column] {
	rest := leftovers{
		facts:        f,
		key:          key,
		insertsRows:  write == upsert || write == insert,
		freeColumns:  f.table.freeColumns(key.columns, columns),
		unusedPieces: listUnusedPieces(f, key, columns),
	}

	var choices []choice[column]
	for _, c := range rest.freeColumns {
		var proposal choice[column]
		if rest.isRequired(c) {
			proposal = rest.proposeRequired(ctx, c)
		} else {
			proposal = rest.proposeOptional(ctx, c)
		}
		if len(proposal.options) == 0 {
			continue
		}

		// Unless every entry is appended as a new row, the column may already have a value.
		if !key.appends() {
			keepStoredValues(proposal.options, c)
		}
		choices = append(choices, proposal)
	}
	return choices
}

// leftovers holds the columns and pieces that a mapping doesn't use yet.
type leftovers struct {
	facts
	key          rowKey
	insertsRows  bool
	freeColumns  []tableColumn
	unusedPieces []*piece
}

// isRequired reports whether the mapping inserts rows, and has to give them a value for the column.
func (l leftovers) isRequired(c tableColumn) bool {
	if !l.insertsRows {
		return false
	}
	return c.IsRequired || (l.table.isOwnID(c.Name) && !c.HasDefault)
}

// proposeRequired asks what a required column should hold, unless an obvious filler is the only option.
func (l leftovers) proposeRequired(ctx context.Context, c tableColumn) choice[column] {
	options := l.offerPieces(ctx, c, l.unusedPieces)
	if suitsStreamID(l.facts, c) {
		// The first field of a stream entry is its ID.
		options = append(options, offerPiece(l.fields[0], c, evidence{hasClue: true}))
	}
	hasPieces := len(options) > 0

	filler := offerFiller(l.facts, c)
	filler.isOnlyAnswer = !hasPieces && hasObviousFiller(ctx, l.facts, l.key, c)

	return choice[column]{
		options:        append(options, filler),
		question:       "what should inserted rows have in the required column " + quote(c.Name) + "?",
		differsInNames: hasPieces,
	}
}

// proposeOptional suggests filling an optional column with data that take would discard, or with the current time.
func (l leftovers) proposeOptional(ctx context.Context, c tableColumn) choice[column] {
	worthSaving := lists.Filter(l.unusedPieces, func(p *piece) bool { return isWorthSaving(l.facts, p, c) })
	options := l.offerPieces(ctx, c, worthSaving)
	hasPieces := len(options) > 0

	if l.wantsCurrentTime(c) {
		if filler := offerFiller(l.facts, c); !filler.value.needsSQL {
			options = append(options, filler)
		}
	}
	return choice[column]{options: options, differsInNames: hasPieces}
}

// offerPieces returns an option for each candidate that may fill the column.
func (l leftovers) offerPieces(ctx context.Context, c tableColumn, candidates []*piece) []option[column] {
	options := guessPieces(ctx, l.facts, l.key, c, candidates, l.freeColumns)
	for i, o := range options {
		// Unix times stay numeric if the rows store them that way.
		if o.value.convertsUnixTimes() {
			options[i] = matchStoredFormat(ctx, l.facts, l.key, o)
		}
	}
	return options
}

// wantsCurrentTime reports whether the column is like updated_at, or like a created_at that inserts would leave NULL.
func (l leftovers) wantsCurrentTime(c tableColumn) bool {
	if !isRowTimestamp(c) {
		return false
	}
	return isUpdateTime(c) || (l.insertsRows && !c.HasDefault)
}

// isWorthSaving reports whether consuming a queue would discard a piece that the column might hold.
func isWorthSaving(f facts, p *piece, c tableColumn) bool {
	if f.As != Queue || !f.discards(p) || foldName(p.name) == "id" {
		return false
	}
	// A foreign key such as user_id is offered only the parts of names, and pieces that suit its type.
	if isReference(c.Name) {
		return p.isPartOfName() || p.suits(c)
	}
	return true
}

// suitsStreamID reports whether the entries come from a stream, and the column is meant for unique text such
// as their IDs.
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
		// The filler for updated_at overwrites, so it is obvious only if no existing row can be affected.
		return !isUpdateTime(c) || key.appends() || f.table.isEmpty(ctx)
	}
	return f.As.counts() && c.Type.Kind.IsNumber() && isPlainNumber(c) && isCountName(c.Name)
}

// keepStoredValues stops guesses and fillers from overwriting existing values, except the current time in
// updated_at.
func keepStoredValues(options []option[column], c tableColumn) {
	for i, o := range options {
		if o.value.isFromClock() && isUpdateTime(c) {
			continue
		}
		options[i].value.merge = value.First
		options[i].when += "; keeps an existing value"
	}
}
