package dialect

import "strings"

// Describe returns the statements that write and delete the rows of one key, for display.
func (db *DB) Describe(t *Table) string {
	p, err := db.cachedPlan(t)
	if err != nil {
		return ""
	}
	note := ""
	for _, c := range t.Columns {
		if c.Merge.KeepsStored() {
			note = "-- The UPDATE leaves out a column with merge: " + string(c.Merge) + " unless it is NULL.\n"
		}
	}
	return note + strings.Join(writeStatements(p), ";\n") + ";\n"
}

// writeStatements returns the statements that write the rows of one key, followed by the DELETE if there is one.
func writeStatements(p *plan) (texts []string) {
	s := p.server
	t := p.table
	if !t.IsMirror() && t.Write != Insert && len(t.Columns) > 0 {
		texts = append(texts, s.updateSQL(p, 1))
	}
	if t.Write != Update {
		texts = append(texts, s.insertSQL(p, 1, expectedConflictAction(p)))
	}
	if t.deletesRows() {
		excludesVersion := p.isVersioned && t.hasRowSets()
		texts = append(texts, s.deleteSQL(p, t.ParentWidth, 1, excludesVersion))
	}
	return texts
}

// expectedConflictAction returns how the table's INSERT normally treats an existing row.
func expectedConflictAction(p *plan) onConflict {
	if p.table.IsMirror() {
		return updateOnConflict
	}
	canSkipExisting := p.canInsertBlindly || p.readAt.IsZero() // assumed until the catalog has been read
	if p.table.onlyInserts() && len(p.table.Key) > 0 && canSkipExisting {
		return skipOnConflict
	}
	return failOnConflict
}
