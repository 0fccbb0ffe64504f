package rows

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// checkCarriersAreJSON catches a column that would be left empty because its carrier isn't JSON. Suppose that a column
// reads "status.reason", and the hash has "status" instead. The first matching case applies:
//
//	status is a serialized object that seems to contain "reason"  rejected
//	another column's field exists, or the mapping is Verbatim     warning, because "status" may be unrelated
//	otherwise                                                     rejected
func (m *Mapper) checkCarriersAreJSON(it *Item) *BadValue {
	if !m.hasCarrierOnlyFields() {
		return nil
	}

	var bad *BadValue
	var anyFieldExists, anyHidesValue bool
	for _, column := range m.fieldColumns {
		c := &m.columns[column]
		if m.hasFieldOrCarrier(it, c) {
			anyFieldExists = true
			continue
		}
		for i := range c.carriers {
			candidate := &c.carriers[i]
			if m.holdsNonJSON(it, candidate) {
				var hidesValue bool
				bad, hidesValue = m.refuseNonJSON(it, c, candidate)
				anyHidesValue = anyHidesValue || hidesValue
			}
		}
	}

	if bad == nil {
		return nil
	}
	mayBeUnrelated := anyFieldExists || m.quoting == Verbatim
	bad.IsWarning = mayBeUnrelated && !anyHidesValue
	return bad
}

// holdsNonJSON reports whether a field that is read only as a carrier has a value other than JSON.
func (m *Mapper) holdsNonJSON(it *Item, candidate *carrier) bool {
	text, _ := m.fieldOf(it, candidate.field)
	return text != "" && m.isOnlyCarrier(candidate.field) && !value.IsWellFormedJSON(text)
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

// hasName reports whether a serialized object contains name. It finds sku in s:3:"sku", but not in "old_sku" or
// "no sku".
func hasName(text, name string) bool {
	found, _ := regexp.MatchString(`[^\w ]`+regexp.QuoteMeta(name), text) // the expression is valid
	return found
}

// CheckCarriersStored returns an error if a hash whose columns were read from carriers can't be rebuilt from its row.
func (m *Mapper) CheckCarriersStored() error {
	isStored := func(candidate carrier) bool { return !m.isOnlyCarrier(candidate.field) } // in full, by another column
	for _, column := range m.fieldColumns {
		c := &m.columns[column]
		if len(c.carriers) == 0 || slices.ContainsFunc(c.carriers, isStored) {
			continue
		}
		outermost, _, _ := strings.Cut(c.Field, ".")
		return fmt.Errorf("the table has only the part %s of the JSON: no column stores the whole field %s",
			c.Field, outermost)
	}
	return nil
}
