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

// A Mapper converts each item to one row, or to several if Path is set. It is safe for concurrent use.
type Mapper struct {
	Layout

	// Fields lists the hash fields, stream fields or JSON paths to read, in three consecutive sections:
	//
	//  1. The field of each column in fieldColumns.
	//  2. With Quoted, the same field names in quotes. This section ends at carriersStart.
	//  3. The fields that are only read as carriers.
	Fields []string

	// IsWhole says that a column reads all fields of a hash or of a stream entry, whatever their names.
	IsWhole bool

	// WithoutClock builds the same rows, but with value.Absent instead of the current time in non-key columns. It is nil
	// if there is no such column, and for take mappings.
	WithoutClock *Mapper

	columns       []placedColumn // the primary key columns come first
	keyWidth      int            // number of primary key columns
	fieldColumns  []int          // for each field in the first section of Fields, the index of its column
	keyFields     int            // number of leading Fields that belong to the primary key
	elementColumn int            // with ExactKey, the column that distinguishes the rows of one Redis key; otherwise -1
	quoting       Quoting
	paths         pathTree // Fields, parsed as JSON paths
	carriersStart int      // index of the third section of Fields
	elements      *Mapper  // fills the columns that read the elements at Path
	keysOnly      *Mapper  // with OwnsEntries, builds only the primary keys

	hasOpenedField *atomic.Bool
}

// NewMapper resolves the origin of each column. A column with an empty Field is looked up by its name. On error, it
// also returns the incomplete mapper.
func NewMapper(l Layout, key, columns []Column) (*Mapper, error) {
	build := newMapper
	if l.Path != "" {
		build = newPathMapper
	}
	m, err := build(l, key, columns)
	if err != nil {
		return m, err
	}
	if !l.OwnsEntries {
		return m, nil
	}
	m.keysOnly, err = build(l, key, nil)
	return m, err
}

func newMapper(l Layout, key, columns []Column) (*Mapper, error) {
	m := &Mapper{Layout: l, keyWidth: len(key), elementColumn: -1, hasOpenedField: new(atomic.Bool)}
	var err error
	m.columns, err = l.placeColumns(slices.Concat(key, columns), len(key))
	if m.columns == nil && err != nil {
		return m, err
	}
	for i := range m.columns {
		c := &m.columns[i]
		m.quoting = c.Quoting
		if c.origin == fromName && l.ExactKey {
			m.elementColumn = i
		}
		if c.origin != fromField {
			continue
		}
		c.index = len(m.fieldColumns)
		if m.takesAllFields(c) {
			m.IsWhole = true
		}
		m.fieldColumns = append(m.fieldColumns, i)
		m.Fields = append(m.Fields, c.Field)
		if i < m.keyWidth {
			m.keyFields++
		}
	}
	if l.IsJSON {
		m.paths = newPathTree(m.Fields)
	} else if m.quoting == Quoted { // Redisson quotes the names, and Spring often only the values
		m.Fields = append(m.Fields, lists.Map(m.Fields, quoteName)...)
	}
	m.carriersStart = len(m.Fields)
	if !l.IsJSON {
		m.addCarriers()
	}
	if l.Kind() == Hash && len(m.Fields) == 0 && !l.ExactKey {
		err = errors.Join(err, setting.Lacking("columns").Errorf("no column takes a field of the hash: add one, or make a row of every field with each"))
	}
	if !l.IsTaken && slices.ContainsFunc(columns, func(c Column) bool { return c.Now != nil }) {
		m.WithoutClock = m.cloneWithoutClock()
	}
	return m, err
}

func (m *Mapper) cloneWithoutClock() *Mapper {
	clone := *m
	clone.columns = slices.Clone(m.columns)
	for i := m.keyWidth; i < len(clone.columns); i++ {
		clone.columns[i].omitsClock = clone.columns[i].Now != nil
	}
	return &clone
}

// allGenerated reports whether the worker generates the values of all the given columns.
func (m *Mapper) allGenerated(columns []int) bool {
	return lists.Every(columns, func(i int) bool { return m.columns[i].IsGenerated })
}

// readsValue reports whether any column reads the item's value or score.
func (m *Mapper) readsValue() bool {
	return slices.ContainsFunc(m.columns, func(c placedColumn) bool { return m.isOfValue(c.origin) })
}

// HasOnlyClock reports whether there are non-key columns, and all of them default to the current time.
func (m *Mapper) HasOnlyClock() bool {
	return m.WithoutClock != nil && !slices.ContainsFunc(m.columns[m.keyWidth:], func(c placedColumn) bool { return c.Now == nil })
}

