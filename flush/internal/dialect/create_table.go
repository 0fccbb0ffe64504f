package dialect

import (
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// CreateTable returns the statement that creates the table if it does not exist, with a
// semicolon and a newline at the end. It returns "" for a table that Check rejects.
func (db *DB) CreateTable(t *Table) string {
	p, err := db.cachedPlan(t)
	if err != nil {
		return ""
	}
	var b strings.Builder
	b.WriteString("CREATE TABLE IF NOT EXISTS " + p.quotedName + " (\n")
	key := list(p.keyColumns(len(t.Key)))
	if key == "" { // an append-only mapping has no key, so the table gets an auto-increment one
		key = db.server.quote("id")
		if slices.ContainsFunc(t.Columns, func(c Column) bool { return strings.EqualFold(c.Name, "id") }) {
			key = db.server.quote("lockkeeper_id")
		}
		b.WriteString("  " + key + " " + db.server.facts().automaticID + ",\n")
	}
	for i, c := range p.columns {
		b.WriteString("  " + defineColumn(db.server, c, i < len(t.Key)) + db.server.columnConstraint(c) + ",\n")
	}
	version := Column{Name: VersionColumn, Type: value.Type{Kind: value.Int64}, NotNull: true}
	b.WriteString("  " + defineColumn(db.server, version, false) + " DEFAULT 0,\n")
	b.WriteString("  PRIMARY KEY (" + key + ")\n")
	b.WriteString(")" + db.server.facts().tableOptions + ";\n")
	return b.String()
}

// defineColumn returns a column definition for CREATE TABLE or ADD COLUMN, such as "score" bigint NOT NULL.
func defineColumn(s server, c Column, inKey bool) string {
	text := s.quote(c.Name) + " " + s.columnType(c.Type, inKey)
	if inKey || c.NotNull {
		text += " NOT NULL"
	}
	return text
}
