package dialect

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// These limits apply to every database. Each is the lowest among the supported ones.
const (
	maxNameBytes  = 63
	maxKeyColumns = 16
	maxBMPRune    = 0xffff // the end of the Basic Multilingual Plane, and of three-byte UTF-8
)

// CheckName rejects names that can't be quoted the same way in every database. That includes question marks, which
// drivers that interpolate arguments would mistake for placeholders.
func CheckName(what, name string) error {
	if name == "" || len(name) > maxNameBytes || !utf8.ValidString(name) {
		return fmt.Errorf("%s name %q: must be 1 to %d bytes of UTF-8", what, name, maxNameBytes)
	}
	for _, r := range name {
		control := r < ' ' || r == '\x7f'
		if control || strings.ContainsRune("\"'`\\?$.;", r) || r > maxBMPRune {
			return fmt.Errorf("%s name %q: must not contain %q", what, name, r)
		}
	}
	if strings.HasSuffix(name, " ") {
		return fmt.Errorf("%s name %q: must not end with a space", what, name)
	}
	return nil
}

// CheckTableName validates a table name, which may be qualified with a schema. It also rejects reserved names.
func CheckTableName(full string) error {
	name := withoutSchema(full)
	if isReservedTable(name) {
		return fmt.Errorf("table name %q is reserved", full)
	}

	var schemaErr error
	if schema, _, isQualified := strings.Cut(full, "."); isQualified {
		schemaErr = CheckName("schema", schema)
	}
	return errors.Join(schemaErr, CheckName("table", name))
}

// isReservedTable reports whether a name has the prefix of Lockkeeper's own tables, or of any database's system
// tables.
func isReservedTable(name string) bool {
	name = strings.ToLower(name)
	for _, known := range servers {
		prefix := known.server.facts().reservedPrefix
		if prefix != "" && strings.HasPrefix(name, prefix) {
			return true
		}
	}
	return strings.HasPrefix(name, "lockkeeper_")
}

// Check validates a table definition without querying the database, and returns all problems joined. The other
// methods call it too.
func (db *DB) Check(t *Table) error {
	errs := []error{CheckTableName(t.Name), db.server.checkTable(t)}
	errs = append(errs, t.checkKeyWidth()...)
	errs = append(errs, t.checkColumns()...)
	return wrapError(fmt.Sprintf("flush: table %q", t.Name), errors.Join(errs...))
}

// checkKeyWidth checks the number of key columns, and how many of them come from the Redis key.
func (t *Table) checkKeyWidth() (errs []error) {
	keyWidth := len(t.Key)
	appendOnly := keyWidth == 0 && t.Write == Insert

	lacksKey := keyWidth == 0 && !appendOnly
	if lacksKey || keyWidth > maxKeyColumns {
		errs = append(errs, fmt.Errorf("%d key columns: there must be 1 to %d", keyWidth, maxKeyColumns))
	}

	lacksParent := t.ParentWidth < 1 && !appendOnly
	if lacksParent || t.ParentWidth > keyWidth {
		errs = append(errs, fmt.Errorf("%d of %d key columns come from the Redis key: there must be at least 1",
			t.ParentWidth, keyWidth))
	}
	return errs
}

// checkColumns checks the name and type of each column. The result has nil for the checks that passed.
func (t *Table) checkColumns() (errs []error) {
	seen := make(map[string]bool)
	for i, c := range slices.Concat(t.Key, t.Columns) {
		errs = append(errs, CheckName("column", c.Name))
		if i < len(t.Key) {
			errs = append(errs, t.checkKeyType(c))
		} else {
			errs = append(errs, c.checkType())
		}

		// Some databases ignore the case of names.
		lower := strings.ToLower(c.Name)
		switch {
		case lower == VersionColumn:
			errs = append(errs, fmt.Errorf("column %q is reserved: "+
				"the worker fills it if the table has it, so remove it from the mapping", c.Name))
		case seen[lower]:
			errs = append(errs, fmt.Errorf("column %q is mapped twice", c.Name))
		}
		seen[lower] = true
	}
	return errs
}

// checkType checks that a column's type is valid, and supports its merge rule.
func (c *Column) checkType() error {
	if err := c.Type.Check(); err != nil {
		return fmt.Errorf("column %q: %w", c.Name, err)
	}
	if !c.Merge.Accepts(c.Type.Kind) {
		return fmt.Errorf("column %q: merge: %s does not work with %s", c.Name, c.Merge, c.Type)
	}
	return nil
}

// checkKeyType checks that a column's type is valid, and allowed in the table's key.
func (t *Table) checkKeyType(c Column) error {
	if err := c.checkType(); err != nil {
		return err
	}
	kind := c.Type.Kind
	if kind.CanBeKey() {
		return nil
	}

	// Timestamps and booleans have several formats, so different Redis keys could refer to the same row. That is only
	// allowed if deleting a Redis key deletes no rows.
	if t.KeepsRows && (kind == value.Timestamp || kind == value.Bool) {
		return nil
	}
	return fmt.Errorf("column %q: %s can't be in a key", c.Name, c.Type)
}

// checkParents checks that all parents have the same number of values, between one and the number of key columns.
func (t *Table) checkParents(parents [][]any) error {
	for _, parent := range parents {
		if len(parent) == 0 || len(parent) > len(t.Key) || len(parent) != len(parents[0]) {
			return fmt.Errorf("flush: table %q: a key has %d values, "+
				"but the first key has %d and the table has %d key columns",
				t.Name, len(parent), len(parents[0]), len(t.Key))
		}
	}
	return nil
}

// checkWidths checks that rows have a value for each column.
func (t *Table) checkWidths(rows [][]any) error {
	for _, row := range rows {
		if width := len(t.Key) + len(t.Columns); len(row) != width {
			return fmt.Errorf("flush: table %q: row has %d values, expected %d", t.Name, len(row), width)
		}
	}
	return nil
}
