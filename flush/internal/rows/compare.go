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

// CompareKeys orders a primary key and another one, or a row that begins with another one.
func CompareKeys(a, b []any) int {
	for i := range a {
		if c := value.Compare(a[i], b[i]); c != 0 {
			return c
		}
	}
	return 0
}

// A Difference is a flush.Difference without its key and table.
type Difference struct{ Column, Redis, Database string }

// CompareRow returns the differences between the row that a table should have, and the one that it has. It leaves
// out the columns that get the clock.
func (m *Mapper) CompareRow(want, stored []any) (list []Difference) {
	for i := range stored {
		c := m.placed(i)
		isSame := value.Equal(value.ToWallClock(want[i], c.StoredIn), value.ToWallClock(stored[i], c.StoredIn))
		if c.Now != nil || isSame || reflect.DeepEqual(want[i], stored[i]) || (c.origin == fromScore && isSameScore(want[i], stored[i])) {
			continue
		}
		d := Difference{Column: c.Name, Redis: value.Show(want[i]), Database: value.Show(stored[i])}
		if m.element >= 0 || m.Path != "" {
			d.Column += " of " + m.DescribeRow(want)
		}
		if stored[i] == (value.Absent{}) { // of a row that a plan has made
			d.Database = "DEFAULT"
		}
		list = append(list, d)
	}
	return list
}

// isSameScore reports whether two values are texts of the same score. An earlier version wrote the text of Redis,
// which was 0.10000000000000001 before version 7.2.
func isSameScore(want, stored any) bool {
	a, _ := want.(string)
	b, _ := stored.(string)
	score, err := strconv.ParseFloat(a, 64)
	other, failed := strconv.ParseFloat(b, 64)
	return err == nil && failed == nil && score == other
}

// PairRows returns for each wanted row of a key the stored one with the same element, or nil, and the stored rows
// that are left over.
func (m *Mapper) PairRows(want, stored [][]any) (pairs, surplus [][]any) {
	if m.Path != "" && stored != nil { // each row was looked up by its own key
		return stored, nil
	}
	if m.element < 0 && len(stored) > 0 {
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

// elementID returns a text that tells the rows of a key apart.
func (m *Mapper) elementID(row []any) string {
	if m.element < 0 {
		return ""
	}
	return value.Show(row[m.element]) + value.Spell(row[m.element])
}

// DescribeRow describes a row by its element, if its key has several.
func (m *Mapper) DescribeRow(row []any) string {
	if m.Path != "" && m.keyWidth > 0 {
		return "the row " + m.DescribeKey(row)
	}
	if m.element < 0 {
		return "a row"
	}
	return m.ElementField + " " + value.Show(row[m.element])
}

// DescribeKey returns the key of a row for people.
func (m *Mapper) DescribeKey(row []any) string {
	key := make([]string, m.keyWidth)
	for i := range key {
		key[i] = m.columns[i].Name + " = " + value.Show(row[i])
	}
	return strings.Join(key, " and ")
}

// KeyID returns a text that only the same key has.
func KeyID(key []any) string {
	id := make([]byte, 0, 64)
	for _, v := range key {
		text := value.Spell(v)
		if text == "" { // a time, or a bool
			text = value.Show(v)
		}
		id = append(append(strconv.AppendInt(id, int64(len(text)), 10), ':'), text...)
	}
	return string(id)
}
