package rows

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// A carrier is a hash or stream field whose JSON may contain a column's value. For example, the field "data" is a
// carrier for a column that reads "data.sku". It is only used if there is no field literally named "data.sku".
type carrier struct {
	field int      // index into Mapper.Fields
	path  string   // path within the field's JSON, such as "sku"
	steps pathTree // path, parsed for lookups
}

// firstMember returns the first segment of the carrier's path.
func (c *carrier) firstMember() string {
	name, _, _ := strings.Cut(c.path, ".")
	return name
}

// addCarriers registers the possible carriers of each column, longest name first: "a.b" and then "a" for "a.b.c".
func (m *Mapper) addCarriers() {
	for _, column := range m.fieldColumns {
		c := &m.columns[column]
		if strings.HasSuffix(c.Field, ".") { // the path would end in an empty segment
			continue
		}
		for dot := strings.LastIndexByte(c.Field, '.'); dot > 0; dot = strings.LastIndexByte(c.Field[:dot], '.') {
			names := []string{c.Field[:dot]}
			path := c.Field[dot+1:]
			if m.quoting == Quoted { // a serializer may have quoted the field names too
				names = append(names, quoteJSON(names[0]))
			}
			for _, name := range names {
				if !slices.Contains(m.Fields, name) {
					m.Fields = append(m.Fields, name)
				}
				c.carriers = append(c.carriers, carrier{
					field: slices.Index(m.Fields, name),
					path:  path,
					steps: newPathTree([]string{path}),
				})
			}
		}
	}
}

// IsOnlyCarrier reports whether a field is read only because its JSON may have the value of a column.
func (m *Mapper) IsOnlyCarrier(field string) bool {
	return m.isOnlyCarrier(slices.Index(m.Fields, field))
}

// beginsContainer reports whether text starts like a JSON object or array, possibly encoded in a JSON string. It must
// match the check in carriers.lua.
func beginsContainer(text string) bool {
	return isContainer(strings.TrimPrefix(skipSpace(text), `"`))
}

// findCarrier returns the carrier from which to read a column, and the carrier's value. It returns nil if there is none.
// Invalid JSON only qualifies if it mentions the path's first segment, so "[Draft] Hello" remains an ordinary value.
// A mapping that expands an array makes no such exception.
func (m *Mapper) findCarrier(it *Item, c *resolvedColumn) (*carrier, string) {
	for i := range c.carriers {
		from := &c.carriers[i]
		text, _ := m.fieldOf(it, from.field)
		if !beginsContainer(text) {
			continue
		}
		if m.expandsArray() || strings.Contains(text, `"`+from.firstMember()+`"`) || isJSON(removeJavaTypes(text)) {
			return from, text
		}
	}
	return nil, ""
}

// isOnlyCarrier reports whether Fields[i] is read only as a carrier, and isn't also a column's own field. Such
// fields come last in Fields.
func (m *Mapper) isOnlyCarrier(i int) bool { return i >= m.carriersStart }

// hasNamedField reports whether the item has the field Fields[i], under its plain or quoted name.
func (m *Mapper) hasNamedField(it *Item, i int) bool {
	_, exists := m.fieldOf(it, i)
	if quoted, ok := m.quotedField(i); ok && !exists {
		_, exists = m.fieldOf(it, quoted)
	}
	return exists
}

// hasFieldOrCarrier reports whether the item has the field Fields[i] or a carrier for it.
func (m *Mapper) hasFieldOrCarrier(it *Item, i int) bool {
	found, _ := m.findCarrier(it, &m.columns[m.fieldColumns[i]])
	return found != nil || m.hasNamedField(it, i)
}

// LacksField reports whether the hash has neither a field nor a carrier for some column.
func (m *Mapper) LacksField(hash *Value) bool {
	if hash.Missing == nil { // every field that was read exists
		return false
	}
	it := Item{read: hash}
	for i := range m.fieldColumns {
		if !m.hasFieldOrCarrier(&it, i) {
			return true
		}
	}
	return false
}

// usesCarrier reports whether a column gets its value from the JSON in a field.
func (m *Mapper) usesCarrier(it *Item) bool {
	for i := range m.fieldColumns {
		if m.hasFieldOrCarrier(it, i) && !m.hasNamedField(it, i) {
			return true
		}
	}
	return false
}

// isArrayColumn reports whether the column holds the array at Path. Its carrier is consumed even if the path is
// missing, so that the value gets parked. It is an extra column, which follows the Width columns of the row.
func (m *Mapper) isArrayColumn(column int) bool { return m.expandsArray() && column == m.Width() }

// EncodeLookups tells carriers.lua where to look for each column that has carriers. fields lists the hash fields that
// the script consumes. Each column is encoded as:
//
//	<own field>,...:<carrier>@<start of path>,...;
//
// For example, with the fields "data.sku" and "data", the result is "1:2@6;". The column reads field 1 if it exists,
// and otherwise the JSON in field 2, at the path that starts at byte 6 of "data.sku". Positions are 1-based, and 0
// means that the field is not consumed.
func (m *Mapper) EncodeLookups(fields []string) (text string) {
	luaIndex := func(field int) int { return 1 + slices.Index(fields, m.Fields[field]) }
	isConsumed := func(field int) bool { return luaIndex(field) > 0 }
	for i, column := range m.fieldColumns {
		c := &m.columns[column]
		named := []string{strconv.Itoa(luaIndex(i))}
		if quoted, ok := m.quotedField(i); ok {
			named = append(named, strconv.Itoa(luaIndex(quoted)))
		}
		var carriers []string
		for _, from := range c.carriers {
			start := len(c.Field) + 1 // past the end, which gives an empty path
			if !m.isArrayColumn(column) {
				start -= len(from.path)
			}
			if isConsumed(from.field) {
				carriers = append(carriers, fmt.Sprintf("%d@%d", luaIndex(from.field), start))
			}
		}
		if len(carriers) > 0 && isConsumed(i) {
			text += strings.Join(named, ",") + ":" + strings.Join(carriers, ",") + ";"
		}
	}
	return text
}

