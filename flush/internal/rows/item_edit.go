package rows

// SetText overwrites the data that column i reads from a consumed item, if that is a whole value, score or field.
func (m *Mapper) SetText(it *Item, i int, text string) {
	switch c := &m.columns[i]; {
	case c.origin == fromScore, c.origin == fromPayload && it.Kind != SortedSet: // a sorted set's payload is in it.Name
		it.Value = text
	case c.origin == fromField && it.Kind == Hash:
		if n := m.findField(it, c); n >= 0 {
			it.Fields[n+1] = text
		} else {
			it.Fields = append(it.Fields, c.Field, text)
		}
	}
}

// CopyText copies the data that column i reads from one consumed item to another.
func (m *Mapper) CopyText(dst, src *Item, i int) {
	if src.Kind != Hash {
		m.SetText(dst, i, src.Value)
	} else if n := m.findField(src, &m.columns[i]); n >= 0 {
		m.SetText(dst, i, src.Fields[n+1])
	}
}

// findField returns the index of the column's field name in it.Fields, or -1. Names and values alternate, so the
// value is at the next index.
func (m *Mapper) findField(it *Item, c *resolvedColumn) int {
	for n := 0; n+1 < len(it.Fields); n += 2 {
		if it.Fields[n] == c.Field || (m.quoting == Quoted && it.Fields[n] == quoteJSON(c.Field)) {
			return n
		}
	}
	return -1
}
