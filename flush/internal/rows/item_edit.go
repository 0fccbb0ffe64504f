package rows

// SetText overwrites the data that a column reads from a consumed item, if that is a whole value, score or hash field.
// For any other column, it does nothing.
func (m *Mapper) SetText(it *Item, column int, text string) {
	c := &m.columns[column]
	switch c.origin {
	case fromScore:
		it.Value = text
	case fromPayload:
		// In a sorted set, Value holds the score instead of the payload.
		if it.Kind != SortedSet {
			it.Value = text
		}
	case fromField:
		if it.Kind == Hash {
			m.setHashField(it, c.Field, text)
		}
	}
}

// CopyText copies the data that a column reads from one consumed item to another.
func (m *Mapper) CopyText(dst, src *Item, column int) {
	if src.Kind != Hash {
		m.SetText(dst, column, src.Value)
		return
	}
	if i, found := m.indexOfFieldValue(src, m.columns[column].Field); found {
		m.SetText(dst, column, src.Fields[i])
	}
}

// setHashField overwrites a field of the item, or adds it.
func (m *Mapper) setHashField(it *Item, field, text string) {
	if i, found := m.indexOfFieldValue(it, field); found {
		it.Fields[i] = text
		return
	}
	it.Fields = append(it.Fields, field, text)
}

// indexOfFieldValue returns the index of a field's value in it.Fields, where names and values alternate.
func (m *Mapper) indexOfFieldValue(it *Item, field string) (index int, found bool) {
	for i := 0; i+1 < len(it.Fields); i += 2 {
		name := it.Fields[i]
		if name == field || (m.quoting == Quoted && name == quoteJSON(field)) {
			return i + 1, true
		}
	}
	return 0, false
}
