package rows

import (
	"fmt"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// WholeField is the field of a column that reads a whole JSON text, hash or entry of a stream.
const WholeField = "."

// isAllFieldsColumn reports whether a column gets all fields of a hash or of a stream entry as a JSON object.
func (m *Mapper) isAllFieldsColumn(c *resolvedColumn) bool {
	return c.origin == fromField && !m.IsJSON && c.Field == WholeField && (c.Type.Kind == value.JSON || c.Type.Kind == value.Text)
}

// sortFields sorts alternating names and values by name, so that the result doesn't depend on the order in which Redis
// returned them.
func sortFields(fields []string) []string {
	pairs := slices.SortedStableFunc(slices.Chunk(fields, 2), func(a, b []string) int { return strings.Compare(a[0], b[0]) })
	return slices.Concat(pairs...)
}

// encodeFields returns alternating names and values as a JSON object. Each value becomes a JSON string, except that
// with Quoted, a value that is already JSON is embedded without its Java types.
func (c *Column) encodeFields(fields []string) (string, error) {
	var members []string
	for pair := range slices.Chunk(sortFields(fields), 2) {
		name := pair[0]
		text := pair[1]
		for _, s := range pair {
			if err := c.checkMember(s); err != nil {
				return "", fmt.Errorf("in the field %s, %w", value.Show(name), err)
			}
		}
		encoded := quoteJSON(text)
		if q := c.Quoting; q == Quoted {
			name = q.unwrap(name)
			if standard := removeJavaTypes(text); isStorableJSON(standard) {
				encoded = standard
			}
		}
		members = append(members, quoteJSON(name)+":"+encoded)
	}
	return "{" + strings.Join(members, ",") + "}", nil
}

// checkMember returns an error if text can't be stored in a JSON string, or if it is a serialized PHP or Ruby value
// that the column doesn't accept.
func (c *Column) checkMember(text string) error {
	if !c.KeepsSerialized {
		if err := value.RefuseAsText(text); err != nil {
			return err
		}
	}
	if _, err := (value.Type{Kind: value.Text}).Convert(text, value.Rules{}); err != nil {
		if err := value.RefuseSerialized(text); err != nil { // prefer the error that names the serializer
			return err
		}
		return fmt.Errorf("%s is not valid text: store UTF-8 without NUL bytes, or map individual fields with the type bytes", value.Show(text))
	}
	return nil
}

// decodeFields converts a stored JSON object back to alternating names and values. It returns nil unless stored is an
// object whose values are all strings.
func decodeFields(stored any) (fields []string) {
	text, _ := stored.(string)
	if !isStorableJSON(text) {
		return nil
	}
	for r := readMembers(text); r.isObject && r.next(); {
		if r.value[0] != '"' {
			return nil
		}
		fields = append(fields, r.name, value.UnquoteJSON(r.value))
	}
	return fields
}

// NormalizeWholeHash re-encodes a stored whole-hash column as a flush would write it, because the database may reformat JSON.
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
