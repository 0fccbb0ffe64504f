package dialect

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// A Sketch describes statements that write one entry to an existing table, for a user who may edit them.
type Sketch struct {
	Table        string
	Key, Columns []SketchColumn // without a Key, each entry makes a row

	// These follow the conditions of Key, and the assignments of Columns. They may be "".
	Condition, Assignment string
}

// A SketchColumn is a column with the expression for its value.
type SketchColumn struct {
	Name, Value string
	Kind        value.Kind
	Merge       value.Merge

	IsDay         bool // the value is a day, and the column has times
	IsOptional    bool // NULL leaves the column as it is
	IsOnlyInitial bool // only a new row gets the value
	KeepsDefault  bool // a new row begins with the table's default
}

// NewUUID returns the database's expression for a new UUID, or "" if it has none.
func (db *DB) NewUUID() string { return db.server.facts().newUUID }

// SpellSketch returns a statement that makes a missing row, and one that changes the row. Unlike an upsert, they need no
// unique index, and ask for the values of a new row only if there is none.
func (db *DB) SpellSketch(s *Sketch) (statements []string) {
	table := newTableInfo(db.server, &Table{Name: s.Table}).quotedName
	var names, values, conditions, assignments []string
	for i, c := range slices.Concat(s.Key, s.Columns) {
		name := db.server.quote(c.Name)
		if c.IsDay {
			c.Value = fmt.Sprintf(cmp.Or(db.server.facts().midnight, "%s"), c.Value)
		}
		if i < len(s.Key) {
			conditions = append(conditions, db.spellComparable(c, name)+" = "+db.spellComparable(c, c.Value))
		} else if !c.IsOnlyInitial {
			assignments = append(assignments, name+" = "+c.spellChange(name))
		}
		if c.Merge.Accumulates() {
			c.Value = "0"
		}
		if !c.KeepsDefault {
			names, values = append(names, name), append(values, c.Value)
		}
	}
	insert, condition := fmt.Sprintf("INSERT INTO %s (%s)\n", table, list(names)), joinFilled(append(conditions, s.Condition), " AND ")
	if condition == "" {
		return []string{insert + "VALUES (" + list(values) + ")"}
	}
	if len(names) > 0 {
		statements = append(statements, fmt.Sprintf("%sSELECT %s\nWHERE NOT EXISTS (SELECT 1 FROM %s WHERE %s)", insert, list(values), table, condition))
	}
	if changes := joinFilled(append(assignments, s.Assignment), ",\n  "); changes != "" {
		statements = append(statements, fmt.Sprintf("UPDATE %s\nSET %s\nWHERE %s", table, changes, condition))
	}
	return statements
}

// spellComparable returns an expression for a column of the key that is equal for all formats of a time.
func (db *DB) spellComparable(c SketchColumn, expression string) string {
	if c.Kind != value.Timestamp && c.Kind != value.Date {
		return expression
	}
	return fmt.Sprintf(cmp.Or(db.server.facts().comparableTime, "%s"), expression)
}

// spellChange returns the new value of a column that has a stored one.
func (c SketchColumn) spellChange(stored string) string {
	switch change := c.Merge.SQL(stored, c.Value); {
	case c.Merge.KeepsStored():
		return "coalesce(" + stored + ", " + c.Value + ")"
	case c.IsOptional:
		return "coalesce(" + change + ", " + stored + ")"
	default:
		return change
	}
}

func joinFilled(texts []string, separator string) string {
	return strings.Join(slices.DeleteFunc(texts, func(text string) bool { return text == "" }), separator)
}

// SpellChange returns the expression with which an UPDATE of SpellSketch would set a column.
func (db *DB) SpellChange(c SketchColumn) string { return c.spellChange(db.server.quote(c.Name)) }
