package rows

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// With keep_keys (Layout.KeepsKeys), consuming a counter resets it to 0 instead of deleting it. This file determines
// which values are such counters. Its rules must match those in take.lua.

// HasPlainValues reports whether the items' values can be Redis counters.
func (m *Mapper) HasPlainValues() bool {
	if m.IsJSON || m.ReadsAllFields || m.expandsArray() || m.Value != nil {
		return false
	}
	return m.Type == String || m.Type == Hash || m.Type == SortedSet
}

// IsCounter reports whether the i-th column reads a value that KeepsKeys leaves at 0.
func (m *Mapper) IsCounter(i int) bool {
	switch c := &m.columns[i]; c.origin {
	case fromPayload:
		return m.Type != SortedSet // a sorted set's payload is the member, and its counter is the score
	case fromScore:
		return true
	case fromField:
		return i >= m.keyWidth && !c.IsGenerated
	}
	return false
}

// counterFields returns the distinct mapped fields of a hash, with the counters last. fields[firstCounter:] are reset
// when the hash is consumed, and the fields before them are left unchanged.
func (m *Mapper) counterFields() (fields []string, firstCounter int) {
	isCounter := func(n int) bool {
		if m.isOnlyCarrier(n) {
			return false
		}
		// m.Fields starts with one name for each of fieldColumns, and may then repeat those names in quotes.
		plain := n % len(m.fieldColumns)
		return m.IsCounter(m.fieldColumns[plain])
	}
	for n, field := range m.Fields {
		if !isCounter(n) && !slices.Contains(fields, field) {
			fields = append(fields, field)
		}
	}
	firstCounter = len(fields)
	for n, field := range m.Fields {
		if isCounter(n) && !slices.Contains(fields, field) {
			fields = append(fields, field)
		}
	}
	return fields, firstCounter
}

// maxCounterBytes is the length of the longest value that take.lua accepts as a counter.
const maxCounterBytes = 64

// isCounterValue reports whether text is a number such as -3 or 1.5, which take.lua can reset by subtracting it.
func isCounterValue(text string) bool {
	return len(text) <= maxCounterBytes && plainNumber.MatchString(text)
}

// HasNonzeroCounter reports whether any of the item's counters is nonzero. It rejects a value that can't be decremented.
func (m *Mapper) HasNonzeroCounter(it *Item) (hasNonzero bool, bad *BadValue) {
	counters := []string{it.Name, it.Value} // alternating names and values
	if it.Kind == Hash {
		fields, firstCounter := m.counterFields()
		counters = nil
		for pair := range slices.Chunk(it.Fields, 2) {
			if slices.Contains(fields[firstCounter:], pair[0]) {
				counters = append(counters, pair...)
			}
		}
	}
	for pair := range slices.Chunk(counters, 2) {
		name := pair[0]
		text := pair[1]
		if it.Kind != SortedSet && !isCounterValue(text) {
			return false, refuseCounter(name, text)
		}
		number, _ := strconv.ParseFloat(text, 64) // a score, or validated above
		if number != 0 {
			hasNonzero = true
		}
	}
	return hasNonzero, nil
}

func refuseCounter(field, text string) *BadValue {
	what := "its value"
	if field != "" {
		what = "the field " + value.Show(field)
	}
	found := cmp.Or(value.DetectSerializer(text), value.Show(text))
	return &BadValue{Reason: fmt.Sprintf("%s is %s, but keep_keys can only subtract from a plain number: "+
		"store counters as integers, fix this value, then retry", what, found)}
}
