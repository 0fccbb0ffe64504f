package rows

import (
	"cmp"
	"slices"
	"strconv"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// With keep_keys (Layout.KeepsKeys), consuming a counter resets it to 0 instead of deleting it. This file determines
// which values are such counters. Its rules must match those in take_counters.lua.

// HasPlainValues reports whether the items' values can be Redis counters.
func (m *Mapper) HasPlainValues() bool {
	hasValuePattern := m.Value != nil // such as "{count}|{price}"
	if m.IsJSON || m.ReadsAllFields || m.expandsArray() || hasValuePattern {
		return false
	}
	return m.Type == String || m.Type == Hash || m.Type == SortedSet
}

// ReadsValue reports whether the i-th column reads a value or score, or a part of a value or member. A name, a whole
// member and a position only identify their entry.
func (m *Mapper) ReadsValue(i int) bool {
	c := m.resolved(i)
	isOfMember := (m.Type == Set || m.Type == SortedSet) && !m.columns[i].isFilledByOther
	switch c.origin {
	case fromScore, fromValuePart:
		return true
	case fromField:
		namesElement := m.columns[i].isFilledByOther && (c.Field == "position" || c.Field == elementName)
		return !c.IsGenerated && !namesElement
	case fromPayload:
		return !isOfMember
	case fromNamePart:
		return isOfMember
	}
	return false
}

// HasStreamIDInKey reports whether each entry of a stream has rows of its own.
func (m *Mapper) HasStreamIDInKey() bool {
	return m.Type == Stream && anyHasOrigin(m.columns[:m.keyWidth], fromName)
}

// IsCounter reports whether the i-th column reads a value that KeepsKeys leaves at 0.
func (m *Mapper) IsCounter(i int) bool {
	c := &m.columns[i]
	switch c.origin {
	case fromPayload:
		// A sorted set's payload is the member. Its counter is the score.
		return m.Type != SortedSet
	case fromScore:
		return true
	case fromField:
		// A primary key field identifies the row, and a generated column is filled by the worker.
		isInPrimaryKey := i < m.keyWidth
		return !isInPrimaryKey && !c.IsGenerated
	}
	return false
}

// counterFields returns the distinct mapped fields of a hash, with the counters last. For example, if "day" is in the
// primary key, it might return [day, views, likes] and 1. Consuming the hash resets only views and likes.
func (m *Mapper) counterFields() (fields []string, firstCounter int) {
	for i, field := range m.Fields {
		if !m.isCounterField(i) && !slices.Contains(fields, field) {
			fields = append(fields, field)
		}
	}

	firstCounter = len(fields)
	for i, field := range m.Fields {
		if m.isCounterField(i) && !slices.Contains(fields, field) {
			fields = append(fields, field)
		}
	}
	return fields, firstCounter
}

// isCounterField reports whether Fields[i] is the field of a counter column.
func (m *Mapper) isCounterField(i int) bool {
	if m.isOnlyCarrier(i) {
		return false // it holds JSON
	}

	// With "quoted: true", Fields lists each column's field twice: [views, likes, "views", "likes"].
	if isQuotedName := i >= len(m.fieldColumns); isQuotedName {
		i -= len(m.fieldColumns)
	}
	return m.IsCounter(m.fieldColumns[i])
}

// maxCounterBytes is the length of the longest value that take.lua accepts as a counter.
const maxCounterBytes = 64

// isCounterValue reports whether text is a number such as -3 or 1.5, which take.lua can reset by subtracting it.
func isCounterValue(text string) bool {
	return len(text) <= maxCounterBytes && plainNumber.MatchString(text)
}

// HasNonzeroCounter reports whether any of the item's counters is nonzero. It rejects a value that can't be decremented.
func (m *Mapper) HasNonzeroCounter(it *Item) (hasNonzero bool, bad *BadValue) {
	if isWholeHash := it.Kind == Hash; isWholeHash {
		return m.hasNonzeroField(it)
	}

	// A sorted set's score is always a number.
	if it.Kind != SortedSet && !isCounterValue(it.Value) {
		return false, refuseCounter(it.Name, it.Value)
	}
	return isNonzero(it.Value), nil
}

// hasNonzeroField implements HasNonzeroCounter for a whole hash. It validates every counter, even after it has
// found one that is nonzero.
func (m *Mapper) hasNonzeroField(hash *Item) (hasNonzero bool, bad *BadValue) {
	fields, firstCounter := m.counterFields()
	counters := fields[firstCounter:]

	for pair := range slices.Chunk(hash.Fields, 2) {
		name := pair[0]
		if !slices.Contains(counters, name) {
			continue
		}
		text := pair[1]
		if !isCounterValue(text) {
			return false, refuseCounter(name, text)
		}
		if isNonzero(text) {
			hasNonzero = true
		}
	}
	return hasNonzero, nil
}

// isNonzero reports whether a valid number is different from 0.
func isNonzero(number string) bool {
	parsed, _ := strconv.ParseFloat(number, 64)
	return parsed != 0
}

// refuseCounter explains that text isn't a counter. field is empty if text is the value of a Redis string.
func refuseCounter(field, text string) *BadValue {
	what := "its value"
	if field != "" {
		what = "the field " + value.Show(field)
	}
	found := cmp.Or(value.DetectSerializer(text), value.Show(text))
	return rejectf("%s is %s, but keep_keys can only subtract from a plain number: "+
		"store counters as integers, fix this value, then retry", what, found)
}
