package rows

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// A take mapping consumes its items with a Lua script. This file lists the hash fields for that script, predicts its
// result, and explains why it rejected a Redis key.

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
		if !v.Has(i) {
			continue
		}
		// The script consumes every field that a column reads directly. It consumes "data" for a column that reads
		// "data.sku" only if the sku seems to be in there.
		isReadDirectly := !m.isOnlyCarrier(i)
		if isReadDirectly || m.takesCarrier(&Item{read: v}, i) {
			it.Fields = append(it.Fields, field, v.Texts[i])
		}
	}
	return it
}

// TakenFields returns the distinct mapped fields of a hash, or none with ReadsAllFields. The script consumes a hash
// only if it has one of the value fields, fields[keyCount:]. For the primary key sku and the counter sold:
//
//	           fields[:keyCount]  fields[keyCount:]
//	normally   sku                title, sold
//	KeepsKeys  sku, title         sold, which is reset instead of deleted
func (m *Mapper) TakenFields() (fields []string, keyCount int) {
	if m.KeepsKeys {
		return m.counterFields()
	}
	if m.ReadsAllFields {
		return nil, 0
	}

	keyColumns := m.fieldColumns[:m.keyFieldCount]
	valueColumns := m.fieldColumns[m.keyFieldCount:]
	valueFields := m.fieldsReadBy(valueColumns)

	// A field that both kinds of column read counts as a value field.
	keyFields := lists.Without(m.fieldsReadBy(keyColumns), valueFields)
	fields = slices.Concat(keyFields, valueFields)

	// If the application writes only primary key fields, they have to count as values, or nothing would be consumed.
	// That includes the case where the worker generates the values of all other columns.
	if len(valueFields) == 0 || m.allGenerated(valueColumns) {
		return fields, 0
	}
	return fields, len(keyFields)
}

// fieldsReadBy returns the distinct hash fields that the columns may read: each column's own field, its quoted form,
// and its carriers.
func (m *Mapper) fieldsReadBy(columns []int) []string {
	var fields []string
	for _, column := range columns {
		c := &m.columns[column]
		fields = append(fields, m.Fields[c.index])
		if quoted, ok := m.quotedField(c.index); ok {
			fields = append(fields, m.Fields[quoted])
		}
		for _, carrier := range c.carriers {
			fields = append(fields, m.Fields[carrier.field])
		}
	}
	return keepLastOccurrences(fields)
}

// keepLastOccurrences removes duplicates, so that [a, b, a] becomes [b, a].
func keepLastOccurrences(fields []string) []string {
	var distinct []string
	for i, field := range fields {
		if !slices.Contains(fields[i+1:], field) {
			distinct = append(distinct, field)
		}
	}
	return distinct
}

// ExplainMismatch explains why a Redis key can't be consumed. report comes from take.lua, in one of these formats:
//
//	<type>                            the key has the wrong Redis type
//	number <length>:<field><value>    a counter is not a plain number
//	carrier <length>:<field><value>   a carrier does not contain JSON
//	group <name>                      the stream lacks the consumer group
//	<other category> <field>          a field's name is quoted or serialized
func (m *Mapper) ExplainMismatch(report string) *BadValue {
	category, detail, hasDetail := strings.Cut(report, " ")
	if !hasDetail {
		return m.RefuseType(report)
	}

	switch category {
	case "number":
		field, text, _ := cutLengthPrefixed(detail)
		return refuseCounter(field, text)
	case "carrier":
		field, text, _ := cutLengthPrefixed(detail)
		format := cmp.Or(value.DetectSerializer(text), "not JSON")
		return rejectf("the field %s is %s, so a JSON path can't be read from it: "+
			"store the field as JSON, then retry", value.Show(field), format)
	case "group":
		return rejectf("the stream has consumer groups, but none named %s: "+
			"correct group in the mapping, or if this stream never had that group, create it at the ID 0; then retry",
			value.Show(detail))
	default:
		return refuseWrappedFieldName(detail)
	}
}

// refuseWrappedFieldName rejects a hash that has a mapped field only under a quoted or serialized name.
func refuseWrappedFieldName(name string) *BadValue {
	cause := value.RefuseSerialized(name)
	if cause == nil {
		cause = fmt.Errorf("%s contains a mapped field's name: if it is JSON, set quoted: true in the mapping",
			value.Show(name))
	}
	return rejectf("it has no mapped field, and the name %s", cause)
}
