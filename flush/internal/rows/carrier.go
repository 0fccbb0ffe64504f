package rows

import (
	"cmp"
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
	tree  pathTree // path, parsed for lookups
}

// firstMember returns the first segment of the carrier's path.
func (c *carrier) firstMember() string {
	name, _, _ := strings.Cut(c.path, ".")
	return name
}

// addCarriers registers the possible carriers of each column.
func (m *Mapper) addCarriers() {
	for _, column := range m.fieldColumns {
		m.addCarriersOf(&m.columns[column])
	}
}

// addCarriersOf splits the column's field at each dot, from right to left. For "a.b.c", it registers the carrier
// "a.b" with the path "c", and then the carrier "a" with the path "b.c".
func (m *Mapper) addCarriersOf(c *resolvedColumn) {
	// After a trailing dot, every path would end in an empty segment.
	if strings.HasSuffix(c.Field, ".") {
		return
	}

	for i := len(c.Field) - 1; i > 0; i-- {
		if c.Field[i] != '.' {
			continue
		}
		name := c.Field[:i]
		path := c.Field[i+1:]
		m.addCarrier(c, name, path)

		// A serializer may have quoted the field names too.
		if m.quoting == Quoted {
			m.addCarrier(c, quoteJSON(name), path)
		}
	}
}

