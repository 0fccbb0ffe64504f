package rows

import (
	"cmp"
	"crypto/sha1"
	"encoding/hex"
	"fmt"
	"maps"
	"slices"
	"strconv"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// Digest returns the digest of the value of a key that exists. Redis stores it, so a new way to compute it would
// flush every key again.
func (m *Mapper) Digest(v *Value) string {
	switch {
	case v.Type != m.Type: // the key is parked when it is read
		return "a " + v.Type
	case v.Count > m.Limit:
		return fmt.Sprint("too many: ", v.Count)
	case m.Source == Set: // a set has no order
		sorted := Value{Texts: slices.Clone(v.Texts)}
		slices.Sort(sorted.Texts)
		return hashTexts(&sorted, nil)
	case m.Source == SortedSet:
		return hashTexts(v, shortScore) + "|" + hashTexts(v, longScore) // the script takes the one that fits the server's version
	}
	return hashTexts(v, nil)
}

// hashTexts returns a hash of a value's texts. Unless spellScore is nil, it converts every second one.
func hashTexts(v *Value, spellScore func(text string) string) string {
	all := make([]byte, 0, 256)
	for i, text := range v.Texts {
		if !v.Has(i) {
			all = append(all, '-')
			continue
		}
		if spellScore != nil && i%2 == 1 {
			text = spellScore(text)
		}
		all = append(append(strconv.AppendInt(all, int64(len(text)), 10), ':'), text...)
	}
	sum := sha1.Sum(all)
	return hex.EncodeToString(sum[:10])
}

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

// Compare returns the differences between the rows that a key should have and those that the table has. Only
// the table's rows begin with the columns of Key.
func (m *Mapper) Compare(want, have [][]any) []Difference {
	byID := m.indexRows(have)
	var list []Difference
	for _, row := range want {
		id := m.rowID(row)
		stored, exists := byID[id]
		delete(byID, id)
		if !exists {
			list = append(list, Difference{Redis: m.describeRow(row), Database: "no row"})
			continue
		}
		for i, cell := range stored[len(m.Key):] {
			if value.Equal(nullIfAbsent(row[i]), cell) || m.isSameScore(i, row[i], cell) || m.ColumnAt(i).Now != nil {
				continue
			}
			column := m.ColumnAt(i).Name
			if m.Element != nil {
				column += " of " + m.describeRow(row)
			}
			list = append(list, Difference{column, value.Show(nullIfAbsent(row[i])), value.Show(cell)})
		}
	}
	if m.Source == Stream { // trimmed entries stay in the table
		return list
	}
	for _, id := range slices.Sorted(maps.Keys(byID)) {
		list = append(list, Difference{Redis: "no " + cmp.Or(m.ElementField, "key"), Database: m.describeRow(byID[id][len(m.Key):])})
	}
	return list
}

// nullIfAbsent makes a missing field differ from a stored value: the application would count it from 0.
func nullIfAbsent(v any) any {
	if v == (value.Absent{}) {
		return nil
	}
	return v
}

// EachPair calls f with each wanted row that the table has, and the table's row. The arguments are those of Compare.
func (m *Mapper) EachPair(want, have [][]any, f func(row, stored []any)) {
	byID := m.indexRows(have)
	for _, row := range want {
		if stored := byID[m.rowID(row)]; stored != nil {
			f(row, stored)
		}
	}
}

// ColumnAt returns the i-th column after those of Key.
func (m *Mapper) ColumnAt(i int) *Column {
	switch {
	case m.Element == nil:
		return &m.Columns[i]
	case i == 0:
		return m.Element
	}
	return &m.Columns[i-1]
}

// indexRows returns the table's rows of one key by their rowID.
func (m *Mapper) indexRows(stored [][]any) map[string][]any {
	byID := make(map[string][]any, len(stored))
	for _, row := range stored {
		byID[m.rowID(row[len(m.Key):])] = row
	}
	return byID
}

// rowID returns a text that tells the rows of a key apart.
func (m *Mapper) rowID(row []any) string {
	if m.Element == nil {
		return ""
	}
	return value.Show(row[0]) + value.Spell(row[0])
}

// describeRow describes a row by its element.
func (m *Mapper) describeRow(row []any) string {
	if m.Element == nil {
		return "a row"
	}
	return m.ElementField + " " + value.Show(row[0])
}

// isSameScore reports whether the i-th values are texts of the same score. An earlier version wrote
// the text of Redis, which was 0.10000000000000001 before version 7.2.
func (m *Mapper) isSameScore(i int, want, have any) bool {
	if m.Source != SortedSet || m.ColumnAt(i).Field != "score" {
		return false
	}
	a, _ := want.(string)
	b, _ := have.(string)
	score, err := strconv.ParseFloat(a, 64)
	other, failed := strconv.ParseFloat(b, 64)
	return err == nil && failed == nil && score == other
}
