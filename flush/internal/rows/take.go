package rows

import (
	"fmt"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// A take mapping consumes its items with a Lua script. This file lists the hash fields for that script, predicts its
// result, explains why it rejected a key, and edits items that were already consumed.

// ItemOf returns the item that consuming a string or hash would produce.
func (m *Mapper) ItemOf(key string, v *Value) *Item {
	if v.Type == String {
		return &Item{Kind: String, Key: key, Value: v.Texts[0]}
	}
	if m.ReadsAllFields {
		return &Item{Kind: Hash, Key: key, Fields: v.Texts}
	}
	it := &Item{Kind: Hash, Key: key}
	for i, field := range m.Fields {
		// A field that is only a carrier stays in Redis unless a column needs it.
		if v.Has(i) && (!m.isOnlyCarrier(i) || m.takesCarrier(&Item{read: v}, i)) {
			it.Fields = append(it.Fields, field, v.Texts[i])
		}
	}
	return it
}

// TakenFields returns the distinct mapped fields of a hash. fields[:keyCount] only identify the row. With ReadsAllFields, it
// returns none.
func (m *Mapper) TakenFields() (fields []string, keyCount int) {
	if m.KeepsKeys { // consuming resets the counters to 0 instead of deleting fields
		return m.counterFields()
	}
	if m.ReadsAllFields {
		return nil, 0
	}
	all, keyEnd := m.fieldsByColumn()
	// Keep the last of any duplicates, so that a field counts as a value if a non-key column reads it too.
	for n, field := range all {
		if !slices.Contains(all[n+1:], field) {
			fields = append(fields, field)
		}
		if n < keyEnd {
			keyCount = len(fields)
		}
	}
	// A hash is consumed only if it has one of fields[keyCount:]. If the application writes nothing but primary key
	// fields, those have to count as values.
	hasOnlyKey := keyCount == len(fields) || m.allGenerated(m.fieldColumns[m.keyFieldCount:])
	if hasOnlyKey {
		return fields, 0
	}
	return fields, keyCount
}

// fieldsByColumn lists every field that each column may read, including duplicates. all[:keyEnd] are those of the
// primary key columns.
func (m *Mapper) fieldsByColumn() (all []string, keyEnd int) {
	for i, column := range m.fieldColumns { // m.Fields[i] is the column's own field
		all = append(all, m.Fields[i])
		if quoted, ok := m.quotedField(i); ok {
			all = append(all, m.Fields[quoted])
		}
		for _, from := range m.columns[column].carriers {
			all = append(all, m.Fields[from.field])
		}
		if i < m.keyFieldCount {
			keyEnd = len(all)
		}
	}
	return all, keyEnd
}

// ExplainMismatch explains why a key can't be consumed. found is the report from take.lua, in one of these formats:
//
//	<type>                            the key has the wrong Redis type
//	number <length>:<field><value>    a counter is not a plain number
//	carrier <length>:<field><value>   a carrier does not contain JSON
//	group <name>                      the stream lacks the consumer group
//	<other category> <field>          a field's name is quoted or serialized
func (m *Mapper) ExplainMismatch(found string) *BadValue {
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
		return &BadValue{Reason: fmt.Sprintf("the stream has consumer groups, but none named %s: "+
			"correct group in the mapping, or if this stream never had that group, create it at the ID 0; then retry", value.Show(name))}
	}
	cause := value.RefuseSerialized(name)
	if cause == nil {
		cause = fmt.Errorf("%s contains a mapped field's name: if it is JSON, set quoted: true in the mapping", value.Show(name))
	}
	return &BadValue{Reason: fmt.Sprintf("it has no mapped field, and the name %s", cause)}
}
