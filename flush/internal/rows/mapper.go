package rows

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
	"github.com/lockkeeper/lockkeeper/internal/setting"
)

// A Mapper makes one row of each item, or with Path several. Any piece of an item can go into any column. It is safe for
// concurrent use.
type Mapper struct {
	Layout

	// Fields are the fields of a hash or stream, or the paths into JSON, that the columns take. With Quoted, the
	// fields follow again in quotes. The last ones may be fields that have those of columns inside their JSON.
	Fields []string

	// IsWhole says that a column takes all fields of a hash or of a stream's entry, whatever their names.
	IsWhole bool

	// WithoutClock makes the same rows, but with value.Absent where a column outside of the key gets the clock. It is nil
	// if there is no such column, or if the items are taken.
	WithoutClock *Mapper

	columns   []placedColumn // first those of the row's key
	keyWidth  int
	inside    []int // the column of each of Fields
	keyFields int   // so many of the first Fields are in the row's key
	element   int   // with ExactKey, the column that tells the rows of a key apart; otherwise -1
	quoting   Quoting
	paths     pathTree // of Fields
	named     int      // so many of the first Fields have the very name that a column asks for
	elements  *Mapper  // fills the columns that take the elements at Path
	keysOnly  *Mapper  // with OwnsEntries, makes only the keys of the rows

	hasOpenedField *atomic.Bool
}

// NewMapper finds the origin of each column. A column with an empty Field is looked up by its name.
func NewMapper(l Layout, key, columns []Column) (*Mapper, error) {
	build := newMapper
	if l.Path != "" {
		build = newPathMapper
	}
	m, err := build(l, key, columns)
	if l.OwnsEntries && err == nil {
		m.keysOnly, err = build(l, key, nil)
	}
	return m, err
}

func newMapper(l Layout, key, columns []Column) (*Mapper, error) {
	m := &Mapper{Layout: l, keyWidth: len(key), element: -1, hasOpenedField: new(atomic.Bool)}
	var err error
	m.columns, err = l.placeColumns(slices.Concat(key, columns), len(key))
	if m.columns == nil && err != nil {
		return m, err
	}
	for i := range m.columns {
		c := &m.columns[i]
		m.quoting = c.Quoting
		if c.origin == fromName && l.ExactKey {
			m.element = i
		}
		if c.origin != fromInside {
			continue
		}
		c.index = len(m.inside)
		m.IsWhole = m.IsWhole || m.takesAllFields(c)
		m.inside, m.Fields = append(m.inside, i), append(m.Fields, c.Field)
		if i < m.keyWidth {
			m.keyFields++
		}
	}
	if l.IsJSON {
		m.paths = newPathTree(m.Fields)
	} else if m.quoting == Quoted { // Redisson quotes the names, and Spring often only the values
		m.Fields = append(m.Fields, lists.Map(m.Fields, quoteName)...)
	}
	m.named = len(m.Fields)
	if !l.IsJSON {
		m.addCarriers()
	}
	if l.Kind() == Hash && len(m.Fields) == 0 && !l.ExactKey {
		err = errors.Join(err, setting.Lacking("columns").Errorf("no column takes a field of the hash: add one, or make a row of every field with each"))
	}
	if !l.IsTaken && slices.ContainsFunc(columns, func(c Column) bool { return c.Now != nil }) {
		other := *m
		other.columns = slices.Clone(m.columns)
		for i := m.keyWidth; i < len(other.columns); i++ {
			other.columns[i].omitsClock = other.columns[i].Now != nil
		}
		m.WithoutClock = &other
	}
	return m, err
}

// HasOnlyClock reports whether there are columns outside of the key, and all of them can get the clock.
func (m *Mapper) HasOnlyClock() bool {
	return m.WithoutClock != nil && !slices.ContainsFunc(m.columns[m.keyWidth:], func(c placedColumn) bool { return c.Now == nil })
}

// SetText gives a taken item the text for the i-th column, if that column takes a whole value, score or field.
func (m *Mapper) SetText(it *Item, i int, text string) {
	switch c := &m.columns[i]; {
	case c.origin == fromScore, c.origin == fromPayload && it.Kind != SortedSet:
		it.Value = text
	case c.origin == fromInside && it.Kind == Hash:
		if n := m.findField(it, c); n >= 0 {
			it.Fields[n+1] = text
		} else {
			it.Fields = append(it.Fields, c.Field, text)
		}
	}
}

