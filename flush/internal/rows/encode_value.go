package rows

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// EncodeValue rebuilds a Redis key's entire value from its rows, which must be sorted by primary key. It requires
// ExactKey. If a string or hash would have no data because its columns are NULL, it returns the zero Value.
func (m *Mapper) EncodeValue(stored [][]any) (Value, error) {
	hasOneRow := !m.hasElementColumn()
	if hasOneRow && !m.HasValue(stored[0]) {
		return Value{}, nil
	}

	items := make([]*Item, len(stored))
	for i, row := range stored {
		items[i] = m.Encode(row)
		if err := m.checkScoreEncoded(items[i], row); err != nil {
			return Value{}, err
		}
	}

	switch {
	case m.ReadsAllFields:
		return m.wholeHashValue(items[0])
	case m.Type == Hash:
		return m.hashValue(items[0]), nil
	case m.Type == String:
		return m.stringValue(items[0], stored[0])
	}
	return m.collectionValue(items), nil
}

// checkScoreEncoded returns an error if Encode has left the item's score empty. It does that if a float64, which is how
// Redis stores a score, can't represent the row's number exactly.
func (m *Mapper) checkScoreEncoded(it *Item, row []any) error {
	scoreColumn := m.scoreColumn()
	if scoreColumn == noColumn || it.Value != "" {
		return nil
	}
	return fmt.Errorf("the member %s has %s, which can't be represented as a Redis score",
		value.Show(row[m.elementColumn]), value.Show(row[scoreColumn]))
}

// wholeHashValue returns the Value of a hash whose fields are all stored in one column.
func (m *Mapper) wholeHashValue(it *Item) (Value, error) {
	v := Value{Type: m.Type, Texts: it.Fields, Count: len(it.Fields) / 2}
	if v.Count == 0 {
		return v, errors.New("the column that stores the whole hash is not a JSON object of strings, " +
			"so the fields can't be restored")
	}
	return v, nil
}

// hashValue returns the Value of a hash, with one text for each of m.Fields.
func (m *Mapper) hashValue(it *Item) Value {
	v := Value{Type: Hash}
	for _, field := range m.Fields {
		text, exists := lookupField(it.Fields, field)
		v.Texts = append(v.Texts, text)
		v.Missing = append(v.Missing, !exists)
	}
	return v
}

// stringValue returns the Value of a string. NULL can only be loaded if the column defines a text for it.
func (m *Mapper) stringValue(it *Item, row []any) (Value, error) {
	whole := m.wholeValueColumn()
	if row[whole] == nil && len(m.columns[whole].Nulls) == 0 {
		return Value{Type: String}, errors.New("the column with the whole value is NULL, but other columns are not")
	}
	return Value{Type: String, Texts: []string{it.Value}}, nil
}

// collectionValue returns the Value of a set, list or sorted set. It may reorder items.
func (m *Mapper) collectionValue(items []*Item) Value {
	if m.Type == SortedSet {
		slices.SortFunc(items, compareScores)
	}
	v := Value{Type: m.Type, Count: len(items)}
	for _, it := range items {
		switch m.Type {
		case Set:
			v.Texts = append(v.Texts, it.Name)
		case List:
			v.Texts = append(v.Texts, it.Value)
		default:
			// A sorted set alternates members and scores.
			v.Texts = append(v.Texts, it.Name, it.Value)
		}
	}
	return v
}

// compareScores orders members as their sorted set does.
func compareScores(a, b *Item) int {
	// Encode has formatted both scores, so they are valid.
	first, _ := strconv.ParseFloat(a.Value, 64)
	second, _ := strconv.ParseFloat(b.Value, 64)
	return cmp.Or(cmp.Compare(first, second), cmp.Compare(a.Name, b.Name))
}
