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

func (t *Table) checkType(c Column, inKey bool) error {
	err := c.Type.Check()
	switch {
	case err != nil:
		return fmt.Errorf("column %q: %w", c.Name, err)
	case !c.Merge.Accepts(c.Type.Kind):
		return fmt.Errorf("column %q: merge: %s does not work with %s", c.Name, c.Merge, c.Type)
	case t.KeepsRows && (c.Type.Kind == value.Timestamp || c.Type.Kind == value.Bool):
	case inKey && !c.Type.Kind.InKey():
		return fmt.Errorf("column %q: %s can't be in a key", c.Name, c.Type)
	}
	return nil
}

// checkParents checks that parents fit the key.
func (t *Table) checkParents(parents [][]any) error {
	for _, parent := range parents {
		if len(parent) == 0 || len(parent) > len(t.Key) || len(parent) != len(parents[0]) {
			return fmt.Errorf("flush: table %q: a key of %d values beside one of %d, for %d key columns",
				t.Name, len(parent), len(parents[0]), len(t.Key))
		}
	}
	return nil
}

// checkWidths checks that rows have a value for each column.
func (t *Table) checkWidths(rows [][]any) error {
	for _, row := range rows {
		if width := len(t.Key) + len(t.Columns); len(row) != width {
			return fmt.Errorf("flush: table %q: a row of %d values, not %d", t.Name, len(row), width)
		}
	}
	return nil
}
