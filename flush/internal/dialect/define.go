package dialect

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// These limits hold for every database. Each is the smallest that one of them has.
const maxNameBytes, maxKeyColumns = 63, 16

// CheckName refuses names that can't be quoted in the same way everywhere. Drivers that put
// arguments into the text would take a question mark for a parameter.
func CheckName(what, name string) error {
	if name == "" || len(name) > maxNameBytes || !utf8.ValidString(name) {
		return fmt.Errorf("%s name %q: 1 to %d bytes of UTF-8", what, name, maxNameBytes)
	}
	for _, r := range name {
		if r < ' ' || r == 0x7f || strings.ContainsRune("\"'`\\?$.;", r) || r > 0xffff {
			return fmt.Errorf("%s name %q: it can't have a %q", what, name, r)
		}
	}
	if strings.HasSuffix(name, " ") {
		return fmt.Errorf("%s name %q: it can't end with a space", what, name)
	}
	return nil
}

// CheckTableName also accepts a schema before the name.
func CheckTableName(full string) error {
	schema, name, found := strings.Cut(full, ".")
	if !found {
		schema, name = "public", full
	}
	lower := strings.ToLower(name)
	isReserved := strings.HasPrefix(lower, "lockkeeper_")
	for _, known := range servers {
		prefix := known.server.facts().reservedPrefix
		isReserved = isReserved || (prefix != "" && strings.HasPrefix(lower, prefix))
	}
	if isReserved {
		return fmt.Errorf("table name %q is reserved", full)
	}
	return errors.Join(CheckName("schema", schema), CheckName("table", name))
}

// Check returns every reason why this database can't have the table, joined, or nil. It does
// not ask the database. The other methods call Check too.
func (db *DB) Check(t *Table) error {
	errs := []error{CheckTableName(t.Name), db.server.checkTable(t)}
	isLog := len(t.Key) == 0 && t.Write == Insert
	if (len(t.Key) == 0 && !isLog) || len(t.Key) > maxKeyColumns {
		errs = append(errs, fmt.Errorf("%d key columns: there must be 1 to %d", len(t.Key), maxKeyColumns))
	}
	if (t.Parent < 1 && !isLog) || t.Parent > len(t.Key) {
		errs = append(errs, fmt.Errorf("%d of %d key columns name the Redis key: it must be at least 1", t.Parent, len(t.Key)))
	}
	seen := map[string]bool{VersionColumn: true}
	for i, c := range slices.Concat(t.Key, t.Columns) {
		errs = append(errs, CheckName("column", c.Name), t.checkType(c, i < len(t.Key)))
		// Some databases ignore the case of names.
		lower := strings.ToLower(c.Name)
		switch {
		case lower == VersionColumn:
			errs = append(errs, fmt.Errorf("column %q is reserved: the worker fills it if the table has it, so remove it from the mapping", c.Name))
		case seen[lower]:
			errs = append(errs, fmt.Errorf("column %q is there twice", c.Name))
		}
		seen[lower] = true
	}
	return describeFailure(fmt.Sprintf("flush: table %q", t.Name), errors.Join(errs...))
}

// CreateTable returns the statement that creates the table if it does not exist, with a
// semicolon and a newline at the end. It returns "" for a table that Check refuses.
func (db *DB) CreateTable(t *Table) string {
	p, err := db.cachedPlan(t)
	if err != nil {
		return ""
	}
	var b strings.Builder
	b.WriteString("CREATE TABLE IF NOT EXISTS " + p.name + " (\n")
	key := list(p.keyColumns(len(t.Key)))
	if key == "" {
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

// defineColumn returns a column for CREATE TABLE and ADD COLUMN.
func defineColumn(s server, c Column, inKey bool) string {
	text := s.quote(c.Name) + " " + s.columnType(c.Type, inKey)
	if inKey || c.NotNull {
		text += " NOT NULL"
	}
	return text
}
