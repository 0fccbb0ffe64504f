package dialect

import (
	"slices"
	"strings"
)

// Describe returns the statements that write and delete the rows of one key, for display.
func (db *DB) Describe(t *Table) string {
	p, err := db.cachedPlan(t)
	if err != nil {
		return ""
	}
	return keptValueComment(t) + strings.Join(writeStatements(p), ";\n") + ";\n"
}

// keptValueComment returns a SQL comment about the last merge that keeps a stored value, if the table has one.
func keptValueComment(t *Table) string {
	for _, c := range slices.Backward(t.Columns) {
		if c.Merge.KeepsStored() {
			return "-- The UPDATE leaves out a column with merge: " + string(c.Merge) + " unless it is NULL.\n"
		}
	}
	return ""
}

// writeStatements returns the statements that write the rows of one key, followed by the DELETE if there is one.
func writeStatements(p *plan) (texts []string) {
	const rowCount = 1
	table := p.table

	// A mirror needs no UPDATE, because its INSERT is an upsert.
	updatesColumns := table.Write != Insert && len(table.Columns) > 0
	if updatesColumns && !table.IsMirror() {
		texts = append(texts, p.server.updateSQL(p, rowCount))
	}
	if table.Write != Update {
		texts = append(texts, p.server.insertSQL(p, rowCount, expectedConflictAction(p)))
	}
	if table.deletesRows() {
		excludesVersion := p.isVersioned && table.hasRowSets()
		texts = append(texts, p.server.deleteSQL(p, table.ParentWidth, rowCount, excludesVersion))
	}
	return texts
}

// expectedConflictAction returns how the table's INSERT normally treats an existing row.
func expectedConflictAction(p *plan) onConflict {
	if p.table.IsMirror() {
		return updateOnConflict
	}

	// Until the catalog says otherwise, assume that an INSERT can skip existing rows without a lookup.
	catalogIsUnread := p.readAt.IsZero()
	canSkipExisting := p.canInsertBlindly || catalogIsUnread
	if p.table.onlyInserts() && len(p.table.Key) > 0 && canSkipExisting {
		return skipOnConflict
	}
	return failOnConflict
}
