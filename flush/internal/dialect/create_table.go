package dialect

import (
	"fmt"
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
	body := strings.Join(db.tableElements(p), ",\n  ")
	options := db.server.facts().tableOptions
	return fmt.Sprintf("CREATE TABLE IF NOT EXISTS %s (\n  %s\n)%s;\n", p.quotedName, body, options)
}

// tableElements returns the lines within the parentheses of CREATE TABLE: the columns, then the primary key.
func (db *DB) tableElements(p *plan) []string {
	var lines []string
	primaryKey := commaList(p.keyColumns(len(p.table.Key)))

	// An append-only mapping has no key, so its table gets an auto-increment one.
	if len(p.table.Key) == 0 {
		primaryKey = db.server.quote(automaticIDName(p.table))
		lines = append(lines, primaryKey+" "+db.server.facts().automaticID)
	}

	for i, column := range p.columns {
		definition := defineColumn(db.server, column, p.isKeyColumn(i))
		lines = append(lines, definition+db.server.columnConstraint(column))
	}

	version := Column{Name: VersionColumn, Type: value.Type{Kind: value.Int64}, NotNull: true}
	lines = append(lines, defineColumn(db.server, version, false)+" DEFAULT 0")

	return append(lines, "PRIMARY KEY ("+primaryKey+")")
}

// automaticIDName returns the name for an auto-increment primary key: id, unless the mapping uses that name.
func automaticIDName(t *Table) string {
	for _, column := range t.Columns {
		if strings.EqualFold(column.Name, "id") {
			return "lockkeeper_id"
		}
	}
	return "id"
}

// defineColumn returns a column definition for CREATE TABLE or ADD COLUMN, such as "score" bigint NOT NULL.
func defineColumn(s server, c Column, inKey bool) string {
	text := s.quote(c.Name) + " " + s.columnType(c.Type, inKey)
	if inKey || c.NotNull {
		text += " NOT NULL"
	}
	return text
}