// CopyText is SetText with the text that another item has for the column.
func (m *Mapper) CopyText(it, from *Item, i int) {
	if from.Kind != Hash {
		m.SetText(it, i, from.Value)
	} else if n := m.findField(from, &m.columns[i]); n >= 0 {
		m.SetText(it, i, from.Fields[n+1])
	}
}

// findField returns where the name of a column's field stands in the Fields of an item, or -1.
func (m *Mapper) findField(it *Item, c *placedColumn) int {
	for n := 0; n+1 < len(it.Fields); n += 2 {
		if it.Fields[n] == c.Field || (m.quoting == Quoted && it.Fields[n] == quoteName(c.Field)) {
			return n
		}
	}
	return -1
}

// Width returns the number of values in a row.
func (m *Mapper) Width() int {
	if m.Path != "" {
		return len(m.columns) - 1
	}
	return len(m.columns)
}

// Column returns the i-th column of a row.
func (m *Mapper) Column(i int) *Column { return &m.placed(i).Column }

// placed returns the i-th column from the mapper that fills it.
func (m *Mapper) placed(i int) *placedColumn {
	if m.columns[i].isFilledByOther {
		return &m.elements.columns[i]
	}
	return &m.columns[i]
}

// ParentKey converts the parts of an exact key. It refuses a part that has another usual format: player:7 and
// player:07 would be one row, and deleting one key would delete the row of the other. Other keys have no parent key.
func (m *Mapper) ParentKey(parts []string) ([]any, *BadValue) {
	if !m.ExactKey {
		return nil, nil
	}
	parent := make([]any, 0, m.keyWidth)
	for i := 0; i < m.keyWidth && m.columns[i].IsParent; i++ {
		c := &m.columns[i]
		v, err := c.Type.Key(parts[c.index])
		if err != nil {
			return nil, &BadValue{Column: c.Name, Reason: fmt.Sprintf("part {%s}: %s", c.Field, err)}
		}
		parent = append(parent, v)
	}
	return parent, nil
}

// ValueItem returns the item for the value of a string or hash that stays in Redis.
func (m *Mapper) ValueItem(key string, v *Value) (Item, *BadValue) {
	it := Item{Kind: v.Type, Key: key}
	switch {
	case v.Count > m.Limit:
		return it, &BadValue{Reason: fmt.Sprintf("it has %d fields: raise the limit of the mapping, which is %d", v.Count, m.Limit)}
	case m.IsWhole:
		it.Fields = v.Texts
	case v.Type == Hash:
		it.read = v
	default:
		it.Value = v.Texts[0]
	}
	return it, nil
}

// SetRows returns the rows of a whole set, list or sorted set, sorted by their keys.
func (m *Mapper) SetRows(key string, v *Value, parent []any) ([][]any, *BadValue) {
	if v.Count > m.Limit {
		return nil, &BadValue{Reason: fmt.Sprintf("it has %d elements, and the limit is %d", v.Count, m.Limit)}
	}
	rows, width := make([][]any, 0, v.Count), m.Width()
	cells := make([]any, v.Count*width)
	for texts := v.Texts; len(texts) > 0; cells = cells[width:] {
		it := Item{Kind: v.Type, Key: key}
		texts = it.fill(texts)
		if it.Kind == List {
			it.Name = strconv.Itoa(len(rows))
		}
		if bad := m.Row(&it, parent, cells[:width]); bad != nil {
			return nil, bad
		}
		rows = append(rows, cells[:width:width])
	}
	slices.SortFunc(rows, func(a, b []any) int { return value.Compare(a[m.element], b[m.element]) })
	for i := 1; i < len(rows); i++ {
		if id := rows[i][m.element]; value.Compare(rows[i-1][m.element], id) == 0 {
			return nil, &BadValue{Column: m.columns[m.element].Name, Reason: fmt.Sprintf("%s is there twice", value.Show(id))}
		}
	}
	return rows, nil
}

