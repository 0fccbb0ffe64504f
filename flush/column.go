package flush

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
	"github.com/lockkeeper/lockkeeper/internal/setting"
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
	//
	// In a hash or an entry of a stream, "data.sku" is a path into the JSON of the field data, unless a field has that
	// very name. A single point gives a JSON or Text column all fields as an object.
	Field string

	Type Type

	// Required parks a row that has no value for the column, or NULL. With a Default, NULL becomes that instead.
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

	// Zone is the zone of a Timestamp that has none, such as "Asia/Shanghai". The zero value is StoredIn. A time that the
	// clocks skip or repeat is read with the offset from before their change. The column gets the moment in UTC,
	// or in StoredIn.
	// A program for machines without a database of zones imports time/tzdata.
	Zone string `json:",omitempty"`

	// StoredIn is the zone whose local times a Timestamp column holds, also for Now. The zero value is UTC. A column whose
	// type has moments, such as timestamptz, gets the right moment in any case. A WriteFunc gets the time in this zone.
	StoredIn string `json:",omitempty"`

	// KeepSerialized lets a Text take the values of PHP's serialize and Ruby's Marshal as they are. Otherwise they are parked.
	KeepSerialized bool `json:",omitempty"`

	// Constant is the value in each row, whatever Redis has. With Add, "1" counts the entries.
	Constant *string `json:",omitempty"`

	// Overwrite says that a taken number is no increment, and so has no Merge on purpose. It only ends the warning
	// of Describe. A file writes it as merge: replace.
	Overwrite bool `json:"-"`
}

// Now is a Default or Constant for a Timestamp or Date: the worker's clock when it makes the row. A Date is the
// day in the column's Zone or StoredIn. Engine.Verify does not compare such a column, and Engine.Load writes it into Redis only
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

// at returns the place of one of the column's settings.
func (c *Column) at(names ...string) setting.Place { return setting.OfColumn(c.Name, names...) }

// check returns the errors of the column that do not depend on other columns.
func (c *Column) check() []error {
	ofName := dialect.CheckName("column", c.Name)
	t, err := value.Parse(string(c.Type))
	if err != nil {
		return []error{ofName, c.at("type").Errorf("%w", err)}
	}
	isKnownEmpty := slices.Contains([]Empty{"", EmptyValue, EmptyNull, EmptyPark}, c.Empty)
	errs := []error{
		ofName,
		c.at("scale").RefuseIf(c.Round && t.Kind != value.Decimal, "only a decimal can be rounded"),
		c.at("invalid").RefuseIf(c.Replace && t.Kind != value.Text, "only in a text can bytes be replaced"),
		c.at("empty").RefuseIf(!isKnownEmpty, "unknown policy %q for empty texts: value, null or park", c.Empty),
		c.checkMerge(t),
		c.checkZone(c.Zone, t == value.Type{Kind: value.Timestamp}, "zone", "timezone"),
		c.checkZone(c.StoredIn, t.Kind == value.Timestamp, "stored_in"),
		c.at("serialized").RefuseIf(c.KeepSerialized && t.Kind != value.Text && t.Kind != value.JSON, "serialized has an effect only on a text, or on a whole hash"),
		checkChoice(c.at("absent"), "absent", c.Absent, AbsentNull, AbsentKeep),
	}
	if c.Constant != nil {
		return append(errs, c.checkFixedText(t, "constant", c.Constant),
			c.at("constant").RefuseIf(c.Field != "" || c.Default != nil, "constant takes the place of field and default: remove them"))
	}
	return append(errs, c.checkFixedText(t, "default", c.Default))
}

// checkFixedText checks the constant or the default, which may be nil.
func (c *Column) checkFixedText(t value.Type, name string, text *string) error {
	if text == nil || c.usesClock() {
		return nil
	}
	_, err := t.Convert(*text, value.Rules{Round: c.Round, Replace: c.Replace})
	return c.at(name).RefuseIf(err != nil, "%s %w", name, err)
}

// mergedTypes says in words what each merge accepts that does not accept all types.
var mergedTypes = map[Merge]string{Add: "a number", Max: "a number, a timestamp or a date"}

func (c *Column) checkMerge(t value.Type) error {
	return cmp.Or(
		checkChoice(c.at("merge"), "merge", c.Merge, Add, Max, First),
		c.at("merge").RefuseIf(!value.Merge(c.Merge).Accepts(t.Kind), "merge: %s needs %s, not a %s", c.Merge, mergedTypes[c.Merge], c.Type))
}

// checkZone checks a setting that names a zone. Whatever the type, it has an effect on a day from the clock.
func (c *Column) checkZone(zone string, suitsType bool, names ...string) error {
	at := c.at(names...)
	if zone != "" && !suitsType && (c.tableType().Kind != value.Date || !c.usesClock()) {
		return at.Errorf("%s has no effect on the type %s: remove it, or use the type timestamp", names[0], c.Type)
	}
	_, err := value.LoadZone(zone)
	return at.RefuseIf(err != nil, "%w", err)
}

// storedZone returns the zone of a column that has passed its check, or nil for UTC.
func (c *Column) storedZone() *time.Location {
	zone, _ := value.LoadZone(c.StoredIn)
	if zone == time.UTC || c.tableType().Kind != value.Timestamp {
		return nil
	}
	return zone
}

// tableColumn returns a column that has passed its check, as the database sees it.
func (c *Column) tableColumn() dialect.Column {
	t := c.tableType()
	column := dialect.Column{
		Name: c.Name, Type: t, NotNull: c.Required, Merge: value.Merge(c.Merge), HasDefault: c.Default != nil,
		StoredIn: c.storedZone(), NamesStoredZone: c.StoredIn != "", AssumesUTC: c.Zone == "" && t.Unit == value.RFC3339 && !c.isGenerated(),
	}
	if c.isGenerated() && c.usesClock() && c.Zone != "UTC" {
		column.IdleZone = c.Zone
	}
	return column
}

// checkChoice refuses a setting that is neither empty nor one of its choices.
func checkChoice[T ~string](at setting.Place, name string, chosen T, choices ...T) error {
	known := strings.Join(lists.Map(choices, func(choice T) string { return string(choice) }), " or ")
	return at.RefuseIf(chosen != "" && !slices.Contains(choices, chosen), "%s: %q is unknown: %s", name, chosen, known)
}

// checkAsKey checks a column of an exact key.
func (c *Column) checkAsKey() (errs []error) {
	if t, err := value.Parse(string(c.Type)); err == nil && !t.Kind.InKey() {
		errs = append(errs, c.refuseAsKey("type", string(c.Type)+" can be written in several ways; a key is text, bytes, int64, uint64, date or uuid"))
	}
	if c.Default != nil || c.Constant != nil || c.Nulls != nil || (c.Empty != "" && c.Empty != EmptyValue) || c.Round || c.Replace {
		errs = append(errs, c.refuseAsKey("default", "a key has no default, no nulls, no rounding and no replacing"))
	}
	return errs
}

func (c *Column) refuseAsKey(name, reason string) error {
	return c.at(name).Wrap(fmt.Errorf("key column %q: %s", c.Name, reason))
}

// tableType returns the type of a column that has passed its check, as the database sees it.
func (c *Column) tableType() value.Type {
	t, _ := value.Parse(string(c.Type))
	t.IsCompact = false
	return t
}
