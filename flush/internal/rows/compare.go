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
func CompareKeys(a, b []any) int {
	for i := range a {
		if c := value.Compare(a[i], b[i]); c != 0 {
			return c
		}
	}
	return 0
}

// A Difference is a column whose value in Redis differs from the stored one. Both values are formatted for display.
type Difference struct{ Column, Redis, Database string }

// CompareRow returns the differences between the expected row and the stored row. It skips columns that default to the
// current time.
func (m *Mapper) CompareRow(want, stored []any) (list []Difference) {
	for i := range stored {
		c := m.resolved(i)
		if c.Now != nil || c.equal(want[i], stored[i]) {
			continue
		}
		d := Difference{Column: c.Name, Redis: value.Show(want[i]), Database: value.Show(stored[i])}
		if m.hasElementColumn() || m.expandsArray() {
			d.Column += " of " + m.DescribeRow(want)
		}
		if stored[i] == (value.Absent{}) {
			// A dry run ("flush plan") only simulated inserting this row, so the value of the default is unknown.
			d.Database = "DEFAULT"
		}
		list = append(list, d)
	}
	return list
}

// equal reports whether two values of the column are equivalent.
func (c *resolvedColumn) equal(want, stored any) bool {
	if value.Equal(value.ToWallClock(want, c.StoredIn), value.ToWallClock(stored, c.StoredIn)) {
		return true
	}
	if reflect.DeepEqual(want, stored) { // covers the types that value.Equal doesn't, such as value.Absent
		return true
	}
	return c.origin == fromScore && isSameScore(want, stored)
}

// isSameScore reports whether two strings represent the same score. Rows from older releases have the score as Redis
// formatted it, and Redis before 7.2 formats 0.1 as 0.10000000000000001.
func isSameScore(want, stored any) bool {
	wantText, _ := want.(string)
	wantScore, err := strconv.ParseFloat(wantText, 64)
	if err != nil {
		return false
	}
	storedText, _ := stored.(string)
	storedScore, err := strconv.ParseFloat(storedText, 64)
	if err != nil {
		return false
	}
	return wantScore == storedScore
}

// PairRows matches the expected rows of a Redis key with its stored rows. pairs[i] is the stored row for want[i], or
// nil. surplus holds the stored rows without a match.
func (m *Mapper) PairRows(want, stored [][]any) (pairs, surplus [][]any) {
	if m.expandsArray() && stored != nil { // each row was looked up by its primary key, so stored is aligned with want
		return stored, nil
	}
	if !m.hasElementColumn() && len(stored) > 0 { // the Redis key has only one row
		return stored[:1], nil
	}
	byElement := make(map[string][]any, len(stored))
	for _, row := range stored {
		byElement[m.elementID(row)] = row
	}
	pairs = make([][]any, len(want))
	for i, row := range want {
		id := m.elementID(row)
		pairs[i] = byElement[id]
		delete(byElement, id)
	}
	return pairs, lists.Map(slices.Sorted(maps.Keys(byElement)), func(id string) []any { return byElement[id] })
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
