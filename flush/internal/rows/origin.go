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
//  4. It is the only column left to read the value (see origin_guess.go).
//  5. It has a default, which every row gets.
//
// Two field names are special. NoField is the reserved name for a column that always gets its default.
// Layout.ElementField is the built-in name for what identifies an element, such as "member" in a set or "id" in a stream.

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

	// isGuessed means that the column sets no field and its name matches no part, so it is assumed to read the value.
	// It reads the field with its own name under rule 3, and the whole value under rule 4.
	isGuessed bool

	// carriers lists the fields whose JSON may contain the column's value.
	carriers []carrier
}

// resolveColumns decides which piece of an item each column reads. The first keyWidth columns are the primary key, and
// valueColumn is the index of the column that rule 4 applies to, or noColumn. It returns all columns, even if some have
// errors.
func (l *Layout) resolveColumns(columns []Column, keyWidth, valueColumn int) ([]resolvedColumn, error) {
	errs := []error{l.checkDistinctParts()}
	nonKeyCount := len(columns) - keyWidth

	resolved := make([]resolvedColumn, len(columns))
	for i := range resolved {
		c := &resolved[i]
		c.Column = columns[i]
		c.isGuessed = i == valueColumn
		c.Rules.IsKey = i < keyWidth
		if c.Rules.IsKey {
			c.Required = true
		}

		errs = append(errs, l.resolveColumn(c, nonKeyCount))

		// IsGenerated means that the worker supplies the value, as for updated_at. So far, it reflects only the
		// column's settings. The origin overrides that, except for a field, which an item may or may not have.
		if c.origin != fromField {
			c.IsGenerated = c.origin == fromDefault
		}
	}
	return resolved, errors.Join(errs...)
}

// resolveColumn sets the origin of one column. nonKeyCount is the number of columns outside the primary key.
func (l *Layout) resolveColumn(c *resolvedColumn, nonKeyCount int) error {
	switch {
	case c.isFilledByOther:
		c.origin = fromOtherMapper
		return nil
	case c.isExplicit: // the config wrote the field as a path
		c.origin = l.originOfPath(c)
		return nil
	case l.ExactKey && !c.IsParent:
		return l.resolveInValue(c, nonKeyCount)
	default:
		return l.resolveAnywhere(c)
	}
}

// originOfPath returns the origin of a column whose field was written as a path, such as "$.customer". A path reads
// a field, except that "$.id" in a stream means the ID of the entry.
func (l *Layout) originOfPath(c *resolvedColumn) origin {
	// The unnamed column that newPathMapper adds reads an array, which can't be the ID.
	isArrayColumn := c.Name == ""
	if l.Type == Stream && c.Field == l.ElementField && !isArrayColumn {
		return fromName
	}
	return fromField
}

// resolveInValue sets the origin of a column that must read from the value, even if a pattern part has the same name.
// With an exact key, that is every column outside the parent key.
func (l *Layout) resolveInValue(c *resolvedColumn, nonKeyCount int) error {
	isAmbiguous := l.hasAmbiguousDefault(c, nonKeyCount)

	c.Field = l.fieldInValue(c)
	if c.Field != NoField && !l.offersField(c.Field) {
		choices := strings.Join(l.KnownFields, " or ")
		return setting.OfColumn(c.Name, "field").Errorf("a %s has no %q: %s", l.Source, c.Field, choices)
	}

	c.origin = fromField
	if builtin, ok := l.findBuiltinField(c.Field); ok {
		c.origin = builtin
	}

	if isAmbiguous {
		return refuseDefault(c.Name, *c.Default)
	}
	return nil
}

// hasAmbiguousDefault reports whether a column's default may be meant as a constant. A column that sets no field reads
// the whole of a Redis string, but the user may have intended the string for another column.
func (l *Layout) hasAmbiguousDefault(c *resolvedColumn, nonKeyCount int) bool {
	// A Verbatim mapping is exempt: it uses only the settings that every release supports, and constant isn't one of
	// them. With a single non-key column, there is no other column that the string could be meant for.
	if c.Quoting == Verbatim || nonKeyCount <= 1 {
		return false
	}
	readsStringImplicitly := l.Source == String && c.Field == ""
	hasUserDefault := c.Default != nil && !c.IsGenerated
	return readsStringImplicitly && hasUserDefault
}

