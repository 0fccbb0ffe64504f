package rows

import (
	"maps"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// CompareKeys orders two primary keys. b may also be a full row, which starts with its primary key.
func CompareKeys(a, b []any) int { return slices.CompareFunc(a, lists.Head(b, len(a)), value.Compare) }

// A Difference is a column whose value in Redis differs from the stored one. Both values are formatted for display.
type Difference struct{ Column, Redis, Database string }

// CompareRow returns the differences between the expected row and the stored row. It skips columns that default to the
// current time.
func (m *Mapper) CompareRow(want, stored []any) []Difference {
	var differences []Difference
	for i := range stored {
		c := m.resolved(i)
		if c.Now != nil || c.equal(want[i], stored[i]) {
			continue
		}
		differences = append(differences, Difference{
			Column:   m.describeColumnOfRow(c, want),
			Redis:    value.Show(want[i]),
			Database: showStored(stored[i]),
		})
	}
	return differences
}

// describeColumnOfRow names a column. If a Redis key can have several rows, it also says which one is meant, as
// in `score of member "ann"`.
func (m *Mapper) describeColumnOfRow(c *resolvedColumn, row []any) string {
	if m.hasElementColumn() || m.expandsArray() {
		return c.Name + " of " + m.DescribeRow(row)
	}
	return c.Name
}

// showStored formats a stored value for display.
func showStored(stored any) string {
	// A dry run ("flush plan") only simulates its inserts, so it doesn't know the defaults that they would store.
	if _, isAbsent := stored.(value.Absent); isAbsent {
		return "DEFAULT"
	}
	return value.Show(stored)
}

// equal reports whether two values of the column are equivalent.
func (c *resolvedColumn) equal(want, stored any) bool {
	// Timestamps are compared in the time zone in which the column stores them.
	localWant := value.ToWallClock(want, c.StoredIn)
	localStored := value.ToWallClock(stored, c.StoredIn)
	if value.Equal(localWant, localStored) {
		return true
	}

	// value.Equal doesn't cover every type, for example value.Absent.
	if reflect.DeepEqual(want, stored) {
		return true
	}
	return c.origin == fromScore && isSameScore(want, stored)
}

// isSameScore reports whether two strings represent the same score. Rows from older releases have the score as Redis
// formatted it, and Redis before 7.2 formats 0.1 as 0.10000000000000001.
func isSameScore(want, stored any) bool {
	wantText, _ := want.(string)
	storedText, _ := stored.(string)
	wantScore, wantErr := strconv.ParseFloat(wantText, 64)
	storedScore, storedErr := strconv.ParseFloat(storedText, 64)
	return wantErr == nil && storedErr == nil && wantScore == storedScore
}

// PairRows matches the expected rows of a Redis key with its stored rows. pairs[i] is the stored row for want[i], or
// nil. surplus holds the stored rows without a match.
func (m *Mapper) PairRows(want, stored [][]any) (pairs, surplus [][]any) {
	switch {
	case m.expandsArray() && stored != nil:
		// The rows of a JSON array are looked up by their primary keys, so stored is already aligned with want.
		return stored, nil
	case !m.hasElementColumn() && len(stored) > 0:
		// The Redis key has only one row.
		return stored[:1], nil
	}
	return m.pairByElement(want, stored)
}

// pairByElement implements PairRows by matching rows that have the same member, list index or stream entry ID.
func (m *Mapper) pairByElement(want, stored [][]any) (pairs, surplus [][]any) {
	unpaired := make(map[string][]any, len(stored))
	for _, row := range stored {
		unpaired[m.elementID(row)] = row
	}

	pairs = make([][]any, len(want))
	for i, row := range want {
		id := m.elementID(row)
		pairs[i] = unpaired[id]
		delete(unpaired, id)
	}

	for _, id := range slices.Sorted(maps.Keys(unpaired)) {
		surplus = append(surplus, unpaired[id])
	}
	return pairs, surplus
}

// elementID identifies a row among the rows of one Redis key.
func (m *Mapper) elementID(row []any) string {
	if !m.hasElementColumn() {
		return ""
	}
	// Neither form is unique alone: Show truncates long strings, and PlainText returns "" for a time or a bool.
	return value.Show(row[m.elementColumn]) + value.PlainText(row[m.elementColumn])
}

// DescribeRow returns a phrase for messages, such as `member "ann"`, that distinguishes a row from the other rows of
// its Redis key.
func (m *Mapper) DescribeRow(row []any) string {
	if m.expandsArray() && m.keyWidth > 0 {
		return "the row " + m.DescribeKey(row)
	}
	if !m.hasElementColumn() {
		return "a row"
	}
	return m.ElementField + " " + value.Show(row[m.elementColumn])
}

// DescribeKey formats a row's primary key for messages.
func (m *Mapper) DescribeKey(row []any) string {
	key := make([]string, m.keyWidth)
	for i := range key {
		key[i] = m.columns[i].Name + " = " + value.Show(row[i])
	}
	return strings.Join(key, " and ")
}

// KeyID encodes a primary key as a unique string.
func KeyID(key []any) string {
	id := make([]byte, 0, 64)
	for _, v := range key {
		text := value.PlainText(v)
		if text == "" { // PlainText doesn't format a time or a bool
			text = value.Show(v)
		}
		id = appendLengthPrefixed(id, text)
	}
	return string(id)
}
