package draft

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/sample"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// This file handles what remains after matching by evidence: unmapped data in Redis, and unmapped columns.

const renamedFieldHint = `If only the names differ, write the mapping by hand and set each column's "field": see docs/guides/flush.md#common-mappings`

// listUnusedPieces returns the pieces that aren't mapped, even in part. It omits those that only identify an element,
// such as a list position, and those that only contain other pieces: the whole entry, and the JSON array that it is in.
func listUnusedPieces(f facts, key rowKey, columns []column) []*piece {
	return lists.Filter(listValues(f, key), func(p *piece) bool {
		isMapped := slices.ContainsFunc(slices.Concat(key.columns, columns), func(c column) bool { return c.isFromRedis() && c.from.overlaps(p) })
		return !isMapped && p != f.whole && p.origin != elementID && p.name != rows.OuterPrefix+f.path
	})
}

// askForValue returns a refusal that lists candidate columns if an entry's value is unmapped. If the row key alone
// makes a complete row, askAboutIgnored handles the value instead.
func askForValue(ctx context.Context, f facts, key rowKey, columns []column) *refusal {
	free := f.table.freeColumns(key.columns, columns)
	example := quote(f.chosen[0].Name)
	// If the sample was split into several mappings, the deltas may be in one of the others.
	lacksDelta := f.As == Increments && !f.isOneOfSeveral && !slices.ContainsFunc(columns, column.hasAmounts)
	needsOnlyColumn := f.hasOneValue() && len(columns) == 0 // --column can supply the delta
	if lacksDelta && !needsOnlyColumn {
		return refuse("--as increments found no number in %[2]s to add to a column of table %[1]s\n"+
			"If your old job inserts the entries, use --as queue; if it overwrites rows, use --as copy.\n"+
			renamedFieldHint+"\nOtherwise:", quote(f.table.name), example).suggestSQL()
	}
	isKeyOnlyRow := len(key.columns) > 1 || (len(key.columns) == 1 && len(free) == 0) // such as a like
	hasColumns := len(columns) > 0
	isMapped := func(p *piece) bool { return hasColumns && usesPiece(slices.Concat(columns, key.columns), p) }
	switch {
	case f.hasOneValue():
		p := f.soleValue()
		// A table such as likes(user_id, post_id, created_at) has no place for the value, unless that is a time.
		keySuffices := !f.mapsWholeValue() && len(key.columns) > 1 && lists.Every(free, isTime) && !p.areTimes()
		if isMapped(p) || keySuffices {
			return nil
		}
		cause := askForColumn(ctx, f, key, p, listColumnsForValue(f, p, free))
		cause.suggestsSQL = len(cause.offers) == 0
		return cause
	case f.whole != nil: // the fields could go into one column as JSON
		candidates := listColumnsForValue(f, f.whole, free)
		keySuffices := isKeyOnlyRow && (len(candidates) == 0 || len(listUnusedPieces(f, key, nil)) == 0)
		needsColumn := f.mapsWholeValue() || (!hasColumns && !keySuffices)
		if isMapped(f.whole) || !needsColumn {
			return nil
		}
		cause := askForColumn(ctx, f, key, f.whole, candidates)
		cause.reason += "\n" + renamedFieldHint
		return cause
	case !hasColumns && !isKeyOnlyRow:
		return refuse("no column of table %s matches the data in %s", quote(f.table.name), example).suggestSQL()
	}
	return nil
}

// listColumnsForValue returns the columns that can store a value, preferring those that are intended for such values.
func listColumnsForValue(f facts, p *piece, free []tableColumn) []tableColumn {
	isCounted := f.As == Increments || (f.As == Totals && !p.areTimes())
	candidates := lists.Filter(free, func(c tableColumn) bool { return canStore(p, c) && (!isCounted || isPlainNumber(c)) })
	if suited := lists.Filter(candidates, p.suits); len(suited) > 0 || p == f.whole {
		return suited
	}
	return candidates
}

// askForColumn offers the candidates as values of --column.
func askForColumn(ctx context.Context, f facts, key rowKey, p *piece, candidates []tableColumn) *refusal {
	cause := explainMissingColumn(f, p)
	which := resolve(choice[string]{options: guessColumnsOfValue(ctx, f, key, p, candidates), question: cause.reason, differsInNames: true})
	return cause.suggestAnswers(f.Options, which, func(o *Options, name string) { o.Column = name })
}

