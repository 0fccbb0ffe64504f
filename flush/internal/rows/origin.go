package rows

import (
	"cmp"
	"errors"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/internal/setting"
)

// This file resolves each column's origin, once per mapping. For a sorted set with the key pattern "rank:{game}", the
// column game reads a key part, member reads the item's name, and a single remaining column reads the score.
//
// Unless the layout has an exact key (see resolveInValue), the first rule that applies wins:
//
//  1. The column names a pattern part.
//  2. It names a built-in field, such as "member" or "score".
//  3. The items have fields, so it reads the one that it names.
//  4. It is the only column left to read the value.
//  5. It has a default, which every row gets.

// An origin is the piece of an item that a column reads.
type origin int

// The first three origins are also indexes into the result of Layout.patterns.
const (
	fromKeyPart     origin = iota // a part of Layout.Keys
	fromNamePart                  // a part of Layout.Name
	fromValuePart                 // a part of Layout.Value
	fromName                      // the whole Item.Name
	fromPayload                   // the item's whole payload
	fromScore                     // the score of a sorted set member
	fromField                     // a field of a hash or a stream's entry, or a path into JSON
	fromDefault                   // the column has the same value in each row
	fromOtherMapper               // with Layout.Path, two mappers share each row, and the other one fills the column
)

// A resolvedColumn is a column with its origin.
type resolvedColumn struct {
	Column
	origin origin
	index  int // index into the pattern's parts, or for fromField, into Mapper.Fields

	isGuessed bool      // the column sets no field and its name matches no part, so it is assumed to read the value
	carriers  []carrier // the fields whose JSON may contain the value
}

// resolveColumns decides which piece of an item each column reads. This is the only place that resolves their names.
func (l *Layout) resolveColumns(columns []Column, keyWidth int) ([]resolvedColumn, error) {
	guess, err := l.guessValueColumn(columns, keyWidth)
	if err != nil {
		return nil, err
	}
	errs := []error{l.checkParts()}
	resolved := make([]resolvedColumn, len(columns))
	for i := range resolved {
		c := &resolved[i]
		c.Column = columns[i]
		c.isGuessed = i == guess
		c.Rules.IsKey = i < keyWidth
		if c.Rules.IsKey {
			c.Required = true
		}
		isArrayColumn := c.Name == "" // the extra column that newPathMapper adds
		namesStreamID := l.Type == Stream && c.Field == l.ElementField
		switch {
		case c.isFilledByOther:
			c.origin = fromOtherMapper
		case c.isExplicit && namesStreamID && !isArrayColumn: // "$.id" means the ID of the enclosing stream entry
			c.origin = fromName
		case c.isExplicit:
			c.origin = fromField
		case l.ExactKey && !c.IsParent:
			errs = append(errs, l.resolveInValue(c, len(columns)-keyWidth))
		default:
			errs = append(errs, l.resolveAnywhere(c))
		}
		// Only a field can be missing. With any other origin, the worker supplies the value either always or never.
		if c.origin != fromField {
			c.IsGenerated = c.origin == fromDefault
		}
	}
	return resolved, errors.Join(errs...)
}

// resolveAnywhere sets the origin of a column that may read any piece of the item. A pattern part takes precedence over a
// field with the same name.
func (l *Layout) resolveAnywhere(c *resolvedColumn) error {
	setsField := c.Field != ""
	if c.isGuessed { // guessValueColumn chose this column
		c.Field = "value"
	}
	c.Field = cmp.Or(c.Field, c.Name)
	var isKnown bool
	c.origin, c.index, isKnown = l.findOrigin(c.Field)
	if isKnown {
		return nil
	}
	if !setsField && !c.IsGenerated {
		c.isGuessed = true
	}
	switch {
	case l.hasFields():
		c.origin = fromField
	case !setsField && c.Default != nil:
		c.origin = fromDefault
	case l.Keys != nil && l.Keys.WildcardHint() != "": // the pattern is like "user:*" instead of "user:{id}"
		return setting.Named("keys").Errorf("%s", l.Keys.WildcardHint())
	default:
		return setting.OfColumn(c.Name, "field").Errorf("there is no part or field %q: set field to %s", c.Field, strings.Join(l.knownFields(), " or "))
	}
	return nil
}

