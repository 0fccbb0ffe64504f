package draft

import (
	"fmt"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
)

// Notes are written before the user has answered the file's questions, so they rely on each line's assumed value: the
// enabled option, or the first option of a question. m.As is the --as flag, which says what kind of data Redis holds.

// The notes that can end a mapping. Each %s stands for a list of field or column names.
const (
	assumesRPushNote = `WARNING: This file assumes that the application uses RPUSH. ` +
		`If it uses LPUSH, set "oldest: right", or the entries will be written in reverse order.`
	keepsRowsNote = "WARNING: Entries that are removed from Redis keep their rows. " +
		`Deleting them requires "write: upsert" and a key column for every placeholder.`
	stopOldJobNote = "Stop your old job before the first run, or both may write the same values. " +
		`If it does more than this mapping, such as subtracting or updating another column, use "sql".`
	copiesValuesNote = "This mapping copies values and leaves them in Redis. " +
		"If they are deltas or a queue, run init again with --as."

	keptFieldsNote = `Unmapped fields stay in Redis: %s. To write one, set it as a column's "field".`
	lostFieldsNote = "These fields are lost unless you map them, because take removes them from Redis: %s."

	unchangedNote  = "Unmapped columns are left unchanged: %s. Add any whose field is missing from the sample."
	alwaysNullNote = "WARNING: Inserted rows will have NULL in %s. " +
		"If the application expects a value, map the column or give it a default in the database."
	sometimesNullNote = "WARNING: Some entries have no value for %s, so rows inserted for them will have NULL there."
)

// listNotes returns the comments that end a mapping. The command repeats each WARNING on standard error.
func listNotes(m *mapping) []string {
	var notes []string
	if tableExists := m.table != nil; tableExists {
		notes = slices.Concat(notesOnUnmappedFields(m), notesOnUnmappedColumns(m))
	}

	// The "oldest" line is commented out if nothing shows which end of the list is the oldest.
	oldestIsCommentedOut := m.oldest.verdict == suggested
	if m.As == Queue && oldestIsCommentedOut {
		notes = append(notes, assumesRPushNote)
	}
	// "missing: keep" is enabled without a question only if the mapping is unable to delete rows.
	missingIsEnabled := m.missing.verdict == active
	if missingIsEnabled && m.missing.assumed() == "keep" {
		notes = append(notes, keepsRowsNote)
	}
	if m.As.takes() {
		notes = append(notes, stopOldJobNote)
	}
	if m.As == unspecified {
		notes = append(notes, copiesValuesNote)
	}
	return notes
}

// notesOnUnmappedFields says what happens to the fields that no column receives.
func notesOnUnmappedFields(m *mapping) []string {
	unused := listUnusedPieces(m.facts, m.rowKey(), assumedColumns(m.columns))
	fields := namesOf(lists.Filter(unused, (*piece).isField))
	if !m.losesFields() {
		return formatNote(keptFieldsNote, fields)
	}

	// A file without questions gets a dry run, which already reports the lost fields.
	if m.isReady() {
		return nil
	}
	return formatNote(lostFieldsNote, fields)
}

// notesOnUnmappedColumns names the columns that the mapping doesn't write, and those that it leaves NULL in
// inserted rows.
func notesOnUnmappedColumns(m *mapping) []string {
	mapped := assumedColumns(m.columns)
	// The "write" line may still be a question. Every option except "update" can insert rows.
	mayInsert := slices.ContainsFunc(m.write.options, func(o option[string]) bool { return o.value != update })

	var alwaysNull, unchanged []string
	for _, c := range m.table.freeColumns(m.rowKey().columns, mapped) {
		if mayInsert && defaultsToNull(c) {
			alwaysNull = append(alwaysNull, c.Name)
		} else {
			unchanged = append(unchanged, c.Name)
		}
	}

	if !mayInsert {
		return formatNote(unchangedNote, unchanged)
	}
	return slices.Concat(
		notesOnAlwaysNull(m, mapped, alwaysNull),
		notesOnSometimesNull(m, mapped),
		formatNote(unchangedNote, unchanged),
	)
}

// notesOnAlwaysNull warns about the named columns, which are NULL in every inserted row.
func notesOnAlwaysNull(m *mapping, mapped []column, names []string) []string {
	format := alwaysNullNote

	// A field that the sample missed is written only if some column stores the whole entry as JSON.
	// m.whole is the piece for that JSON, or nil if the layout has none.
	skipsUnknownFields := m.whole != nil && !usesPiece(mapped, m.whole)
	if m.losesFields() && skipsUnknownFields {
		format += " If the sample missed a rare field for it, take discards that field."
	}
	return formatNote(format, names)
}

// notesOnSometimesNull warns about the mapped columns whose field is missing from some entries.
func notesOnSometimesNull(m *mapping, mapped []column) []string {
	var names []string
	for _, c := range mapped {
		isSometimesMissing := c.isFromField() && len(c.from.values) < len(m.entries)
		if isSometimesMissing && defaultsToNull(m.table.declared(c)) {
			names = append(names, c.name)
		}
	}
	return formatNote(sometimesNullNote, names)
}

func defaultsToNull(c tableColumn) bool { return !c.HasDefault && !c.IsRequired }

// formatNote returns one note about the names, or no note if there are none. It lists at most maxFields names.
func formatNote(format string, names []string) []string {
	if len(names) == 0 {
		return nil
	}
	quoted := quoteAll(lists.Head(names, maxFields))
	return []string{fmt.Sprintf(format, quoted)}
}