// SetText overwrites the data that column i reads from a consumed item, if that is a whole value, score or field.
func (m *Mapper) SetText(it *Item, i int, text string) {
	switch c := &m.columns[i]; {
	case c.origin == fromScore, c.origin == fromPayload && it.Kind != SortedSet:
		it.Value = text
	case c.origin == fromField && it.Kind == Hash:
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

// findField returns the index of the column's field name in it.Fields, or -1.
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

// ParentKey converts the parts of an exact key, and returns nil without ExactKey. Parts must be in canonical format.
// Otherwise player:7 and player:07 would share a row, and deleting one key would delete the other's row.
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
	width := m.Width()
	rows := make([][]any, 0, v.Count)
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
	slices.SortFunc(rows, func(a, b []any) int { return value.Compare(a[m.elementColumn], b[m.elementColumn]) })
	for i := 1; i < len(rows); i++ {
		if id := rows[i][m.elementColumn]; value.Compare(rows[i-1][m.elementColumn], id) == 0 {
			return nil, &BadValue{Column: m.columns[m.elementColumn].Name, Reason: fmt.Sprintf("%s is there twice", value.Show(id))}
		}
	}
	return rows, nil
}

// Row fills a row with the values of the key columns, and then those of the others. parent is the result of ParentKey.
// The row is valid unless the result is a rejection.
func (m *Mapper) Row(it *Item, parent, row []any) *BadValue {
	if it.Kind != m.Kind() {
		return &BadValue{Reason: fmt.Sprintf("it was taken as a %s, and the mapping now takes a %s", it.Kind, m.Kind())}
	}
	payload := it.payload()
	if bad := m.convertNames(it, payload, parent, row); bad != nil {
		return bad
	}
	warning := m.checkUnmappedFields(it)
	if warning.IsRejected() {
		return warning
	}
	if bad := m.checkCarriers(it); bad != nil {
		if bad.IsRejected() {
			return bad
		}
		warning = bad
	}
	if bad := m.convertValue(it, payload, row); bad != nil {
		if m.elementColumn >= 0 {
			bad.Reason = m.DescribeRow(row) + ": " + bad.Reason
		}
		return bad
	}
	return warning
}

// convertNames converts the columns that read a name, or a part of a pattern.
func (m *Mapper) convertNames(it *Item, payload string, parent, row []any) *BadValue {
	if !m.ExactKey {
		// Convert all three even if one fails, so that the row of a rejected item is as complete as possible.
		badKey := m.convertParts(fromKeyPart, m.Keys, it.Key, row)
		badName := m.convertName(it.Name, row)
		badValue := m.convertParts(fromValuePart, m.Value, payload, row)
		return cmp.Or(badKey, badName, badValue)
	}
	copy(row, parent)
	if m.elementColumn < 0 {
		return nil
	}
	c := &m.columns[m.elementColumn]
	if err := c.checkSerialized(it.Name); err != nil {
		return c.Refuse(c.suggestQuoted(it.Name, err))
	}
	id, err := c.Type.Key(c.unwrap(it.Name))
	if err != nil {
		return c.Refuse(c.suggestQuoted(it.Name, err))
	}
	row[m.elementColumn] = id
	return nil
}

// convertValue fills the columns that convertNames does not.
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
		case c.origin == fromField && !m.IsJSON:
			row[i], err = m.convertField(it, c)
		case c.origin == fromPayload:
			row[i], err = c.convertField(payload)
		case c.origin == fromScore:
			row[i], err = c.convertText(shortScore(it.Value))
		case c.origin == fromDefault:
			row[i], err = c.convertMissing()
		}
		if err != nil {
			return m.columns[i].Refuse(err)
		}
	}
	return warning
}

// splitText returns the parts of a text, by a direct match if there is one.
func splitText(from origin, p *Pattern, text string) (parts []string, matches bool) {
	parts, matches = splitBy((*Pattern).MatchDirectly, from, p, text)
	if matches {
		return parts, true
	}
	return splitBy((*Pattern).MatchStretched, from, p, text)
}

// splitBy returns the parts of text. For a quoted name or value, it first tries to match inside the quotes.
func splitBy(match func(*Pattern, string) ([]string, bool), from origin, p *Pattern, text string) (parts []string, matches bool) {
	if p == nil {
		return nil, true
	}
	if from == fromKeyPart || p.isWhole() {
		return match(p, text)
	}
	if value.NameSerializer(text) != "" {
		return nil, false
	}
	if plain := Evident.unwrap(text); plain != text {
		if parts, ok := match(p, plain); ok {
			return parts, true
		}
	}
	return match(p, text)
}

// convertName converts the columns that read an item's name or its parts. With nil for row, it only checks them.
func (m *Mapper) convertName(name string, row []any) *BadValue {
	const mayBeWrapped = true
	badPart := m.convertParts(fromNamePart, m.Name, name, row)
	badName := m.convertTexts(fromName, []string{name}, mayBeWrapped, row)
	return cmp.Or(badPart, badName)
}