// addCarrier makes the named field a carrier of the column, and adds it to the fields that the mapper reads.
func (m *Mapper) addCarrier(c *resolvedColumn, name, path string) {
	if !slices.Contains(m.Fields, name) {
		m.Fields = append(m.Fields, name)
	}
	c.carriers = append(c.carriers, carrier{
		field: slices.Index(m.Fields, name),
		path:  path,
		tree:  newPathTree([]string{path}),
	})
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

// findCarrier returns the first of the column's carriers in which the item has JSON.
func (m *Mapper) findCarrier(it *Item, c *resolvedColumn) (*carrier, bool) {
	for i := range c.carriers {
		candidate := &c.carriers[i]
		if m.seemsToHoldJSON(it, candidate) {
			return candidate, true
		}
	}
	return nil, false
}

// seemsToHoldJSON reports whether the item's value for a carrier is meant as a JSON object or array.
//
// Ordinary text can start with a bracket too, as in "[Draft] Hello". Invalid JSON therefore only counts if it
// mentions the first segment of the path, or if the mapping expands an array.
func (m *Mapper) seemsToHoldJSON(it *Item, candidate *carrier) bool {
	text, _ := m.fieldOf(it, candidate.field)
	if !beginsContainer(text) {
		return false
	}
	if m.expandsArray() || strings.Contains(text, `"`+candidate.firstMember()+`"`) {
		return true
	}
	return isJSON(removeJavaTypes(text))
}

// isOnlyCarrier reports whether Fields[i] is read only as a carrier, and isn't also a column's own field. Such
// fields come last in Fields.
func (m *Mapper) isOnlyCarrier(i int) bool { return i >= m.carriersStart }

// hasOwnField reports whether the item has the field that the column names, with or without quotes.
func (m *Mapper) hasOwnField(it *Item, c *resolvedColumn) bool {
	if _, exists := m.fieldOf(it, c.index); exists {
		return true
	}
	_, exists := m.quotedFieldOf(it, c)
	return exists
}

// hasFieldOrCarrier reports whether the item has the column's own field or a carrier for it.
func (m *Mapper) hasFieldOrCarrier(it *Item, c *resolvedColumn) bool {
	_, hasCarrier := m.findCarrier(it, c)
	return hasCarrier || m.hasOwnField(it, c)
}

// LacksField reports whether the hash has neither a field nor a carrier for some column.
func (m *Mapper) LacksField(hash *Value) bool {
	if hash.Missing == nil { // every field that was read exists
		return false
	}
	it := Item{read: hash}
	for _, column := range m.fieldColumns {
		if !m.hasFieldOrCarrier(&it, &m.columns[column]) {
			return true
		}
	}
	return false
}

// usesCarrier reports whether a column gets its value from the JSON in a field.
func (m *Mapper) usesCarrier(it *Item) bool {
	for _, column := range m.fieldColumns {
		c := &m.columns[column]
		_, hasCarrier := m.findCarrier(it, c)
		if hasCarrier && !m.hasOwnField(it, c) {
			return true
		}
	}
	return false
}

// isArrayColumn reports whether this is the extra column that holds the array at Path (see elements.go). Its
// carrier is consumed even if the path is missing, so that the value gets parked.
func (m *Mapper) isArrayColumn(column int) bool { return m.expandsArray() && column == m.Width() }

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
func (m *Mapper) encodeOwnField(c *resolvedColumn, consumed []string) string {
	encoded := strconv.Itoa(luaIndex(consumed, c.Field))
	if quoted, ok := m.quotedField(c.index); ok {
		encoded += "," + strconv.Itoa(luaIndex(consumed, m.Fields[quoted]))
	}
	return encoded
}

// luaIndex returns the 1-based position of name in fields, or 0 if it isn't there.
func luaIndex(fields []string, name string) int { return slices.Index(fields, name) + 1 }

// takesCarrier predicts, for a dry run, whether carriers.lua would consume or report the carrier Fields[field].
func (m *Mapper) takesCarrier(it *Item, field int) bool {
	for _, column := range m.fieldColumns {
		c := &m.columns[column]
		candidate, isCarrier := c.carrierAt(field)
		if !isCarrier || m.hasOwnField(it, c) {
			continue
		}
		if m.needsCarrier(it, column, candidate) {
			return true
		}
	}
	return false
}

// carrierAt returns the carrier of the column that reads Mapper.Fields[field].
func (c *resolvedColumn) carrierAt(field int) (*carrier, bool) {
	for i := range c.carriers {
		if c.carriers[i].field == field {
			return &c.carriers[i], true
		}
	}
	return nil, false
}

// needsCarrier reports whether candidate holds the column's value, or seems to hold it in an unreadable format.
func (m *Mapper) needsCarrier(it *Item, column int, candidate *carrier) bool {
	text, _ := m.fieldOf(it, candidate.field)
	member := candidate.firstMember()

	chosen, hasJSON := m.findCarrier(it, &m.columns[column])
	if !hasJSON {
		// The value may still be there in another format, such as that of PHP's serializer.
		isSerialized := value.DetectSerializer(text) != ""
		return isSerialized && (m.isArrayColumn(column) || hasName(text, member))
	}
	if chosen.field != candidate.field {
		return false
	}

	raw, _ := chosen.readPath(text, m.quoting)
	if raw != "" || m.isArrayColumn(column) {
		return true
	}

	// A path can't be followed in invalid JSON, so it is enough that the text mentions the member.
	return !isJSON(text) && strings.Contains(text, quoteJSON(member))
}

// hasName reports whether a serialized object contains name. A match that continues a word or sentence is ignored.
func hasName(text, name string) bool {
	found, _ := regexp.MatchString(`[^\w ]`+regexp.QuoteMeta(name), text) // the expression is valid
	return found
}

// refuseCarrier explains why a hash can't be consumed when a column's value is inside a serialized field.
func refuseCarrier(field, text string) *BadValue {
	format := cmp.Or(value.DetectSerializer(text), "not JSON")
	return rejectf("the field %s is %s, so a JSON path can't be read from it: "+
		"store the field as JSON, then retry", value.Show(field), format)
}

// readPath returns the JSON at the carrier's path in text. If the path is missing, it returns "", and also an
// error if there is a near miss.
func (c *carrier) readPath(text string, q Quoting) (raw string, err error) {
	text, err = q.readJSON(text)
	if err != nil {
		return "", err
	}

	// Inside a carrier, even a Verbatim mapping removes evident wrapping.
	innerQuoting := q
	if q == Verbatim {
		innerQuoting = Evident
	}
	reached := make([]string, len(c.tree.steps))
	c.tree.follow(skipSpace(text), innerQuoting, reached)
	if raw := c.tree.valueAt(0, reached); raw != "" {
		return raw, nil
	}

	// Other columns may have values, so the check can't assume that no path was found.
	deepest, rest := c.tree.lastReached(c.path, reached)
	return "", checkMissingPath(q.unwrapContainer(deepest), c.path, rest, []string{c.path}, false)
}

// convertCarried converts a value inside the JSON of a field.
func (m *Mapper) convertCarried(it *Item, c *resolvedColumn, from *carrier) (any, error) {
	m.hasReadCarrier.Store(true)

	text, _ := m.fieldOf(it, from.field)
	raw, err := from.readPath(text, m.quoting)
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
	for _, column := range m.fieldColumns {
		c := &m.columns[column]
		if m.hasFieldOrCarrier(it, c) {
			anyFound = true
			continue
		}
		for i := range c.carriers {
			candidate := &c.carriers[i]
			if !m.holdsNonJSON(it, candidate) {
				continue
			}
			cause, hidesValue := m.refuseNonJSON(it, c, candidate)
			bad = cause
			isInSerialized = isInSerialized || hidesValue
		}
	}

	if bad != nil && !isInSerialized {
		bad.IsWarning = anyFound || m.quoting == Verbatim
	}
	return bad
}

// holdsNonJSON reports whether a field that is read only as a carrier has a value other than JSON.
func (m *Mapper) holdsNonJSON(it *Item, candidate *carrier) bool {
	text, _ := m.fieldOf(it, candidate.field)
	return text != "" && m.isOnlyCarrier(candidate.field) && !isJSON(text)
}

// refuseNonJSON explains why the column can't be read from a carrier that isn't JSON. hidesValue reports whether
// the carrier is a serialized object that seems to contain the column's value.
func (m *Mapper) refuseNonJSON(it *Item, c *resolvedColumn, from *carrier) (bad *BadValue, hidesValue bool) {
	text, _ := m.fieldOf(it, from.field)
	cause := value.RefuseSerialized(text)
	if isSerialized := cause != nil; isSerialized {
		hidesValue = m.expandsArray() || hasName(text, from.firstMember())
	} else {
		cause = checkJSON(text)
	}

	name := value.Show(m.Fields[from.field])
	return c.Refuse(fmt.Errorf("it is missing, and in the field %s, %w", name, cause)), hidesValue
}

// CheckCarriersStored returns an error if a hash whose columns were read from carriers can't be rebuilt from its row.
func (m *Mapper) CheckCarriersStored() error {
	for _, column := range m.fieldColumns {
		c := &m.columns[column]
		if len(c.carriers) == 0 || m.storesCarrierOf(c) {
			continue
		}
		outermost, _, _ := strings.Cut(c.Field, ".")
		return fmt.Errorf("the table has only the part %s of the JSON: no column stores the whole field %s",
			c.Field, outermost)
	}
	return nil
}

// storesCarrierOf reports whether another column stores one of c's carriers in full.
func (m *Mapper) storesCarrierOf(c *resolvedColumn) bool {
	for _, candidate := range c.carriers {
		if !m.isOnlyCarrier(candidate.field) {
			return true
		}
	}
	return false
}