// takesCarrier predicts, for a plan, whether carriers.lua would consume or report the field.
func (m *Mapper) takesCarrier(it *Item, field int) bool {
	for i, column := range m.fieldColumns {
		carriers := m.columns[column].carriers
		n := slices.IndexFunc(carriers, func(from carrier) bool { return from.field == field })
		if n < 0 || m.hasNamedField(it, i) {
			continue
		}
		if m.needsCarrier(it, column, &carriers[n]) {
			return true
		}
	}
	return false
}

// needsCarrier reports whether candidate holds the column's value, or seems to hold it in an unreadable format.
func (m *Mapper) needsCarrier(it *Item, column int, candidate *carrier) bool {
	text, _ := m.fieldOf(it, candidate.field)
	member := candidate.firstMember()
	chosen, _ := m.findCarrier(it, &m.columns[column])
	if chosen == nil { // none of the column's carriers looks like JSON
		isSerialized := value.DetectSerializer(text) != ""
		return isSerialized && (m.isArrayColumn(column) || hasName(text, member))
	}
	if chosen.field != candidate.field {
		return false
	}
	if raw, _ := chosen.find(text, m.quoting); raw != "" || m.isArrayColumn(column) {
		return true
	}
	isInInvalidJSON := !isJSON(text) && strings.Contains(text, quoteJSON(member))
	return isInInvalidJSON
}

// hasName reports whether a serialized object contains name. A match that continues a word or sentence is ignored.
func hasName(text, name string) bool {
	found, _ := regexp.MatchString(`[^\w ]`+regexp.QuoteMeta(name), text) // the expression is valid
	return found
}

// refuseCarrier explains why a hash can't be consumed when a column's value is inside a serialized field.
func refuseCarrier(field, text string) *BadValue {
	return &BadValue{Reason: fmt.Sprintf("the field %s is %s, so a JSON path can't be read from it: store the field as JSON, then retry",
		value.Show(field), cmp.Or(value.DetectSerializer(text), "not JSON"))}
}

// find returns the value at the carrier's path, or "" if the JSON lacks it.
func (c *carrier) find(text string, q Quoting) (raw string, err error) {
	text, err = q.readJSON(text)
	if err != nil {
		return "", err
	}
	reached := make([]string, len(c.steps.steps))             // follow stores the JSON value at each step of the path here
	c.steps.follow(skipSpace(text), max(q, Evident), reached) // inside a carrier, even a Verbatim mapping unwraps
	raw = reached[c.steps.ends[0]]                            // the last step of the tree's only path
	if raw != "" {
		return raw, nil
	}
	last, rest := c.steps.lastReached(c.path, reached)
	parent := q.openObject(q.openString(last))
	const noneFound = false // only this column was looked up, so the others may have values
	return "", checkMissingPath(parent, c.path, rest, []string{c.path}, noneFound)
}

// convertCarried converts a value inside the JSON of a field.
func (m *Mapper) convertCarried(c *resolvedColumn, from *carrier, text string) (any, error) {
	m.hasReadCarrier.Store(true)
	raw, err := from.find(text, m.quoting)
	if err != nil {
		return nil, err
	}
	return c.convertJSON(raw, m.quoting)
}

// HasReadCarrier reports whether the mapper has ever looked for a column inside the JSON of a field.
func (m *Mapper) HasReadCarrier() bool { return m.hasReadCarrier.Load() }

// checkCarriersAreJSON reports a missing field whose carrier exists but does not contain JSON.
//
// The carrier may be unrelated: a hash can have both "status" and an optional "status.reason". The result is therefore
// only a warning if the mapping is verbatim or other columns have values, unless the value is clearly serialized inside
// the carrier.
func (m *Mapper) checkCarriersAreJSON(it *Item) *BadValue {
	if !m.hasCarrierOnlyFields() {
		return nil
	}
	var bad *BadValue
	var anyFound, isInSerialized bool
	for i := range m.fieldColumns {
		if m.hasFieldOrCarrier(it, i) {
			anyFound = true
			continue
		}
		c := &m.columns[m.fieldColumns[i]]
		for _, from := range c.carriers {
			text, _ := m.fieldOf(it, from.field)
			if text == "" || !m.isOnlyCarrier(from.field) || isJSON(text) {
				continue
			}
			cause := value.RefuseSerialized(text)
			if cause == nil {
				cause = checkJSON(text)
			} else if m.expandsArray() || hasName(text, from.firstMember()) {
				isInSerialized = true
			}
			bad = c.Refuse(fmt.Errorf("it is missing, and in the field %s, %w", value.Show(m.Fields[from.field]), cause))
		}
	}
	if bad != nil {
		bad.IsWarning = (anyFound || m.quoting == Verbatim) && !isInSerialized
	}
	return bad
}

// CheckCarriersStored returns an error if a hash whose columns were read from carriers can't be rebuilt from its row.
func (m *Mapper) CheckCarriersStored() error {
	for _, i := range m.fieldColumns {
		c := &m.columns[i]
		storesCarrier := slices.ContainsFunc(c.carriers, func(from carrier) bool { return !m.isOnlyCarrier(from.field) })
		if c.carriers != nil && !storesCarrier {
			outermost, _, _ := strings.Cut(c.Field, ".")
			return errors.New("the table has only the part " + c.Field + " of the JSON: no column stores the whole field " + outermost)
		}
	}
	return nil
}
