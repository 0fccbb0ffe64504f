package rows

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// A take mapping removes from a hash only the fields that it uses. Whether it uses the carrier "data" depends on
// whether the JSON has the column's path, so the script carriers.lua decides that inside Redis. This file encodes
// the script's instructions, and predicts its decision for a dry run.

// EncodeLookups tells carriers.lua where to look for each column that has carriers. fields lists the hash fields that
// the script consumes. Each column is encoded as:
//
//	<own field>,...:<carrier>@<start of path>,...;
//
// For example, with the fields "data.sku" and "data", the result is "1:2@6;". The column reads field 1 if it exists,
// and otherwise the JSON in field 2, at the path that starts at byte 6 of "data.sku". Positions are 1-based, and 0
// means that the field is not consumed.
func (m *Mapper) EncodeLookups(fields []string) string {
	var lookups strings.Builder
	for _, column := range m.fieldColumns {
		c := &m.columns[column]
		carriers := m.encodeCarriers(column, fields)
		if len(carriers) == 0 || !slices.Contains(fields, c.Field) {
			continue
		}
		fmt.Fprintf(&lookups, "%s:%s;", m.encodeOwnField(c, fields), strings.Join(carriers, ","))
	}
	return lookups.String()
}

// encodeCarriers returns "<carrier>@<start of path>" for each carrier of the column that is consumed.
func (m *Mapper) encodeCarriers(column int, consumed []string) []string {
	c := &m.columns[column]
	var encoded []string
	for _, candidate := range c.carriers {
		name := m.Fields[candidate.field]
		if !slices.Contains(consumed, name) {
			continue
		}

		path := candidate.path
		if m.isArrayColumn(column) {
			// With an empty path, the script consumes the carrier whether or not it has the array.
			path = ""
		}
		pathStart := len(c.Field) - len(path) + 1
		encoded = append(encoded, fmt.Sprintf("%d@%d", luaIndex(consumed, name), pathStart))
	}
	return encoded
}

// encodeOwnField returns the position of the column's field, and that of its quoted form if the mapper reads one.
// The quoted form is the field's name in double quotes, as a JSON serializer writes it.
func (m *Mapper) encodeOwnField(c *resolvedColumn, consumed []string) string {
	encoded := strconv.Itoa(luaIndex(consumed, c.Field))
	if quoted, ok := m.quotedField(c.index); ok {
		encoded += "," + strconv.Itoa(luaIndex(consumed, m.Fields[quoted]))
	}
	return encoded
}

// luaIndex returns the 1-based position of name in fields, or 0 if it isn't there.
func luaIndex(fields []string, name string) int { return slices.Index(fields, name) + 1 }

// isArrayColumn reports whether this is the extra column that holds the array at Path (see elements.go). Its
// carrier is consumed even if the path is missing, so that the value gets parked.
func (m *Mapper) isArrayColumn(column int) bool { return m.expandsArray() && column == m.Width() }

// takesCarrier predicts, for a dry run, whether carriers.lua would act on the carrier Fields[field]. For a column that
// reads "data.sku":
//
//	Hash                                    Script               Result
//	data = {"sku":7}                        consumes data        true
//	data = a:1:{s:3:"sku";i:7;} (from PHP)  rejects the hash     true
//	data = {"size":2}                       leaves data alone    false
//	has a field named "data.sku"            leaves data alone    false
func (m *Mapper) takesCarrier(it *Item, field int) bool {
	for _, column := range m.fieldColumns {
		c := &m.columns[column]
		i := slices.IndexFunc(c.carriers, func(candidate carrier) bool { return candidate.field == field })
		if i >= 0 && !m.hasOwnField(it, c) && m.needsCarrier(it, column, &c.carriers[i]) {
			return true
		}
	}
	return false
}

// needsCarrier reports whether candidate holds the column's value, or seems to hold it in an unreadable format.
func (m *Mapper) needsCarrier(it *Item, column int, candidate *carrier) bool {
	text, _ := m.fieldOf(it, candidate.field)
	member := candidate.firstMember() // "item" for the path item.sku

	chosen, hasJSON := m.findCarrier(it, &m.columns[column])
	if !hasJSON {
		// The value may still be there in another format, such as that of PHP's serializer.
		isSerialized := value.DetectSerializer(text) != ""
		return isSerialized && (m.isArrayColumn(column) || hasName(text, member))
	}
	if chosen.field != candidate.field {
		// The column reads another of its carriers, such as "a.b" instead of "a" for a.b.c.
		return false
	}

	raw, _ := chosen.readPath(text, m.quoting)
	hasPath := raw != ""
	if hasPath || m.isArrayColumn(column) {
		return true
	}

	// A path can't be followed in invalid JSON, so it is enough that the text mentions the member.
	return !value.IsWellFormedJSON(text) && strings.Contains(text, quoteJSON(member))
}
