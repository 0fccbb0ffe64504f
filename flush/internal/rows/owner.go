package rows

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// With Layout.OwnsEntries, the leading primary key columns identify the Redis key that owns a row. Each is a key part
// or a constant. The remaining primary key columns distinguish the rows of that Redis key.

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
		var err error
		owner[i], err = c.Type.Key(parts[c.index])
		if err != nil {
			return nil, &BadValue{Column: c.Name, Reason: fmt.Sprintf("part {%s}: %s", c.Field, err)}
		}
	}
	return owner, nil
}

// RowKeys returns the primary keys of an item's rows, even if its other columns are invalid. areKnown is false if the
// item may have stored rows whose primary keys can't be derived from it.
func (m *Mapper) RowKeys(it *Item) (keys [][]any, areKnown bool) {
	keysOnly := m.keysOnly
	if m.expandsArray() {
		keys, bad := keysOnly.Rows(it)
		return keys, bad == nil
	}
	key := make([]any, m.keyWidth)
	if keysOnly.readsValue() {
		if bad := keysOnly.Row(it, nil, key); bad.IsRejected() {
			// A value or score may have been valid earlier, and produced a row whose primary key is now unknown. A member
			// never changes, so an invalid one has no row, unless it replaced the same ID in another format.
			keyIsMember := it.Kind == Set || (it.Kind == SortedSet && keysOnly.scoreColumn() == noColumn)
			return nil, keyIsMember && !mayBeReformattedID(it.Name, bad)
		}
		return [][]any{key}, true
	}
	if bad := m.convertKeyFromNames(it, key); bad != nil {
		return nil, !mayBeReformattedID(it.Name, bad)
	}
	return [][]any{key}, true
}

// convertKeyFromNames fills a primary key that depends only on constants, the Redis key and the item's name.
func (m *Mapper) convertKeyFromNames(it *Item, key []any) *BadValue {
	for i := range key {
		key[i] = m.Constant(i)
	}
	if bad := m.keysOnly.convertParts(fromKeyPart, m.Keys, it.Key, key); bad != nil {
		return bad
	}
	return m.keysOnly.convertName(it.Name, key)
}

// mayBeReformattedID reports whether a rejected name could be a new format for an existing row's ID, such as user-7 for 7.
// That is only ruled out for a sentinel such as __empty__, and for a value that can't represent an integer ID.
func mayBeReformattedID(name string, bad *BadValue) bool {
	if c := bad.column; c != nil && c.isInteger() {
		if textWithoutDigits.MatchString(bad.text) {
			return false
		}
		_, err := c.Type.Convert(bad.text, c.Rules)
		isFractionOrOutOfRange := err != nil && plainNumber.MatchString(bad.text)
		if isFractionOrOutOfRange {
			return false
		}
	}
	return !sentinelName.MatchString(name)
}

var (
	sentinelName      = regexp.MustCompile(`^[\pL_-]*$`) // only letters, underscores and hyphens
	plainNumber       = regexp.MustCompile(`^-?\d+(\.\d+)?$`)
	textWithoutDigits = regexp.MustCompile(`^[ -/:-~]*$`) // printable ASCII except 0-9
)

// MayOwn reports whether a stored row can belong to one of the mapping's Redis keys, judging by the constants in its
// primary key prefix.
func (m *Mapper) MayOwn(row []any) bool { return m.HasConstantsOf(row[:m.OwnerWidth]) }

// EntryOf returns the name of the hash field or member that produces the given primary key. If the name can't be
// derived, it returns a description of the primary key.
func (m *Mapper) EntryOf(key []any) string {
	// The name can only be rebuilt if items and rows correspond one to one.
	if m.expandsArray() || m.CheckOwnRows() != nil {
		return m.DescribeKey(key)
	}
	row := slices.Concat(key, make([]any, m.Width()-len(key)))
	return cmp.Or(m.composeText(row, m.findColumn(fromName, 0), fromNamePart), m.DescribeKey(key))
}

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