// Row fills a row with the values of the key columns, and then those of the others. parent is the result of ParentKey.
// The row is valid unless the result parks.
func (m *Mapper) Row(it *Item, parent, row []any) *BadValue {
	if it.Kind != m.Kind() {
		return &BadValue{Reason: fmt.Sprintf("it was taken as a %s, and the mapping now takes a %s", it.Kind, m.Kind())}
	}
	payload := it.payload()
	if bad := m.convertNames(it, payload, parent, row); bad != nil {
		return bad
	}
	namesake := m.checkInside(it)
	if !namesake.IsRejected() {
		namesake = cmp.Or(m.checkCarriers(it), namesake)
	}
	if namesake.IsRejected() {
		return namesake
	}
	bad := m.convertValue(it, payload, row)
	if bad != nil && m.element >= 0 {
		bad.Reason = m.DescribeRow(row) + ": " + bad.Reason
	}
	return cmp.Or(bad, namesake)
}

// convertNames converts the columns that take a name, or a part of a pattern.
func (m *Mapper) convertNames(it *Item, payload string, parent, row []any) *BadValue {
	if !m.ExactKey {
		return cmp.Or(m.convertParts(fromKeyPart, m.Keys, it.Key, row), m.convertName(it.Name, row), m.convertParts(fromValuePart, m.Value, payload, row))
	}
	copy(row, parent)
	if m.element < 0 {
		return nil
	}
	c := &m.columns[m.element]
	var err error
	row[m.element], err = c.Type.Key(c.unwrap(it.Name))
	err = cmp.Or(c.checkSerialized(it.Name), err)
	if err != nil {
		return c.Refuse(c.suggestQuoted(it.Name, err))
	}
	return nil
}

// convertValue converts the other columns.
func (m *Mapper) convertValue(it *Item, payload string, row []any) (warning *BadValue) {
	if m.IsJSON {
		warning = m.convertDocument(it, row)
		if warning.IsRejected() {
			return warning
		}
	}
	for i := range m.columns {
		var err error
		switch c := &m.columns[i]; {
		case c.origin == fromInside && !m.IsJSON:
			row[i], err = m.convertField(it, c)
		case c.origin == fromPayload:
			row[i], err = c.convertField(payload, true)
		case c.origin == fromScore:
			row[i], err = c.convertText(shortScore(it.Value), true)
		case c.origin == fromDefault:
			row[i], err = c.convertText("", false)
		}
		if err != nil {
			return m.columns[i].Refuse(err)
		}
	}
	return warning
}

// splitText returns the parts of a text, by a direct match if there is one.
func splitText(from origin, p *Pattern, text string) (parts []string, fits bool) {
	parts, fits = splitBy((*Pattern).MatchDirectly, from, p, text)
	if fits {
		return parts, true
	}
	return splitBy((*Pattern).MatchStretched, from, p, text)
}

// splitBy returns the parts of a text. A pattern that fits inside the quotes of a name or value does not tear them apart.
func splitBy(match func(*Pattern, string) ([]string, bool), from origin, p *Pattern, text string) (parts []string, fits bool) {
	switch {
	case p == nil:
		return nil, true
	case from == fromKeyPart || p.isWhole(): // the text is matched as it is
	case value.NameSerializer(text) != "":
		return nil, false
	default:
		if plain := Evident.unwrap(text); plain != text {
			parts, fits = match(p, plain)
			if fits {
				return parts, true
			}
		}
	}
	return match(p, text)
}

// convertName converts the columns that take an item's name or its parts. With nil for row, it only checks them.
func (m *Mapper) convertName(name string, row []any) *BadValue {
	return cmp.Or(m.convertParts(fromNamePart, m.Name, name, row), m.convertTexts(fromName, []string{name}, true, row))
}

func (m *Mapper) convertParts(from origin, p *Pattern, text string, row []any) *BadValue {
	if p == nil {
		return nil
	}
	parts, fits := splitText(from, p, text)
	if !fits {
		return &BadValue{Reason: cmp.Or(value.RefuseSerialized(text), fmt.Errorf("%s does not fit the pattern %q", value.Show(text), p.Text)).Error()}
	}
	return m.convertTexts(from, parts, from != fromKeyPart && p.isWhole(), row)
}

func (m *Mapper) convertTexts(from origin, texts []string, mayBeWrapped bool, row []any) *BadValue {
	for i := range m.columns {
		c := &m.columns[i]
		if c.origin != from {
			continue
		}
		text := texts[c.index]
		if mayBeWrapped {
			text = c.unwrap(text)
		}
		if from != fromValuePart && c.Type == (value.Type{Kind: value.Timestamp}) {
			text = value.RespellHour(text)
		}
		v, err := c.convertText(text, true)
		if mayBeWrapped {
			err = cmp.Or(c.checkSerialized(text), err)
		}
		isInteger := c.Type.Kind == value.Int64 || c.Type.Kind == value.Uint64
		if err == nil && isInteger && from != fromValuePart && strings.ContainsAny(text, ".eE") {
			err = fmt.Errorf("%s is not written in digits alone", value.Show(text)) // 12e3 may be the hexadecimal id of something else
		}
		if err != nil {
			bad := c.Refuse(err)
			bad.column, bad.text = &c.Column, text
			return bad
		}
		if row != nil {
			row[i] = v
		}
	}
	return nil
}

