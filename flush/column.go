package flush

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// A Type is the type of a column's values. Values are checked and converted before
// the database sees them, in the same way for every database. Only a Float64 passes
// through a float.
type Type string

// The types. Decimal returns more.
const (
	Text      Type = "text"      // UTF-8 without NUL
	Bytes     Type = "bytes"     // anything
	Int64     Type = "int64"     // a whole number, also as 1.0 or 1e3
	Uint64    Type = "uint64"    // a whole number up to 2^64-1
	Float64   Type = "float64"   // a finite decimal number
	Bool      Type = "bool"      // 1 0 true false t f yes no y n on off, in any case
	Timestamp Type = "timestamp" // RFC 3339, in UTC if it has no zone; also timestamp(s), (ms), (us), (ns): since 1970, in that unit. Kept in UTC to the microsecond
	Date      Type = "date"      // a day, as 2006-01-02; date(yyyymmdd) has no dashes in Redis
	UUID      Type = "uuid"      // kept in lower case with dashes
	JSON      Type = "json"      // checked, and kept unchanged
)

// Decimal returns the type of exact numbers with precision digits in all, at most 38,
// and scale of them after the point.
func Decimal(precision, scale int) Type {
	return Type(fmt.Sprintf("decimal(%d,%d)", precision, scale))
}

// Check returns why a text is not a value of this type, or nil.
func (t Type) Check(s string) error {
	parsed, err := value.Parse(string(t))
	if err != nil {
		return err
	}
	_, err = parsed.Convert(s, value.Rules{})
	return err
}

// A Column is one column of a table and where its value comes from.
type Column struct {
	Name string

	// Field is the source of the value: a field of the hash or of the stream's entry, a
	// part of the key, the path to a value in a JSON text such as "address.city" or "tags.0" (a
	// single point is the whole text), or, for other sources, one of the fields listed
	// with Source. "" means the column's Name, and for Strings "value".
	Field string

	Type Type

	// Required parks a row that has no value for the column, or NULL.
	Required bool

	// Default is the value for a missing field. nil means NULL. See also Now.
	Default *string

	// Nulls are texts that mean NULL, such as "null" or "\\N".
	Nulls []string

	// Empty says what to do with an empty text. The zero value keeps it as a text of
	// length 0, which only Text and Bytes accept.
	Empty Empty

	// Round rounds a decimal that has more digits after the point than the column,
	// half away from zero. Without Round, the row is parked.
	Round bool

	// Replace puts U+FFFD in place of NUL and of bytes that are not UTF-8, in a Text.
	// Without Replace, the row is parked. Bytes accept anything.
	Replace bool

	// Merge combines a new value with the stored one. With the zero value, the new one replaces it.
	Merge Merge `json:",omitempty"`

	// Absent says what a missing field does to the column. The zero value is Mapping.Absent.
	Absent Absent `json:",omitempty"`

	// Zone is the zone of a Timestamp that has none, such as "Asia/Shanghai". The zero value is UTC. A time that the
	// clocks skip or repeat is read with the offset from before their change. The column gets the moment in UTC.
	// A program for machines without a database of zones imports time/tzdata.
	Zone string `json:",omitempty"`

	// Constant is the value in each row, whatever Redis has. With Add, "1" counts the entries.
	Constant *string `json:",omitempty"`

	// Overwrite says that a taken number is no increment, and so has no Merge on purpose. It only ends the warning
	// of Describe. A file writes it as merge: replace.
	Overwrite bool `json:"-"`
}

// Now is a Default or Constant for a Timestamp or Date: the worker's clock when it makes the row. A Date is the
// day in the column's Zone. Engine.Verify does not compare such a column, and Engine.Load writes it into Redis only
// if it has a Field.
const Now = "now"

// usesClock reports whether the column can get the value Now.
func (c *Column) usesClock() bool {
	text := cmp.Or(c.Constant, c.Default)
	return text != nil && *text == Now && (c.tableType().Kind == value.Timestamp || c.tableType().Kind == value.Date)
}

// isGenerated reports whether the worker, and not the application, is meant to fill the column.
func (c *Column) isGenerated() bool { return c.Constant != nil || (c.Field == "" && c.usesClock()) }

// An Empty says what to do with an empty text.
type Empty string

// The policies for empty texts.
const (
	EmptyValue Empty = "value" // keep it; the zero value does the same
	EmptyNull  Empty = "null"  // it is NULL
	EmptyPark  Empty = "park"  // park the row
)

