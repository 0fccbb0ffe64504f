package rows

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"math/big"
	"slices"
	"strconv"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// findColumn returns the index of the first column that takes a piece of the item, or -1.
func (m *Mapper) findColumn(from origin, index int) int {
	return slices.IndexFunc(m.columns, func(c placedColumn) bool { return c.origin == from && c.index == index })
}

// CheckOwnRows returns why several items can have the same row, or nil.
func (m *Mapper) CheckOwnRows() error {
	isInKey := func(from origin, index int) bool {
		i := m.findColumn(from, index)
		return i >= 0 && i < m.keyWidth
	}
	checkParts := func(from origin) error {
		for i, part := range m.patterns()[from].Parts {
			if !isInKey(from, i) {
				return fmt.Errorf("several entries can set one row, since the row's key lacks the part {%s}", part)
			}
		}
		return nil
	}
	isMember := m.Type == Set || m.Type == SortedSet
	switch err := checkParts(fromKeyPart); {
	case err != nil, !m.IsEach && m.Type != Stream, isInKey(fromName, 0), isMember && isInKey(fromPayload, 0):
		return err
	case m.Name != nil:
		return checkParts(fromNamePart)
	case isMember && m.Value != nil:
		return checkParts(fromValuePart)
	}
	return errors.New("several entries of a key can set one row, since the row's key lacks their name")
}

// Constant returns the value that the i-th column has in all rows, or nil.
func (m *Mapper) Constant(i int) any {
	if m.ExactKey || m.columns[i].origin != fromDefault || m.columns[i].Now != nil {
		return nil
	}
	v, _ := m.columns[i].convertField("", false) // the mapping's check has converted it before
	return v
}

// wholeJSON returns the index of the column with the whole JSON, or -1.
func (m *Mapper) wholeJSON() int {
	return slices.IndexFunc(m.columns, func(c placedColumn) bool {
		return c.origin == fromInside && c.Field == WholeField && (c.Type.Kind == value.JSON || m.takesAllFields(&c))
	})
}

// CheckEncoding returns why no item follows from a row, or nil. The items must have rows of their own.
func (m *Mapper) CheckEncoding() error {
	if m.Path != "" {
		return fmt.Errorf("the table has only the elements of %s, and not the JSON that they came from", m.Path)
	}
	for _, c := range m.columns[:m.keyWidth] {
		switch isInName := c.origin == fromKeyPart || c.origin == fromNamePart || c.origin == fromName; {
		case !c.Type.Kind.InKey():
			return fmt.Errorf("the key column %q is a %s, which the application can write in several formats", c.Name, c.Type)
		case !isInName && c.origin != fromDefault && (m.Type != SortedSet || c.origin == fromScore):
			return fmt.Errorf("one entry can have left several rows, since the key column %q comes from its value", c.Name)
		}
	}
	switch {
	case m.quoting == Quoted:
		return errors.New("with quoted: true, the table does not say which quotes and class names the application expects")
	case m.IsWhole && !m.ExactKey:
		return errors.New("a load makes whole hashes only for a key that has exactly the parts of their names")
	case m.Type == List && m.OwnsEntries:
		return errors.New("a load makes lists only for a mapping without each whose key has exactly the parts of their names")
	case (m.Type == List || m.Type == Set) && !m.ExactKey && !m.OwnsEntries:
		return fmt.Errorf("the rows of removed elements stay, so the table does not say what the %s has", m.Type)
	case m.Type == SortedSet && m.findColumn(fromScore, 0) < 0:
		return errors.New("no column takes the score")
	case m.Type == SortedSet || m.Type == Set || m.Kind() == Hash || m.findColumn(fromPayload, 0) >= 0 || m.wholeJSON() >= 0:
		return nil
	case m.IsJSON:
		return errors.New(`the table has only parts of the JSON: no json column takes the field "."`)
	case m.Value == nil:
		return errors.New("no column takes the value")
	}
	for i, part := range m.Value.Parts {
		if m.findColumn(fromValuePart, i) < 0 {
			return fmt.Errorf("no column takes the part {%s} of the value", part)
		}
	}
	return nil
}

// KeyName returns the name of the key for a row, or for its parent key.
func (m *Mapper) KeyName(row []any) string { return m.composeText(row, -1, fromKeyPart) }

// composeText returns the text of the column whole, or with -1 that of a pattern with the columns of its parts.
func (m *Mapper) composeText(row []any, whole int, from origin) string {
	p := m.patterns()[from]
	if whole >= 0 || p.Literals == nil {
		return m.formatCell(row, whole)
	}
	parts := make([]string, len(p.Parts))
	for i := range parts {
		parts[i] = m.formatCell(row, m.findColumn(from, i))
	}
	return p.Key(parts)
}

func (m *Mapper) formatCell(row []any, i int) string {
	if i < 0 {
		return ""
	}
	return m.columns[i].format(row[i])
}

// HasValue reports whether a row has something for Redis after its key. With nil, it asks whether any row can have.
func (m *Mapper) HasValue(row []any) bool {
	for i := m.keyWidth; i < m.Width(); i++ {
		if !m.Column(i).IsGenerated && (row == nil || row[i] != nil) {
			return true
		}
	}
	return false
}

