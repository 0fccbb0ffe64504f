package rows

import (
	"cmp"
	"fmt"
	"regexp"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// This file tells a flush which rows to delete when items disappear from a Redis key (Layout.OwnsEntries). For the
// hash cart:7 = {a: 1, b: 2} and the primary key (user, sku):
//
//	OwnerKey  (7)                 the hash owns every row of user 7
//	RowKeys   (7, "a"), (7, "b")  these rows stay, and the user's other rows are deleted
//
// RowKeys uses m.keysOnly, a second Mapper that has only the primary key columns.

// OwnerKey converts the parts of a Redis key to the primary key prefix that all its rows share. It rejects a part that
// is not in canonical format, such as 07 for an integer.
func (m *Mapper) OwnerKey(parts []string) ([]any, *BadValue) {
	owner := make([]any, m.OwnerWidth)
	for i := range owner {
		c := &m.columns[i]
		if c.origin != fromKeyPart {
			owner[i] = m.Constant(i)
			continue
		}

		converted, err := c.Type.Key(parts[c.index])
		if err != nil {
			return nil, &BadValue{Column: c.Name, Reason: fmt.Sprintf("part {%s}: %s", c.Field, err) + exceptHint}
		}
		owner[i] = converted
	}
	return owner, nil
}

// RowKeys returns the primary keys of an item's rows, even if its other columns are invalid. areKnown is false if the
// item may have stored rows whose primary keys can't be derived from it.
func (m *Mapper) RowKeys(it *Item) (primaryKeys [][]any, areKnown bool) {
	if m.expandsArray() {
		primaryKeys, bad := m.keysOnly.Rows(it)
		return primaryKeys, bad == nil
	}
	if m.keysOnly.readsValue() {
		return m.rowKeysFromValue(it)
	}

	primaryKey := make([]any, m.keyWidth)
	if bad := m.convertKeyFromNames(it, primaryKey); bad != nil {
		return nil, isKnownToHaveNoRow(it.Name, bad)
	}
	return [][]any{primaryKey}, true
}

// rowKeysFromValue implements RowKeys for a primary key that depends on the item's payload or score.
func (m *Mapper) rowKeysFromValue(it *Item) (primaryKeys [][]any, areKnown bool) {
	primaryKey := make([]any, m.keyWidth)
	bad := m.keysOnly.Row(it, nil, primaryKey)
	if !bad.IsRejected() { // bad is nil or only a warning
		return [][]any{primaryKey}, true
	}

	// A member can't be updated, so it was never valid. Judge it like an invalid hash field name.
	readsOnlyMember := it.Kind == Set || (it.Kind == SortedSet && m.keysOnly.scoreColumn() == noColumn)
	if readsOnlyMember {
		return nil, isKnownToHaveNoRow(it.Name, bad)
	}

	// A value or score may have been valid earlier, and produced a row whose primary key is now unknown.
	return nil, false
}

// convertKeyFromNames fills a primary key that depends only on constants, the Redis key and the item's name.
func (m *Mapper) convertKeyFromNames(it *Item, primaryKey []any) *BadValue {
	for i := range primaryKey {
		primaryKey[i] = m.Constant(i)
	}
	if bad := m.keysOnly.convertParts(fromKeyPart, m.Keys, it.Key, primaryKey); bad != nil {
		return bad
	}
	return m.keysOnly.convertName(it.Name, primaryKey)
}

// isKnownToHaveNoRow reports whether an item with an invalid name can be ignored when deciding which rows to delete.
//
//	Name       Column   Ignored
//	user-7     integer  no: the application may have changed its format, so row 7 must not be deleted
//	1.5, n/a   integer  yes: it can't be an ID in any format
//	__empty__  any      yes: it is a sentinel
func isKnownToHaveNoRow(name string, bad *BadValue) bool {
	expectsInteger := bad.column != nil && bad.column.isInteger()
	if expectsInteger && !bad.column.mayContainIntegerID(bad.text) {
		return true
	}
	return sentinelName.MatchString(name)
}

// mayContainIntegerID reports whether text could be a value of this integer column in another format.
func (c *Column) mayContainIntegerID(text string) bool {
	if textWithoutDigits.MatchString(text) {
		return false
	}
	if !plainNumber.MatchString(text) {
		return true // for example, user-7 or a binary encoding
	}

	// A number that the column rejects is a fraction or out of range.
	_, err := c.Type.Convert(text, c.Rules)
	return err == nil
}

var (
	sentinelName      = regexp.MustCompile(`^[\pL_-]*$`) // only letters, underscores and hyphens
	plainNumber       = regexp.MustCompile(`^-?\d+(\.\d+)?$`)
	textWithoutDigits = regexp.MustCompile(`^[ -/:-~]*$`) // printable ASCII except 0-9
)

// MayOwn reports whether a stored row can belong to one of the mapping's Redis keys, judging by the constants in its
// primary key prefix.
func (m *Mapper) MayOwn(row []any) bool { return m.HasConstantsOf(row[:m.OwnerWidth]) }

// HasConstantsOf reports whether row has the expected value in every primary key column that the mapping sets to a
// constant. row may be a prefix of the primary key.
func (m *Mapper) HasConstantsOf(row []any) bool {
	for i := range min(len(row), m.keyWidth) {
		if constant := m.Constant(i); constant != nil && !value.Equal(constant, row[i]) {
			return false
		}
	}
	return true
}

// EntryOf returns the name of the hash field or member that produces the given primary key. If the name can't be
// derived, it returns a description of the primary key.
func (m *Mapper) EntryOf(primaryKey []any) string {
	itemHasManyRows := m.expandsArray()
	itemsCanShareRow := m.CheckOwnRows() != nil
	if itemHasManyRows || itemsCanShareRow {
		return m.DescribeKey(primaryKey)
	}

	// Use the column that stores the whole name. Without one, composeText assembles the name from its parts.
	row := make([]any, m.Width())
	copy(row, primaryKey)
	name := m.composeText(row, m.wholeNameColumn(), fromNamePart)
	return cmp.Or(name, m.DescribeKey(primaryKey))
}