// ItemOf returns the item that a take would make of a string or hash.
func (m *Mapper) ItemOf(key string, v *Value) *Item {
	if v.Type == String {
		return &Item{Kind: String, Key: key, Value: v.Texts[0]}
	}
	if m.IsWhole {
		return &Item{Kind: Hash, Key: key, Fields: v.Texts}
	}
	it := &Item{Kind: Hash, Key: key}
	for i, field := range m.Fields {
		if v.Has(i) && (i < m.named || m.takesCarrier(&Item{read: v}, i)) {
			it.Fields = append(it.Fields, field, v.Texts[i])
		}
	}
	return it
}

// TakenFields returns the mapped fields of a hash, each once, and how many of the first ones only find the row. With
// IsWhole, it returns none.
func (m *Mapper) TakenFields() (fields []string, finding int) {
	if m.KeepsKeys {
		return m.counterFields()
	}
	if m.IsWhole {
		return nil, 0
	}
	var all []string
	ofKey := 0
	for i, column := range m.inside {
		for n := i; n < m.named; n += len(m.inside) { // its spellings
			all = append(all, m.Fields[n])
		}
		for _, from := range m.columns[column].carriers {
			all = append(all, m.Fields[from.field])
		}
		if i < m.keyFields {
			ofKey = len(all)
		}
	}
	for n, field := range all {
		if !slices.Contains(all[n+1:], field) {
			fields = append(fields, field)
		}
		if n < ofKey {
			finding = len(fields)
		}
	}
	if finding == len(fields) || !slices.ContainsFunc(m.inside[m.keyFields:], func(i int) bool { return !m.columns[i].IsGenerated }) { // the hash has only the row's key
		return fields, 0
	}
	return fields, finding
}

// RefuseMisfit says why nothing is taken from a key. found is what take.lua says about it.
func (m *Mapper) RefuseMisfit(found string) *BadValue {
	what, name, hasName := strings.Cut(found, " ")
	switch {
	case !hasName:
		return m.RefuseType(found)
	case what == "number":
		return refuseCounter(cutField(name))
	case what == "carrier":
		return refuseCarrier(cutField(name))
	case what == "group":
		return &BadValue{Reason: fmt.Sprintf("the stream has consumer groups, but none with the name %s: "+
			"correct group in the mapping, or if this stream never had that group, create it at the ID 0; then retry", value.Show(name))}
	}
	cause := cmp.Or(value.RefuseSerialized(name), fmt.Errorf("%s has one inside: if it is JSON, set quoted: true in the mapping", value.Show(name)))
	return &BadValue{Reason: fmt.Sprintf("it has no mapped field, and the name %s", cause)}
}

// cutField splits what take.lua says about a field: the length of its name, a colon, the name and the value.
func cutField(report string) (name, text string) {
	digits, rest, _ := strings.Cut(report, ":")
	size, _ := strconv.Atoi(digits) // the script has written it
	return rest[:size], rest[size:]
}

// MatchesName reports whether the name of an item fits the pattern for names, whatever the types of its parts.
func (m *Mapper) MatchesName(name string) bool {
	_, fits := splitText(fromNamePart, m.Name, name)
	return fits
}

// MatchesNameDirectly is MatchesName for Pattern.MatchDirectly.
func (m *Mapper) MatchesNameDirectly(name string) bool {
	_, fits := splitBy((*Pattern).MatchDirectly, fromNamePart, m.Name, name)
	return fits
}

// CheckKey returns why the parts of a key's name do not have the types of their columns, or nil.
func (m *Mapper) CheckKey(key string) *BadValue {
	return m.convertParts(fromKeyPart, m.Keys, key, nil)
}

// CheckName returns why the name of an item does not fit its pattern, or the types of its columns, or nil.
func (m *Mapper) CheckName(name string) *BadValue { return m.convertName(name, nil) }