// Encode is the reverse of Row, for a mapper that has passed CheckEncoding. Only Row can tell whether the item
// gives the same row again.
func (m *Mapper) Encode(row []any) *Item {
	it := &Item{
		Kind: m.Kind(), Key: m.KeyName(row),
		Name:  m.composeText(row, m.findColumn(fromName, 0), fromNamePart),
		Value: m.composeText(row, max(m.findColumn(fromPayload, 0), m.wholeJSON()), fromValuePart),
	}
	switch it.Kind {
	case SortedSet:
		it.Name, it.Value = cmp.Or(it.Name, it.Value), ""
		if score, isExact := parseScore(m.formatCell(row, m.findColumn(fromScore, 0))); isExact {
			it.Value = strconv.FormatFloat(score, 'g', 17, 64)
		}
	case Hash:
		it.Value = ""
		m.encodeHash(row, it)
	}
	return it
}

// encodeHash gives an item the fields of a row. It leaves out those that the JSON of another field has.
func (m *Mapper) encodeHash(row []any, it *Item) {
	if m.IsWhole {
		it.Fields = decodeFields(row[m.wholeJSON()])
		return
	}
	for _, i := range slices.SortedStableFunc(slices.Values(m.inside), func(a, b int) int { return len(m.columns[a].carriers) - len(m.columns[b].carriers) }) {
		c := &m.columns[i]
		if !m.hasFieldOrCarrier(it, c.index) && !c.IsGenerated && (row[i] != nil || (c.Default != nil && len(c.Nulls) > 0)) {
			it.Fields = append(it.Fields, c.Field, c.format(row[i]))
		}
	}
}

// EncodeValue returns the whole value of an exact key for its rows, which are sorted by their keys. A row that has
// only NULL needs no key, and gets the zero Value.
func (m *Mapper) EncodeValue(stored [][]any) (Value, error) {
	if m.element < 0 && !m.HasValue(stored[0]) {
		return Value{}, nil
	}
	items := make([]*Item, len(stored))
	for i, row := range stored {
		items[i] = m.Encode(row)
		if score := m.findColumn(fromScore, 0); score >= 0 && items[i].Value == "" {
			return Value{}, fmt.Errorf("the member %s has %s, which no score of Redis can hold", value.Show(row[m.element]), value.Show(row[score]))
		}
	}
	v := Value{Type: m.Type}
	if m.IsWhole {
		v.Texts, v.Count = items[0].Fields, len(items[0].Fields)/2
		if v.Count == 0 {
			return v, errors.New("the column with the whole hash has no JSON object of strings, so it does not say what the fields are")
		}
		return v, nil
	}
	switch m.Type {
	case Hash:
		for _, field := range m.Fields {
			text, exists := lookupField(items[0].Fields, field)
			v.Texts, v.Missing = append(v.Texts, text), append(v.Missing, !exists)
		}
		return v, nil
	case String:
		if whole := max(m.findColumn(fromPayload, 0), m.wholeJSON()); stored[0][whole] == nil && len(m.columns[whole].Nulls) == 0 {
			return v, errors.New("the column with the whole value is NULL, but other columns are not")
		}
		v.Texts = []string{items[0].Value}
		return v, nil
	case SortedSet:
		slices.SortFunc(items, compareScores)
	}
	v.Count = len(items)
	for _, it := range items {
		if m.Type != List {
			v.Texts = append(v.Texts, it.Name)
		}
		if m.Type != Set {
			v.Texts = append(v.Texts, it.Value)
		}
	}
	return v, nil
}

// compareScores orders members as their sorted set does.
func compareScores(a, b *Item) int {
	first, _ := strconv.ParseFloat(a.Value, 64) // Encode has written both
	second, _ := strconv.ParseFloat(b.Value, 64)
	return cmp.Or(cmp.Compare(first, second), cmp.Compare(a.Name, b.Name))
}

// format returns a text that gives this value of the column.
func (c *Column) format(v any) string {
	if v == nil && len(c.Nulls) > 0 {
		return c.Nulls[0]
	}
	if at, isTime := v.(time.Time); isTime && c.Rules.Calendar != nil && c.Rules.Calendar.Zone != nil {
		return at.In(c.Rules.Calendar.Zone).Format(time.RFC3339Nano)
	}
	return c.Type.Text(v)
}

// parseScore returns a number as a float, and whether the text of that float is the same number.
func parseScore(text string) (score float64, isExact bool) {
	score, err := strconv.ParseFloat(text, 64)
	if err != nil || math.IsNaN(score) {
		return 0, false
	}
	if math.IsInf(score, 0) || text == strconv.FormatFloat(score, 'g', 17, 64) { // as Redis before 7.2 writes it
		return score, true
	}
	number, isNumber := new(big.Rat).SetString(text)
	shortest, _ := new(big.Rat).SetString(strconv.FormatFloat(score, 'g', -1, 64))
	return score, isNumber && number.Cmp(shortest) == 0
}
