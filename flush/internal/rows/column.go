package rows

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// A Column is a flush.Column with its type parsed.
type Column struct {
	Name    string
	Field   string // the field of the value, or the part of the key, that the column takes
	Type    value.Type
	Rules   value.Rules
	Quoting Quoting // how a serializer has wrapped the values; the same for all columns of a mapping

	IsParent   bool // it is one of flush.Mapping.Key
	Required   bool
	Default    *string
	Nulls      []string // texts that mean NULL
	ParksEmpty bool     // an empty text is an error, so its key is parked: set aside and reported
	Overwrites bool     // the user means to replace a number that looks like a total

	KeepsSerialized bool           // a text takes the values of PHP and Ruby
	StoredIn        *time.Location // the zone of the times in the table, or nil

	KeepsAbsent bool // a missing field gives value.Absent, which leaves the stored value alone
	IsMerged    bool // a missing field and NULL give value.Absent

	Now         func() time.Time // takes the place of Default, unless it is nil; such a column is never compared
	IsGenerated bool             // the worker fills the column, so a load does not write it into Redis

	omitsClock bool // it gets value.Absent in the place of Now

	// A mapping that makes a row of each element of a JSON array has two mappers, each with a copy of the column: the outer
	// one reads the whole value, and the inner one an element. isFilledByOther marks the copy that is not used.
	isFilledByOther bool
	isExplicit      bool // Field is written as a path into the value, so it can't mean a part of the key
}

// NoField is the Field of a column that always gets its default.
const NoField = "lockkeeper:none"

// A BadValue says why a value can't become a row.
type BadValue struct {
	Column string // "" if no single column is the cause
	Reason string

	// IsWarning says that the row was made all the same, because the value only looks wrong.
	IsWarning bool

	column *Column // the column that has refused an entry's name or a part of a key; otherwise nil
	text   string  // what it has refused
}

// IsRejected reports whether no row was made of the value. b may be nil.
func (b *BadValue) IsRejected() bool { return b != nil && !b.IsWarning }

// Refuse returns a BadValue for the column's field.
func (c *Column) Refuse(cause error) *BadValue {
	return &BadValue{Column: c.Name, Reason: fmt.Sprintf("field %q: %s", c.Field, cause)}
}

// unwrap returns a whole name or value without what a serializer has put around it.
func (c *Column) unwrap(text string) string {
	switch kind := c.Type.Kind; {
	case c.Quoting == Verbatim, kind == value.Bytes, kind == value.Text && c.Quoting != Quoted, slices.Contains(c.Nulls, text):
		return text
	case kind != value.JSON:
		return c.Quoting.unwrap(text)
	}
	standard, err := c.Quoting.readJSON(text)
	if err == nil && c.Quoting == Quoted {
		return storableForm(standard, c.Quoting.openString(standard))
	}
	return standard
}

// suggestQuoted adds the setting to the error for a text that the column would take with it.
func (c *Column) suggestQuoted(text string, err error) error {
	if err == nil || c.Quoting == Quoted {
		return err
	}
	quoted := *c
	quoted.Quoting = Quoted
	plain := quoted.unwrap(text)
	if _, still := quoted.convertText(plain, true); plain == c.unwrap(text) || still != nil {
		return err
	}
	return fmt.Errorf("%w%s", err, mendQuoted)
}

// checkSerialized keeps the bytes of a serializer out of a text. It is for a whole name or value.
func (c *Column) checkSerialized(text string) error {
	if c.Type.Kind != value.Text || c.KeepsSerialized || slices.Contains(c.Nulls, text) {
		return nil
	}
	return value.RefuseAsText(text)
}

// convertField returns the column's value for a field as Redis has it, or why the field is not valid.
func (c *Column) convertField(text string, exists bool) (any, error) {
	if c.Quoting == Quoted && text == "null" && c.Type.Kind != value.Bytes {
		return c.convertNull("it is null")
	}
	if err := c.checkSerialized(text); err != nil {
		return nil, err
	}
	v, err := c.convertText(c.unwrap(text), exists)
	return v, c.suggestQuoted(text, err)
}

// convertText is convertField for a text that no serializer has wrapped.
func (c *Column) convertText(text string, exists bool) (any, error) {
	switch {
	case !exists && c.omitsClock:
		return value.Absent{}, nil
	case !exists && c.Now != nil:
		return c.Type.FromClock(c.Now(), c.Rules.Calendar), nil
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

// convertJSON is convertField for a value in a valid JSON text. "" means that the value is missing.
func (c *Column) convertJSON(raw string, q Quoting) (any, error) {
	text, kind := strings.TrimSpace(raw), c.Type.Kind
	if q != Verbatim && kind != value.JSON {
		text = removeClass(text)
	}
	switch {
	case text == "null":
		return c.convertNull("it is null")
	case raw == "", kind == value.JSON: // the text is converted as it is
	case text[0] == '"':
		text = value.UnquoteJSON(text)
	case text[0] == '[' && c.Rules.Calendar != nil && (kind == value.Timestamp || kind == value.Date): // a time may be written as an array
	case isContainer(text):
		return nil, errors.New("it is an object or array: only a json column takes these; for an array column of PostgreSQL, use sql with a json value, as in ARRAY(SELECT json_array_elements_text(:tags::json))")
	}
	return c.convertText(text, raw != "")
}

func (c *Column) convertNull(why string) (any, error) {
	switch {
	case c.Rules.IsKey:
		return nil, errors.New(why + ", and the row's key needs it: write a value, or correct the field in the mapping")
	case c.Required && c.Default != nil:
		return c.convertText("", false)
	case c.Required:
		return nil, errors.New(why + ", and required: write a value, or remove required")
	case c.IsMerged:
		return value.Absent{}, nil
	}
	return nil, nil
}