// explainMissingColumn explains why a value is unmapped.
func explainMissingColumn(f facts, p *piece) *refusal {
	named, _ := findNamedColumns(f, p)
	switch serialized := value.RefuseSerialized(p.values[0]); {
	case serialized != nil:
		return refuse("the value %v", serialized)
	case len(named) > 0 && !canStore(p, named[0]):
		return refuse("column %s has type %s, which can't store %s", quote(named[0].Name), quote(named[0].Declared), p.describe())
	case f.mapsWholeValue():
		return refuse("table %s has no writable non-key column %s", quote(f.table.name), quote(f.Column))
	case p == f.whole:
		return refuse("no field of %s matches a column of table %s by name and type", quote(f.chosen[0].Name), quote(f.table.name))
	}
	return refuse("which column of table %s stores the %s of %s?", quote(f.table.name), p.name, quote(f.entries[0].describe()))
}

// askAboutIgnored asks about unmapped data that may change an entry's meaning, such as an unlike among likes. It skips
// fields that stay in Redis if the mapping only updates rows.
func askAboutIgnored(f facts, key rowKey, columns []column, write string) (c choice[string]) {
	var ignored []*piece
	if write != update || f.losesFields() {
		ignored = slices.DeleteFunc(listUnusedPieces(f, key, columns), (*piece).isPartOfName)
	}
	for _, p := range key.ignoredParts(f.parts) {
		if !usesPiece(columns, p) && !p.allMatch(sample.Digits) {
			ignored = append(ignored, p)
		}
	}
	hasOnlyIDs := lists.Every(columns, func(c column) bool { return !c.isFromRedis() || c.holdsTimes() || isReference(c.name) })
	ignored = lists.Filter(ignored, func(p *piece) bool { return f.mayBeAction(p, hasOnlyIDs) })
	texts := lists.Map(ignored, func(p *piece) string {
		return quote(p.name) + " with " + quoteAll(lists.Head(lists.Distinct(p.values), maxOffers))
	})
	if len(texts) > 0 {
		c.question = "is it safe to ignore " + strings.Join(texts, " and ") + "? Every entry would be written the same way. " +
			"If a value means that the row should be deleted or the entry skipped, as with an unlike, use custom SQL: see " + sqlGuide
	}
	return c
}

// mayBeAction reports whether a piece divides the entries into a few kinds, is named like an action, or is their only
// value. For rows of only IDs and times, one kind is enough, since the old job may have just consumed the others.
func (d *reading) mayBeAction(p *piece, hasOnlyIDs bool) bool {
	// Entries that lack the piece count as one more kind.
	kinds := len(lists.Distinct(p.values)) + oneIf(len(p.values) < len(d.entries))
	switch {
	case hasAny(actions, stems(p.name)):
		return len(p.values) > 0
	case p.areTimes(), lastOf(words(p.name)) == "id":
		return false
	case p.origin == wholeValue && d.hasOneValue():
		return true
	case hasOnlyIDs && p.isField() && len(lists.Distinct(p.values)) == 1:
		return true
	}
	// Up to equalByChance kinds always count as few. Up to sample.FewWords do if they average at least two entries each.
	maxKinds := max(equalByChance, min(sample.FewWords, len(d.entries)/2))
	return kinds > 1 && kinds <= maxKinds
}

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

// suitsStreamID reports whether the entries come from a stream, and the column is meant for unique text such as their IDs.
func suitsStreamID(f facts, c tableColumn) bool {
	return f.source == rows.Stream && c.Type.Kind == value.Text && f.table.isInUniqueIndex(c.Name)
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

// isWorthSaving reports whether consuming a queue would discard a piece that the column might hold.
func isWorthSaving(f facts, p *piece, c tableColumn) bool {
	if f.As != Queue || !f.discards(p) || foldName(p.name) == "id" {
		return false
	}
	return !isReference(c.Name) || p.isPartOfName() || p.suits(c)
}

// discards reports whether a take mapping removes the piece from Redis even if it is unmapped.
func (f facts) discards(p *piece) bool { return !p.isField() || f.losesFields() }

// hasObviousFiller reports whether a required column has one sensible value, which can't overwrite a stored one: the
// current time for created_at, or 0 for another counter.
func hasObviousFiller(ctx context.Context, f facts, key rowKey, c tableColumn) bool {
	if isRowTimestamp(c) {
		return !isUpdateTime(c) || key.appends() || f.table.isEmpty(ctx)
	}
	return f.As.counts() && c.Type.Kind.IsNumber() && isPlainNumber(c) && isCountName(c.Name)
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
