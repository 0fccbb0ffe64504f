package dialect

import "strings"

// Describe returns the statements that write and delete the rows of one key, as text for people.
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
	return note + strings.Join(writeTexts(p), ";\n") + ";\n"
}

// writeTexts returns the statements that write the rows of one key, and last the one that deletes them.
func writeTexts(p *plan) (texts []string) {
	s, t := p.server, p.table
	if !t.IsMirror() && t.Write != Insert && len(t.Columns) > 0 {
		texts = append(texts, s.updateText(p, 1))
	}
	switch {
	case t.IsMirror():
		texts = append(texts, s.insertText(p, 1, changeRow))
	case t.Write == Update:
	case t.onlyInserts() && len(t.Key) > 0 && (p.mayProposeRows || p.readAt.IsZero()):
		texts = append(texts, s.insertText(p, 1, leaveRow))
	default:
		texts = append(texts, s.insertText(p, 1, refuseRow))
	}
	if t.deletesRows() {
		texts = append(texts, s.deleteText(p, t.Parent, 1, p.isVersioned && t.Parent < len(t.Key)))
	}
	return texts
}
