package draft

import (
	"context"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

const renamedFieldHint = `If only the names differ, write the mapping by hand and set each column's "field": see docs/guides/flush.md#common-mappings`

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
