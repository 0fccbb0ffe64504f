package rows

import (
	"fmt"
	"regexp"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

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

// hasName reports whether a serialized object contains name. A match that continues a word or sentence is ignored.
func hasName(text, name string) bool {
	found, _ := regexp.MatchString(`[^\w ]`+regexp.QuoteMeta(name), text) // the expression is valid
	return found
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