// resolveInValue sets the origin of a column that must read from the value, even if a pattern part has the same name. For
// a string source, the default is the whole string. valueColumns is the number of columns outside the primary key.
func (l *Layout) resolveInValue(c *resolvedColumn, valueColumns int) error {
	ambiguousDefault := false
	switch {
	case c.IsGenerated && !l.offersField(c.Name): // such as updated_at for a set, which has only members
		c.Field = NoField
	case l.Source == String && c.Field == "":
		c.Field = "value"
		// If another column can hold the string, this default may be meant as a constant.
		hasUserDefault := c.Default != nil && !c.IsGenerated
		ambiguousDefault = hasUserDefault && valueColumns > 1 && c.Quoting != Verbatim
	}
	c.Field = cmp.Or(c.Field, c.Name)
	if c.Field != NoField && !l.offersField(c.Field) {
		return setting.OfColumn(c.Name, "field").Errorf("a %s has no %q: %s", l.Source, c.Field, strings.Join(l.KnownFields, " or "))
	}
	var isKnown bool
	c.origin, c.index, isKnown = l.findBuiltinField(c.Field)
	if !isKnown {
		c.origin = fromField
	}
	if ambiguousDefault {
		return refuseDefault(c.Name, *c.Default)
	}
	return nil
}

// isOfValue reports whether an origin is the item's value or score, or a piece of it. In a set, the member counts as
// the value.
func (l *Layout) isOfValue(from origin) bool {
	switch from {
	case fromKeyPart, fromDefault:
		return false
	case fromName, fromNamePart:
		return l.Type == Set
	}
	return true
}

// findOrigin looks for a field among the parts of the patterns first, and then in the value.
func (l *Layout) findOrigin(field string) (from origin, index int, isKnown bool) {
	for i, p := range l.patterns() {
		if index := slices.Index(p.Parts, field); index >= 0 {
			return origin(i), index, true
		}
	}
	return l.findBuiltinField(field)
}

// findBuiltinField resolves a built-in field name, such as "score" or "value". isKnown is false for any other name.
func (l *Layout) findBuiltinField(field string) (from origin, index int, isKnown bool) {
	// NoField marks a column that always gets its default. With an exact key, it is still read like an ordinary field.
	// The stored digests, with which scans detect changes, count it as a missing field and would otherwise not match.
	readsNoField := l.ExactKey && l.hasFields()
	kind := l.Kind()
	isConsumedList := kind == List && l.IsTaken // its elements have no position
	switch {
	case field == NoField && !readsNoField:
		return fromDefault, 0, true
	case kind == SortedSet && field == "score":
		return fromScore, 0, true
	case field == l.ElementField && !isConsumedList:
		return fromName, 0, true
	case l.hasFields(): // "name" and "value" are ordinary fields here
		return 0, 0, false
	case field == "name" && kind != List && kind != String:
		return fromName, 0, true
	case field == "value" && kind == SortedSet && l.Value == nil:
		return fromScore, 0, true
	case field == "value":
		return fromPayload, 0, true
	}
	return 0, 0, false
}

// knownFields returns the pattern parts and built-in fields that an error message can suggest for a column.
func (l *Layout) knownFields() []string {
	var fields []string
	for _, p := range l.patterns() {
		fields = append(fields, p.Parts...)
	}
	for _, field := range []string{cmp.Or(l.ElementField, "name"), "score", "value"} {
		if _, _, isKnown := l.findOrigin(field); isKnown {
			fields = append(fields, field)
		}
	}
	return fields
}