func (m *Mapper) convertParts(from origin, p *Pattern, text string, row []any) *BadValue {
	if p == nil {
		return nil
	}
	parts, matches := splitText(from, p, text)
	if !matches {
		if err := value.RefuseSerialized(text); err != nil {
			return &BadValue{Reason: err.Error()}
		}
		return &BadValue{Reason: fmt.Sprintf("%s does not fit the pattern %q", value.Show(text), p.Text)}
	}
	mayBeWrapped := from != fromKeyPart && p.isWhole()
	return m.convertTexts(from, parts, mayBeWrapped, row)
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
		v, err := c.convertPart(text, mayBeWrapped)
		if err != nil {
			bad := c.Refuse(err)
			bad.column = &c.Column
			bad.text = text
			return bad
		}
		if row != nil {
			row[i] = v
		}
	}
	return nil
}

// convertPart converts an entry name, or one part of a pattern.
func (c *placedColumn) convertPart(text string, mayBeWrapped bool) (any, error) {
	if mayBeWrapped {
		if err := c.checkSerialized(text); err != nil {
			return nil, err
		}
	}
	v, err := c.convertText(text)
	if err != nil {
		return nil, err
	}
	// In a name, 12e3 may be a hexadecimal ID rather than 12000.
	if c.isInteger() && c.origin != fromValuePart && strings.ContainsAny(text, ".eE") {
		return nil, fmt.Errorf("%s is not written in digits alone", value.Show(text))
	}
	return v, nil
}

// ItemOf returns the item that consuming a string or hash would produce.
func (m *Mapper) ItemOf(key string, v *Value) *Item {
	if v.Type == String {
		return &Item{Kind: String, Key: key, Value: v.Texts[0]}
	}
	if m.IsWhole {
		return &Item{Kind: Hash, Key: key, Fields: v.Texts}
	}
	it := &Item{Kind: Hash, Key: key}
	for i, field := range m.Fields {
		if v.Has(i) && (i < m.carriersStart || m.takesCarrier(&Item{read: v}, i)) {
			it.Fields = append(it.Fields, field, v.Texts[i])
		}
	}
	return it
}

// TakenFields returns the distinct mapped fields of a hash. fields[:keyCount] only identify the row. With IsWhole, it
// returns none.
func (m *Mapper) TakenFields() (fields []string, keyCount int) {
	if m.KeepsKeys {
		return m.counterFields()
	}
	if m.IsWhole {
		return nil, 0
	}
	var all []string
	ofKey := 0
	for i, column := range m.fieldColumns {
		for n := i; n < m.carriersStart; n += len(m.fieldColumns) { // the plain name, then the quoted one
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
			keyCount = len(fields)
		}
	}
	hasOnlyKey := keyCount == len(fields) || m.allGenerated(m.fieldColumns[m.keyFields:])
	if hasOnlyKey {
		return fields, 0
	}
	return fields, keyCount
}

// RefuseMisfit explains why a key can't be consumed. found is the report from take.lua: either the key's actual type,
// or a category followed by a space and details.
func (m *Mapper) RefuseMisfit(found string) *BadValue {
	what, name, hasName := strings.Cut(found, " ")
	switch {
	case !hasName:
		return m.RefuseType(found)
	case what == "number":
		field, text, _ := cutLengthPrefixed(name)
		return refuseCounter(field, text)
	case what == "carrier":
		field, text, _ := cutLengthPrefixed(name)
		return refuseCarrier(field, text)
	case what == "group":
		return &BadValue{Reason: fmt.Sprintf("the stream has consumer groups, but none with the name %s: "+
			"correct group in the mapping, or if this stream never had that group, create it at the ID 0; then retry", value.Show(name))}
	}
	cause := value.RefuseSerialized(name)
	if cause == nil {
		cause = fmt.Errorf("%s has one inside: if it is JSON, set quoted: true in the mapping", value.Show(name))
	}
	return &BadValue{Reason: fmt.Sprintf("it has no mapped field, and the name %s", cause)}
}

// MatchesName reports whether the name of an item matches the pattern for names, whatever the types of its parts.
func (m *Mapper) MatchesName(name string) bool {
	_, matches := splitText(fromNamePart, m.Name, name)
	return matches
}

// MatchesNameDirectly is MatchesName for Pattern.MatchDirectly.
func (m *Mapper) MatchesNameDirectly(name string) bool {
	_, matches := splitBy((*Pattern).MatchDirectly, fromNamePart, m.Name, name)
	return matches
}

// CheckKey validates the parts of a Redis key against the types of their columns.
func (m *Mapper) CheckKey(key string) *BadValue {
	return m.convertParts(fromKeyPart, m.Keys, key, nil)
}

// CheckName validates an item's name against its pattern and the types of its columns.
func (m *Mapper) CheckName(name string) *BadValue { return m.convertName(name, nil) }
