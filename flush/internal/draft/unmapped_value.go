package draft

import (
	"context"
	"fmt"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// This file asks where to store data that matches no column. The user answers with --column, which names the column
// for an entry's single value, such as 42, or for all of its fields as JSON, such as {"name":"ann","age":30}.
//
// Throughout, columns are the non-key columns mapped so far, and free are the writable columns still unmapped.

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
		return askForJSONColumn(ctx, f, key, columns, free)
	case len(columns) == 0 && !keyAloneMakesRow(key, free):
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
	mayBeInOtherMapping := f.isOneOfSeveralMappings         // the sample was split into one mapping per column
	onlyNeedsColumn := f.hasOneValue() && len(columns) == 0 // askForSoleValue asks for one
	mayHaveDelta := isMapped || mayBeInOtherMapping || onlyNeedsColumn
	return !mayHaveDelta
}

// askForSoleValue is askForValue for entries that have a single value or score.
func askForSoleValue(ctx context.Context, f facts, key rowKey, columns []column, free []tableColumn) *refusal {
	sole := f.soleValue()
	hasNonKeyColumn := len(columns) > 0
	if hasNonKeyColumn && isValueMapped(sole, key, columns) {
		return nil
	}
	if canOmitSoleValue(f, key, free) {
		return nil
	}

	refused := askForColumn(ctx, f, key, sole, listColumnsForValue(f, sole, free))
	if len(refused.offers) == 0 {
		return refused.suggestSQL()
	}
	return refused
}

// canOmitSoleValue reports whether the table is a join table with no place for the value. For example,
// likes(user_id, post_id, created_at) has a place for a time, but not for the value 1.
func canOmitSoleValue(f facts, key rowKey, free []tableColumn) bool {
	if f.hasColumnFlag() {
		return false
	}
	isJoinTable := len(key.columns) > 1 && lists.Every(free, isTime)
	return isJoinTable && !f.soleValue().areTimes()
}

// askForJSONColumn is askForValue for entries with fields, which could all go into one column as JSON.
func askForJSONColumn(ctx context.Context, f facts, key rowKey, columns []column, free []tableColumn) *refusal {
	entryAsJSON := f.whole
	hasNonKeyColumn := len(columns) > 0
	if hasNonKeyColumn && isValueMapped(entryAsJSON, key, columns) {
		return nil
	}

	candidates := listColumnsForValue(f, entryAsJSON, free)
	if f.hasColumnFlag() || shouldOfferJSONColumn(f, key, columns, free, candidates) {
		refused := askForColumn(ctx, f, key, entryAsJSON, candidates)
		refused.reason += "\n" + renamedFieldHint
		return refused
	}
	return nil
}

// shouldOfferJSONColumn reports whether to ask for a JSON column, the last resort for a row that gets only its key.
func shouldOfferJSONColumn(f facts, key rowKey, columns []column, free, jsonColumns []tableColumn) bool {
	if len(columns) > 0 {
		return false
	}
	if keyAloneMakesRow(key, free) {
		// Ask only if a JSON column could keep data that would otherwise be left out.
		return len(jsonColumns) > 0 && len(listUnusedPieces(f, key, columns)) > 0
	}
	return true
}

// isValueMapped reports whether a key or non-key column receives the piece.
func isValueMapped(p *piece, key rowKey, columns []column) bool {
	return usesPiece(columns, p) || usesPiece(key.columns, p)
}

// keyAloneMakesRow reports whether a row makes sense with only its key. It does if the key has several columns, as
// in likes(user_id, post_id), or if the table has no other column to fill.
func keyAloneMakesRow(key rowKey, free []tableColumn) bool {
	return len(key.columns) > 1 || (len(key.columns) == 1 && len(free) == 0)
}

// listColumnsForValue returns the free columns that are intended for values like the piece's. If there are none, a
// single value falls back to any column that can store it, but an entry as JSON doesn't.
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

// askForColumn returns a refusal that says why p has no column, and suggests the candidates for --column.
func askForColumn(ctx context.Context, f facts, key rowKey, p *piece, candidates []tableColumn) *refusal {
	reason := explainMissingColumn(f, p)
	answers := resolve(choice[string]{
		options:        guessColumnsOfValue(ctx, f, key, p, candidates),
		question:       reason,
		differsInNames: true,
	})
	refused := &refusal{reason: reason}
	return refused.suggestAnswers(f.Options, answers, func(o *Options, name string) { o.Column = name })
}

// explainMissingColumn explains why a value is unmapped.
func explainMissingColumn(f facts, p *piece) string {
	if err := value.RefuseSerialized(p.values[0]); err != nil {
		return fmt.Sprintf("the value %v", err)
	}

	named, _ := findNamedColumns(f, p)
	if len(named) > 0 && !canStore(p, named[0]) {
		c := named[0]
		return fmt.Sprintf("column %s has type %s, which can't store %s",
			quote(c.Name), quote(c.Declared), p.describe())
	}

	tableName := quote(f.table.name)
	if f.hasColumnFlag() {
		return fmt.Sprintf("table %s has no writable non-key column %s", tableName, quote(f.Column))
	}
	if p == f.whole {
		return fmt.Sprintf("no field of %s matches a column of table %s by name and type", f.quoteExample(), tableName)
	}
	firstEntry := quote(f.entries[0].describe())
	return fmt.Sprintf("which column of table %s stores the %s of %s?", tableName, p.name, firstEntry)
}
