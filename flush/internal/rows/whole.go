package rows

import (
	"fmt"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// A column can store all fields of a hash or stream entry as one JSON object, such as {"name":"Ann","score":"12"}.
// This file encodes and decodes that object.

// WholeField is the field of a column that reads a whole JSON text, hash or entry of a stream.
const WholeField = "."

// isAllFieldsColumn reports whether a column gets all fields of a hash or of a stream entry as a JSON object.
func (m *Mapper) isAllFieldsColumn(c *resolvedColumn) bool {
	if c.origin != fromField || m.IsJSON || c.Field != WholeField {
		return false
	}
	return c.Type.Kind == value.JSON || c.Type.Kind == value.Text
}

// encodeFields returns alternating names and values as a JSON object, sorted by name.
func (c *Column) encodeFields(fields []string) (string, error) {
	var members []string
	for pair := range slices.Chunk(sortFields(fields), 2) {
		name, text := pair[0], pair[1]
		member, err := c.encodeJSONMember(name, text)
		if err != nil {
			return "", fmt.Errorf("in the field %s, %w", value.Show(name), err)
		}
		members = append(members, member)
	}
	return "{" + strings.Join(members, ",") + "}", nil
}

// sortFields sorts alternating names and values by name, so that the result doesn't depend on the order in which Redis
// returned them.
func sortFields(fields []string) []string {
	byName := func(a, b []string) int { return strings.Compare(a[0], b[0]) }
	pairs := slices.SortedStableFunc(slices.Chunk(fields, 2), byName)
	return slices.Concat(pairs...)
}

// encodeJSONMember returns one field as `"name":"text"`. If the application writes its fields with a JSON serializer
// (Quoted), a text that is already JSON is embedded without its Java class names, instead of becoming a JSON string.
func (c *Column) encodeJSONMember(name, text string) (string, error) {
	if err := c.checkStorableText(name); err != nil {
		return "", err
	}
	if err := c.checkStorableText(text); err != nil {
		return "", err
	}

	if c.Quoting == Quoted {
		name = c.Quoting.unwrap(name)
		if standard := removeJavaTypes(text); isStorableJSON(standard) {
			return quoteJSON(name) + ":" + standard, nil
		}
	}
	return quoteJSON(name) + ":" + quoteJSON(text), nil
}

// checkStorableText returns an error if text can't be stored in a JSON string, or if it is a serialized PHP or Ruby value
// that the column doesn't accept.
func (c *Column) checkStorableText(text string) error {
	if !c.KeepsSerialized {
		if err := value.RefuseAsText(text); err != nil {
			return err
		}
	}

	textType := value.Type{Kind: value.Text}
	if _, err := textType.Convert(text, value.Rules{}); err != nil {
		return refuseBinaryText(text)
	}
	return nil
}

// refuseBinaryText returns the error for data that isn't valid text. It names the serializer if it recognizes one.
func refuseBinaryText(text string) error {
	if err := value.RefuseSerialized(text); err != nil {
		return err
	}
	return fmt.Errorf("%s is not valid text: "+
		"store UTF-8 without NUL bytes, or map individual fields with the type bytes", value.Show(text))
}

// decodeFields converts a stored JSON object back to alternating names and values. It returns nil unless stored is an
// object whose values are all strings.
func decodeFields(stored any) (fields []string) {
	text, _ := stored.(string)
	if !isStorableJSON(text) {
		return nil
	}
	iter := readMembers(text)
	if !iter.isObject {
		return nil
	}

	for iter.next() {
		if isString := iter.value[0] == '"'; !isString {
			return nil
		}
		fields = append(fields, iter.name, value.UnquoteJSON(iter.value))
	}
	return fields
}

// NormalizeWholeHash re-encodes a stored whole-hash column as a flush would write it. The database may reformat JSON,
// which would make equal hashes look different.
func (m *Mapper) NormalizeWholeHash(stored []any) {
	for i := range stored {
		if !m.isAllFieldsColumn(&m.columns[i]) {
			continue
		}
		fields := decodeFields(stored[i])
		if fields == nil {
			continue
		}
		if text, err := m.columns[i].encodeFields(fields); err == nil {
			stored[i] = text
		}
	}
}
