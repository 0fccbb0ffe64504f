package rows

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// A Column is a flush.Column with its type parsed.
type Column struct {
	Name  string
	Field string // the field of the value, or the part of the key, that the column takes
	Type  value.Type
	Rules value.Rules

	Required   bool
	Default    *string
	Nulls      []string // texts that mean NULL
	ParksEmpty bool

	KeepsAbsent bool // a missing field gives value.Absent
	IsMerged    bool // a missing field and NULL give value.Absent
}

// A BadValue says why a value can't become a row.
type BadValue struct {
	Column string // "" if no single column is the cause
	Reason string
}

// Refuse returns a BadValue for the column's field.
func (c *Column) Refuse(cause error) *BadValue {
	return &BadValue{c.Name, fmt.Sprintf("field %q: %s", c.Field, cause)}
}

// convertField returns the column's value for a field, or why the field is not valid.
func (c *Column) convertField(text string, exists bool) (any, error) {
	switch {
	case !exists && c.Default != nil:
		return c.Type.Convert(*c.Default, c.Rules)
	case !exists && c.KeepsAbsent && !c.Required:
		return value.Absent{}, nil
	case !exists:
		return c.convertNull("it is missing")
	case slices.Contains(c.Nulls, text):
		return c.convertNull("it is NULL")
	case text == "" && c.ParksEmpty:
		return nil, errors.New("it is empty: write a value, or remove empty: park")
	}
	return c.Type.Convert(text, c.Rules)
}

// convertJSON is convertField for a value in a valid JSON text. nil means that the value is missing.
func (c *Column) convertJSON(raw json.RawMessage) (any, error) {
	text := strings.TrimSpace(string(raw))
	switch {
	case text == "null":
		return c.convertNull("it is null")
	case raw == nil, c.Type.Kind == value.JSON:
	case text[0] == '"':
		var unquoted string
		if err := json.Unmarshal(raw, &unquoted); err != nil {
			return nil, err
		}
		text = unquoted
	case text[0] == '{', text[0] == '[':
		return nil, errors.New("it is an object or array: only a json column takes these")
	}
	return c.convertField(text, raw != nil)
}

func (c *Column) convertNull(why string) (any, error) {
	switch {
	case c.Required:
		return nil, errors.New(why + ", and required: write a value, or remove required")
	case c.IsMerged:
		return value.Absent{}, nil
	}
	return nil, nil
}