// fieldInValue returns the field of the value that a column reads.
func (l *Layout) fieldInValue(c *resolvedColumn) string {
	switch {
	case c.IsGenerated && !l.offersField(c.Name):
		// For example, a set has only members, so there is nothing to read for updated_at.
		return NoField
	case c.Field != "":
		return c.Field
	case l.Source == String:
		return "value"
	default:
		return c.Name
	}
}

// resolveAnywhere sets the origin of a column that may read any piece of the item, by the rules at the top of this file.
func (l *Layout) resolveAnywhere(c *resolvedColumn) error {
	setsField := c.Field != ""
	if c.isGuessed {
		// Rule 4 was decided in advance, and applies only to a column that rules 1 to 3 don't cover.
		c.Field = "value"
	} else if !setsField {
		c.Field = c.Name
	}

	if from, index, ok := l.findOrigin(c.Field); ok {
		c.origin = from
		c.index = index
		return nil
	}

	// The column names neither a pattern part nor a built-in field.
	if !setsField && !c.IsGenerated {
		// This only enables a warning that the column may have been meant for an unused part.
		c.isGuessed = true
	}
	if l.hasFields() {
		c.origin = fromField
		return nil
	}
	if !setsField && c.Default != nil {
		c.origin = fromDefault
		return nil
	}
	return l.refuseUnknownField(c)
}

// findOrigin looks for a name among the pattern parts first, and then among the built-in fields. For a part, index is
// its position in its pattern.
func (l *Layout) findOrigin(field string) (from origin, index int, isKnown bool) {
	for _, pattern := range []origin{fromKeyPart, fromNamePart, fromValuePart} {
		if i := slices.Index(l.partNames(pattern), field); i >= 0 {
			return pattern, i, true
		}
	}
	from, isKnown = l.findBuiltinField(field)
	return from, 0, isKnown
}

// findBuiltinField resolves a built-in field name, such as "score" or "value". It returns false for any other name.
func (l *Layout) findBuiltinField(field string) (origin, bool) {
	switch {
	case field == NoField && !l.treatsDefaultAsMissingField():
		return fromDefault, true
	case l.meansScore(field):
		return fromScore, true
	case l.meansItemName(field):
		return fromName, true
	case field == "value" && !l.hasFields():
		return fromPayload, true
	}
	return 0, false
}

// treatsDefaultAsMissingField reports whether NoField is looked up like an ordinary field, so that the column gets its
// default because the field is missing. Such a mapping's stored digests (the hashes with which scans detect changes)
// include that missing field, and would otherwise not match.
func (l *Layout) treatsDefaultAsMissingField() bool { return l.ExactKey && l.hasFields() }

// meansScore reports whether field refers to a sorted set's score. "value" does too, unless the member is parsed as
// JSON or with a value pattern.
func (l *Layout) meansScore(field string) bool {
	if l.Kind() != SortedSet {
		return false
	}
	parsesMember := l.IsJSON || l.Value != nil
	return field == "score" || (field == "value" && !parsesMember)
}

// meansItemName reports whether field refers to Item.Name.
func (l *Layout) meansItemName(field string) bool {
	kind := l.Kind()
	switch field {
	case l.ElementField:
		// The elements that are consumed from a list have no position.
		return kind != List || !l.IsTaken
	case "name":
		// If the items have fields, "name" is one of those.
		return !l.hasFields() && kind != List && kind != String
	}
	return false
}

// refuseUnknownField returns the error for a column that has nothing to read.
func (l *Layout) refuseUnknownField(c *resolvedColumn) error {
	// The part may be missing because the user wrote "user:*" instead of "user:{id}".
	if hint := l.Keys.WildcardHint(); hint != "" {
		return setting.Named("keys").Errorf("%s", hint)
	}

	choices := strings.Join(l.suggestedFields(), " or ")
	return setting.OfColumn(c.Name, "field").Errorf("there is no part or field %q: set field to %s", c.Field, choices)
}

// suggestedFields returns the pattern parts and built-in fields that an error message can suggest for a column.
func (l *Layout) suggestedFields() []string {
	var fields []string
	for _, p := range l.patterns() {
		fields = append(fields, p.Parts...)
	}

	nameField := cmp.Or(l.ElementField, "name")
	for _, field := range []string{nameField, "score", "value"} {
		if _, _, isKnown := l.findOrigin(field); isKnown {
			fields = append(fields, field)
		}
	}
	return fields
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
