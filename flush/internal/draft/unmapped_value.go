package draft

import (
	"context"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// In this file, columns are the non-key columns that are mapped so far, and free are the writable columns that are
// still unmapped. With --column, the user names one column to receive each entry's whole value (f.mapsWholeValue).

const renamedFieldHint = `If only the names differ, write the mapping by hand and set each column's "field": ` +
	"see docs/guides/flush.md#common-mappings"

// askForValue returns a refusal if the entries' data has no column, such as the count in views:7 when no column is
// named like "views". Where possible, the refusal suggests values for --column.
//
// It returns nil if the data is mapped, or if the row key alone makes a complete row. In the second case,
// askAboutIgnored handles the data instead.
func askForValue(ctx context.Context, f facts, key rowKey, columns []column) *refusal {
	tableName := quote(f.table.name)
	free := f.table.freeColumns(key.columns, columns)

	switch {
	case lacksDelta(f, columns):
		return refuse("--as increments found no number in %s to add to a column of table %s\n"+
			"If your old job inserts the entries, use --as queue; if it overwrites rows, use --as copy.\n"+
			renamedFieldHint+"\nOtherwise:", f.quoteExample(), tableName).suggestSQL()
	case f.hasOneValue():
		return askForSoleValue(ctx, f, key, columns, free)
	case f.whole != nil: // the entries have fields, and f.whole is all of them as one JSON value
		return askForWholeEntry(ctx, f, key, columns, free)
	case len(columns) == 0 && !keyCanBeWholeRow(key, free):
		return refuse("no column of table %s matches the data in %s", tableName, f.quoteExample()).suggestSQL()
	}
	return nil
}

// lacksDelta reports whether --as increments has no number to add, and --column wouldn't help.
func lacksDelta(f facts, columns []column) bool {
	if f.As != Increments {
		return false
	}

	isMapped := slices.ContainsFunc(columns, column.hasAmounts)
	mayBeInOtherMapping := f.isOneOfSeveral
	onlyNeedsColumn := f.hasOneValue() && len(columns) == 0 // askForSoleValue asks for one
	mayHaveDelta := isMapped || mayBeInOtherMapping || onlyNeedsColumn
	return !mayHaveDelta
}

// askForSoleValue is askForValue for entries that have a single value or score.
func askForSoleValue(ctx context.Context, f facts, key rowKey, columns []column, free []tableColumn) *refusal {
	sole := f.soleValue()
	if isValueMapped(sole, key, columns) {
		return nil
	}

	// A table such as likes(user_id, post_id, created_at) has no place for the value, unless that is a time.
	isJoinTable := len(key.columns) > 1 && lists.Every(free, isTime)
	if isJoinTable && !f.mapsWholeValue() && !sole.areTimes() {
		return nil
	}

	cause := askForColumn(ctx, f, key, sole, listColumnsForValue(f, sole, free))
	if len(cause.offers) == 0 {
		return cause.suggestSQL()
	}
	return cause
}

// askForWholeEntry is askForValue for entries with fields, which could all go into one column as JSON.
func askForWholeEntry(ctx context.Context, f facts, key rowKey, columns []column, free []tableColumn) *refusal {
	if isValueMapped(f.whole, key, columns) {
		return nil
	}

	// Unless the user asked for a JSON column with --column, it is a last resort.
	candidates := listColumnsForValue(f, f.whole, free)
	if f.mapsWholeValue() || needsJSONColumn(f, key, columns, free, candidates) {
		cause := askForColumn(ctx, f, key, f.whole, candidates)
		cause.reason += "\n" + renamedFieldHint
		return cause
	}
	return nil
}

// needsJSONColumn reports whether a row would get only its key, and that isn't enough. jsonColumns are the free
// columns that could hold a whole entry.
func needsJSONColumn(f facts, key rowKey, columns []column, free, jsonColumns []tableColumn) bool {
	if len(columns) > 0 {
		return false
	}
	couldStoreMore := len(jsonColumns) > 0 && len(listUnusedPieces(f, key, columns)) > 0
	return couldStoreMore || !keyCanBeWholeRow(key, free)
}

// isValueMapped reports whether a column receives the piece. A key column counts only if a non-key column is mapped
// as well. Otherwise the row would consist of its key alone, and the caller decides whether that is enough.
func isValueMapped(p *piece, key rowKey, columns []column) bool {
	if len(columns) == 0 {
		return false
	}
	return usesPiece(columns, p) || usesPiece(key.columns, p)
}

// keyCanBeWholeRow reports whether a row makes sense with only its key. It does if the key has several columns, as
// in likes(user_id, post_id), or if the table has no other column to fill.
func keyCanBeWholeRow(key rowKey, free []tableColumn) bool {
	return len(key.columns) > 1 || (len(key.columns) == 1 && len(free) == 0)
}

// listColumnsForValue returns the free columns that are intended for values like the piece's. If there are none, a
// single value falls back to any column that can store it, but a whole entry doesn't.
func listColumnsForValue(f facts, p *piece, free []tableColumn) []tableColumn {
	candidates := lists.Filter(free, func(c tableColumn) bool { return canStore(p, c) })
	isCounter := f.As == Increments || (f.As == Totals && !p.areTimes())
	if isCounter {
		candidates = lists.Filter(candidates, isPlainNumber)
	}

	intended := lists.Filter(candidates, p.suits)
	if len(intended) > 0 || p == f.whole {
		return intended
	}
	return candidates
}

// askForColumn offers the candidates as values of --column.
func askForColumn(ctx context.Context, f facts, key rowKey, p *piece, candidates []tableColumn) *refusal {
	cause := explainMissingColumn(f, p)
	which := resolve(choice[string]{
		options:        guessColumnsOfValue(ctx, f, key, p, candidates),
		question:       cause.reason,
		differsInNames: true,
	})
	return cause.suggestAnswers(f.Options, which, func(o *Options, name string) { o.Column = name })
}

// explainMissingColumn explains why a value is unmapped.
func explainMissingColumn(f facts, p *piece) *refusal {
	if err := value.RefuseSerialized(p.values[0]); err != nil {
		return refuse("the value %v", err)
	}

	named, _ := findNamedColumns(f, p)
	if len(named) > 0 && !canStore(p, named[0]) {
		c := named[0]
		return refuse("column %s has type %s, which can't store %s", quote(c.Name), quote(c.Declared), p.describe())
	}

	tableName := quote(f.table.name)
	if f.mapsWholeValue() {
		return refuse("table %s has no writable non-key column %s", tableName, quote(f.Column))
	}
	if p == f.whole {
		return refuse("no field of %s matches a column of table %s by name and type", f.quoteExample(), tableName)
	}
	firstEntry := quote(f.entries[0].describe())
	return refuse("which column of table %s stores the %s of %s?", tableName, p.name, firstEntry)
}
