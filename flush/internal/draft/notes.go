package draft

import (
	"fmt"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
)

// listNotes returns the comments that end a mapping. The command repeats each WARNING on standard error.
func listNotes(m *mapping) []string {
	var notes []string
	if m.table != nil {
		notes = slices.Concat(noteUnmappedFields(m), noteUnmappedColumns(m))
	}
	if m.As == Queue && m.oldest.verdict == suggested { // nothing shows which end of the list is the oldest
		notes = append(notes, `WARNING: This file assumes that the application uses RPUSH. If it uses LPUSH, set "oldest: right", `+
			"or the entries will be written in reverse order.")
	}
	// "missing: keep" is enabled without a question only if the mapping is unable to delete rows.
	if m.missing.verdict == active && m.missing.assumed() == "keep" {
		notes = append(notes, "WARNING: Entries that are removed from Redis keep their rows. "+
			`Deleting them requires "write: upsert" and a key column for every placeholder.`)
	}
	if m.As.takes() {
		notes = append(notes, "Stop your old job before the first run, or both may write the same values. "+
			`If it does more than this mapping, such as subtracting or updating another column, use "sql".`)
	}
	if m.As == unspecified {
		notes = append(notes, "This mapping copies values and leaves them in Redis. If they are deltas or a queue, run init again with --as.")
	}
	return notes
}

func noteUnmappedFields(m *mapping) []string {
	unused := listUnusedPieces(m.facts, m.rowKey(), assumedColumns(m.columns))
	fields := namesOf(lists.Filter(unused, (*piece).isField))
	if !m.losesFields() {
		return noteNames(`Unmapped fields stay in Redis: %s. To write one, set it as a column's "field".`, fields)
	}
	if m.isReady() { // a file without questions gets a dry run, which reports the lost fields
		return nil
	}
	return noteNames("These fields are lost unless you map them, because take removes them from Redis: %s.", fields)
}

// noteUnmappedColumns names the columns that the mapping doesn't write, and those that it leaves NULL in inserted rows.
func noteUnmappedColumns(m *mapping) []string {
	const unchanged = "Unmapped columns are left unchanged: %s. Add any whose field is missing from the sample."
	columns := assumedColumns(m.columns)
	unmapped := m.table.freeColumns(m.rowKey().columns, columns)
	mayInsert := slices.ContainsFunc(m.write.options, func(o option[string]) bool { return o.value != update })
	if !mayInsert {
		return noteNames(unchanged, columnNames(unmapped))
	}

	var alwaysNull, sometimesNull, others []string
	for _, c := range unmapped {
		if defaultsToNull(c) {
			alwaysNull = append(alwaysNull, c.Name)
		} else {
			others = append(others, c.Name)
		}
	}
	for _, c := range columns {
		if c.isFromField() && len(c.from.values) < len(m.entries) && defaultsToNull(m.table.declared(c)) {
			sometimesNull = append(sometimesNull, c.name)
		}
	}
	warning := "WARNING: Inserted rows will have NULL in %s. If the application expects a value, map the column or give it a default in the database."
	hasUnmappedWholeEntry := m.whole != nil && !usesPiece(columns, m.whole) // no column stores all fields as JSON
	if m.losesFields() && hasUnmappedWholeEntry {
		warning += " If the sample missed a rare field for it, take discards that field."
	}
	return slices.Concat(
		noteNames(warning, alwaysNull),
		noteNames("WARNING: Some entries have no value for %s, so rows inserted for them will have NULL there.", sometimesNull),
		noteNames(unchanged, others),
	)
}

func defaultsToNull(c tableColumn) bool { return !c.HasDefault && !c.IsRequired }

// noteNames formats a note about the names, or returns nil if there are none.
func noteNames(format string, names []string) []string {
	if len(names) == 0 {
		return nil
	}
	return []string{fmt.Sprintf(format, quoteAll(lists.Head(names, maxFields)))}
}
