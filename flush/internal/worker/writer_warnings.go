package worker

import (
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// Some mistakes in a mapping produce rows that the database accepts. The worker writes them, and logs a warning.

// warnOfUnits warns once per column about timestamps near 1970, which suggest that the mapping has the wrong
// time unit.
func (w *writer) warnOfUnits(change *batch.Change) {
	table := change.Route.Table
	firstRow := change.Cells
	if len(change.Set) > 0 {
		firstRow = change.Set[0]
	}
	// A row has the cells of the primary key first, and then one for each of table.Columns.
	if len(firstRow) <= len(table.Key) {
		return
	}

	for i, cell := range firstRow[len(table.Key):] {
		column := &table.Columns[i]
		timestamp, isTime := cell.(time.Time)
		if !isTime || column.Type.Unit <= value.Seconds {
			continue
		}
		likelyUnit := column.Type.GuessUnit(timestamp, time.Now())
		if hasGuess := likelyUnit != value.RFC3339; !hasGuess {
			continue
		}

		const message = "a time is stored as one of 1970; " +
			"if the application counts in another unit, correct the type in the mapping and resync"
		mapping := change.Route.Name
		w.job.WarnOnce(mapping+" "+column.Name, message,
			"table", mapping,
			"column", column.Name,
			"key", change.Mark.Key,
			"type", column.Type.String(),
			"likely", "timestamp("+likelyUnit.String()+")")
	}
}

// warnOfSimilarFields warns once per column that its field is missing but may exist under a similar name.
func (w *writer) warnOfSimilarFields(warnings []batch.Parking) {
	const message = "a column gets NULL or its default, although the key has something with a similar name; " +
		"if that is the field, correct the mapping and resync"
	for _, p := range warnings {
		w.job.WarnOnce(p.Table+" "+p.Column, message,
			"table", p.Table, "column", p.Column, "key", p.Name(), "reason", p.Reason)
	}
}

// warnOfUndecidedPolicies warns once per table that the worker couldn't rule out being shut out of it.
func (w *writer) warnOfUndecidedPolicies() {
	if w.sink.SQL == nil {
		return
	}
	const message = "can't tell whether row-level security hides all rows of a table, because the search for a visible " +
		"row failed or took over a second; check that this role sees its rows, because updates of hidden rows can be discarded"
	for _, table := range w.sink.SQL.Tables.UndecidedTables() {
		w.job.WarnOnce(table, message, "table", table)
	}
}