// check returns the errors of the column that do not depend on other columns.
func (c *Column) check() []error {
	errs := []error{dialect.CheckName("column", c.Name)}
	t, err := value.Parse(string(c.Type))
	if err != nil {
		return append(errs, fmt.Errorf("column %q: %w", c.Name, err))
	}
	rules := value.Rules{Round: c.Round, Replace: c.Replace}
	if c.Round && t.Kind != value.Decimal {
		errs = append(errs, fmt.Errorf("column %q: only a decimal can be rounded", c.Name))
	}
	if c.Replace && t.Kind != value.Text {
		errs = append(errs, fmt.Errorf("column %q: only in a text can bytes be replaced", c.Name))
	}
	switch c.Empty {
	case "", EmptyValue, EmptyNull, EmptyPark:
	default:
		errs = append(errs, fmt.Errorf("column %q: unknown policy %q for empty texts: value, null or park", c.Name, c.Empty))
	}
	errs = append(errs, c.checkMerge(t), c.checkZone(t), checkChoice(fmt.Sprintf("column %q: absent", c.Name), c.Absent, AbsentNull, AbsentKeep))
	if c.Constant != nil {
		if _, err := t.Convert(*c.Constant, rules); err != nil && !c.usesClock() {
			errs = append(errs, fmt.Errorf("column %q: constant %w", c.Name, err))
		}
		return append(errs, refuseIf(c.Field != "" || c.Default != nil, fmt.Sprintf("column %q: constant takes the place of field and default: remove them", c.Name)))
	}
	if c.Default == nil {
		return errs
	}
	if _, err := t.Convert(*c.Default, rules); err != nil && !c.usesClock() {
		errs = append(errs, fmt.Errorf("column %q: default %w", c.Name, err))
	}
	if c.Required {
		errs = append(errs, fmt.Errorf("column %q: a column with a default can't be required", c.Name))
	}
	return errs
}

func (c *Column) checkMerge(t value.Type) error {
	isNumber := t.Kind.IsNumber()
	switch {
	case c.Merge == Add && !isNumber:
		return fmt.Errorf("column %q: merge: add needs a number, not a %s", c.Name, c.Type)
	case c.Merge == Max && !isNumber && t.Kind != value.Timestamp && t.Kind != value.Date:
		return fmt.Errorf("column %q: merge: max needs a number, a timestamp or a date, not a %s", c.Name, c.Type)
	}
	return checkChoice(fmt.Sprintf("column %q: merge", c.Name), c.Merge, Add, Max, First)
}

func (c *Column) checkZone(t value.Type) error {
	if c.Zone != "" && t != (value.Type{Kind: value.Timestamp}) && (t.Kind != value.Date || !c.usesClock()) {
		return fmt.Errorf("column %q: zone has no effect on the type %s: remove it, or use the type timestamp", c.Name, c.Type)
	}
	if _, err := value.LoadZone(c.Zone); err != nil {
		return fmt.Errorf("column %q: %w", c.Name, err)
	}
	return nil
}

// checkChoice refuses a setting that is neither empty nor one of its choices.
func checkChoice[T ~string](setting string, chosen T, choices ...T) error {
	if chosen == "" || slices.Contains(choices, chosen) {
		return nil
	}
	return fmt.Errorf("%s: %q is unknown: %s", setting, chosen, strings.ReplaceAll(strings.Trim(fmt.Sprint(choices), "[]"), " ", " or "))
}

// plainKey reports whether a column has none of the settings that make no sense in a
// key.
func (c *Column) plainKey() bool {
	return c.Default == nil && c.Constant == nil && c.Nulls == nil && (c.Empty == "" || c.Empty == EmptyValue) && !c.Round && !c.Replace
}

// parse returns a column that has passed its check in the form of package rows.
func (c *Column) parse(field string, absent Absent) rows.Column {
	parsed := rows.Column{
		Name: c.Name, Field: field, Rules: value.Rules{Round: c.Round, Replace: c.Replace},
		Required: c.Required, Default: c.Default, Nulls: c.Nulls, ParksEmpty: c.Empty == EmptyPark, Overwrites: c.Overwrite,
		KeepsAbsent: cmp.Or(c.Absent, absent) == AbsentKeep, IsMerged: c.Merge != "",
	}
	parsed.Type, _ = value.Parse(string(c.Type))
	parsed.IsGenerated, parsed.Rules.IsMerged = c.isGenerated(), c.Merge == Add || c.Merge == Max
	if c.Constant != nil {
		parsed.Field, parsed.Default = rows.NoField, c.Constant
	}
	if c.usesClock() {
		parsed.Now = time.Now
	}
	if c.Empty == EmptyNull {
		parsed.Nulls = append(slices.Clip(c.Nulls), "")
	}
	return parsed
}

// parseColumn is Column.parse with the mapping's ways to read values.
func (m *Mapping) parseColumn(c *Column, field string, q rows.Quoting) rows.Column {
	parsed := c.parse(field, m.absent())
	if parsed.Quoting = q; m.Quoted {
		parsed.Quoting = rows.Quoted
	}
	if parsed.Quoting != rows.Verbatim {
		parsed.Rules.Calendar = &value.Calendar{}
		if c.Zone != "" {
			parsed.Rules.Calendar.Zone, _ = value.LoadZone(c.Zone)
		}
	}
	return parsed
}

// tableType returns the type of a column that has passed its check, as the database sees it.
func (c *Column) tableType() value.Type {
	t, _ := value.Parse(string(c.Type))
	t.IsCompact = false
	return t
}
