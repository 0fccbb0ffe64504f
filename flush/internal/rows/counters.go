package rows

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// This file implements Layout.KeepsKeys. Its rules must match those in take.lua.

// HasPlainValues reports whether the items' values can be Redis counters.
func (m *Mapper) HasPlainValues() bool {
	if m.IsJSON || m.IsWhole || m.Path != "" || m.Value != nil {
		return false
	}
	return m.Type == String || m.Type == Hash || m.Type == SortedSet
}

// IsCounter reports whether the i-th column reads a value that KeepsKeys leaves at 0.
func (m *Mapper) IsCounter(i int) bool {
	switch c := &m.columns[i]; c.origin {
	case fromPayload:
		return m.Type != SortedSet
	case fromScore:
		return true
	case fromField:
		return i >= m.keyWidth && !c.IsGenerated
	}
	return false
}

// counterFields implements TakenFields for KeepsKeys. fields[:others] are left unchanged, and the rest are counters.
func (m *Mapper) counterFields() (fields []string, others int) {
	isCounter := func(n int) bool { return n < m.carriersStart && m.IsCounter(m.fieldColumns[n%len(m.fieldColumns)]) }
	for n, field := range m.Fields {
		if !isCounter(n) && !slices.Contains(fields, field) {
			fields = append(fields, field)
		}
	}
	others = len(fields)
	for n, field := range m.Fields {
		if isCounter(n) && !slices.Contains(fields, field) {
			fields = append(fields, field)
		}
	}
	return fields, others
}

const maxCounterBytes = 64

func isCounterValue(text string) bool {
	return len(text) <= maxCounterBytes && plainNumber.MatchString(text)
}

// HasCounted reports whether any of the item's counters is nonzero. It rejects a value that can't be decremented.
func (m *Mapper) HasCounted(it *Item) (hasCounted bool, bad *BadValue) {
	counters := []string{it.Name, it.Value}
	if it.Kind == Hash {
		fields, others := m.counterFields()
		counters = nil
		for pair := range slices.Chunk(it.Fields, 2) {
			if slices.Contains(fields[others:], pair[0]) {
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
			hasCounted = true
		}
	}
	return hasCounted, nil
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
