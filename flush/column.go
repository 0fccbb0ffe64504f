package flush

import (
	"cmp"
	"fmt"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// A Type is the data type of a column. The engine validates and converts values before it sends them, so the same
// rules apply to every database. Only Float64 values are converted through floating point.
type Type string

// Column types. For exact decimal numbers, see [Decimal].
//
// For Unix time, use "timestamp(s)", "timestamp(ms)", "timestamp(us)" or "timestamp(ns)". For dates that have no
// dashes in Redis, use "date(yyyymmdd)".
const (
	Text      Type = "text"      // UTF-8 without NUL
	Bytes     Type = "bytes"     // arbitrary bytes
	Int64     Type = "int64"     // an integer; 1.0 and 1e3 are also accepted
	Uint64    Type = "uint64"    // an unsigned integer, up to 2^64-1
	Float64   Type = "float64"   // a finite decimal number
	Bool      Type = "bool"      // 1/0, true/false, t/f, yes/no, y/n or on/off, case-insensitive
	Timestamp Type = "timestamp" // RFC 3339, UTC by default; stored in UTC with microsecond precision
	Date      Type = "date"      // a date in the format 2006-01-02
	UUID      Type = "uuid"      // stored in lowercase, with dashes
	JSON      Type = "json"      // validated, and stored unchanged
)

// Decimal returns an exact numeric type, like SQL's DECIMAL. The precision is the total number of digits, at most
// 38, and the scale is the number of decimal places.
func Decimal(precision, scale int) Type {
	return Type(fmt.Sprintf("decimal(%d,%d)", precision, scale))
}

// Check returns an error if s is not a valid value of type t.
func (t Type) Check(s string) error {
	parsed, err := value.Parse(string(t))
	if err != nil {
		return err
	}
	_, err = parsed.Convert(s, value.Rules{})
	return err
}

// A Column describes a table column and the source of its value.
type Column struct {
	Name string

	// Field selects the value to read. It defaults to Name, or to "value" for Strings. It can be:
	//
	//   - a field of a hash or stream entry
	//   - a placeholder in the key pattern
	//   - a JSON path such as "address.city" or "tags.0", or "." for the whole document
	//   - one of the fields listed with the Source constants
	//
	// In a hash or stream entry, "data.sku" reads sku from the JSON in the field data, unless a field is literally
	// named "data.sku". For a JSON or Text column, "." reads all fields as one JSON object.
	Field string

	Type Type

	// Required parks the row if the value is missing or NULL. If Default is set, NULL is replaced by the default
	// instead.
	Required bool

	// Default is the value to use when the field is missing. Nil means NULL. See also Now.
	Default *string

	// Nulls lists strings to treat as NULL, such as "null" or "\\N".
	Nulls []string

	// Empty is the policy for empty strings. By default, an empty string is an ordinary value, which only Text and
	// Bytes accept.
	Empty Empty

	// Round rounds a decimal with too many decimal places half away from zero, instead of parking the row.
	Round bool

	// Replace substitutes U+FFFD for NUL and invalid UTF-8 in a Text column, instead of parking the row. To store
	// arbitrary data, use Bytes.
	Replace bool

	// Merge combines the new value with the stored one. By default, the stored value is overwritten.
	//
	// With Mapping.Take, a column that reads a number into a keyed row needs either Merge or Overwrite, unless it is
	// named like a foreign key, such as user_id or userId.
	Merge Merge `json:",omitempty"`

	// Absent is the policy for a missing field. It defaults to Mapping.Absent.
	Absent Absent `json:",omitempty"`

	// Zone is the time zone, such as "Asia/Shanghai", of Timestamp values in Redis that don't specify one. It
	// defaults to StoredIn. Values are converted to UTC, or to StoredIn, for writing. If neither is set and the
	// database isn't in UTC, a value without an offset is parked instead of being written to a zone-aware column.
	//
	// A time that is skipped or repeated at a daylight saving transition uses the offset from before the
	// transition. Import time/tzdata if your hosts have no time zone database.
	Zone string `json:",omitempty"`

	// StoredIn is the time zone of the local times in a Timestamp column, including those written by Now. It
	// defaults to UTC. A zone-aware column, such as timestamptz, gets the correct instant regardless. A WriteFunc
	// receives times in this zone.
	//
	// It is required if the column's SQL type has no time zone and the database isn't in UTC.
	StoredIn string `json:",omitempty"`

	// KeepSerialized lets a Text column store PHP serialized scalars and Ruby Marshal data unchanged. By default,
	// such values are parked.
	KeepSerialized bool `json:",omitempty"`

	// Constant is a fixed value for every row. For example, "1" with the merge rule Add counts entries.
	Constant *string `json:",omitempty"`

	// Overwrite confirms that a number in Redis is not a delta, so Merge is deliberately unset.
	// The config file equivalent is "merge: replace".
	Overwrite bool `json:"-"`
}

// Now is a special Column.Default or Column.Constant that fills a Timestamp or Date from the worker's clock at the
// time it builds the row. Dates use the column's Zone or StoredIn.
//
// [Engine.Verify] ignores the column, and [Engine.Load] copies it to Redis only if it has a Field.
const Now = "now"

// usesClock reports whether the column can get the value Now.
func (c *Column) usesClock() bool {
	text := cmp.Or(c.Constant, c.Default)
	if text == nil || *text != Now {
		return false
	}
	kind := c.tableType().Kind
	return kind == value.Timestamp || kind == value.Date
}

// isGenerated reports whether the worker, and not the application, is meant to fill the column:
//
//	Constant: "1" or Now           yes
//	Default: Now                   yes
//	Default: Now, Field: "seen"    no: the application writes the field, and Now is only a fallback
func (c *Column) isGenerated() bool { return c.Constant != nil || (c.Field == "" && c.usesClock()) }

// isGeneratedTime reports whether the worker is meant to fill the column with the current time.
func (c *Column) isGeneratedTime() bool { return c.isGenerated() && c.usesClock() }

// field returns Field, or the column's name if Field is empty.
func (c *Column) field() string { return cmp.Or(c.Field, c.Name) }

// Empty is a column's policy for empty strings.
type Empty string

// Policies for empty strings.
const (
	EmptyValue Empty = "value" // keep the empty string (the default)
	EmptyNull  Empty = "null"  // treat it as NULL
	EmptyPark  Empty = "park"  // park the row
)

// storedZone returns the zone of a validated column, or nil for UTC.
func (c *Column) storedZone() *time.Location {
	zone, _ := value.LoadZone(c.StoredIn)
	if zone == time.UTC || c.tableType().Kind != value.Timestamp {
		return nil
	}
	return zone
}

// tableColumn returns a validated column, as the database sees it.
func (c *Column) tableColumn() dialect.Column {
	t := c.tableType()

	// A time that the application writes as text may omit its zone. A Unix time needs none.
	mayLackZone := t == value.Type{Kind: value.Timestamp}
	return dialect.Column{
		Name:            c.Name,
		Type:            t,
		NotNull:         c.Required,
		Merge:           value.Merge(c.Merge),
		HasDefault:      c.Default != nil,
		StoredIn:        c.storedZone(),
		NamesStoredZone: c.StoredIn != "",
		AssumesUTC:      c.Zone == "" && c.StoredIn == "" && mayLackZone,
	}
}

// tableType returns the type of a validated column, as the database sees it.
func (c *Column) tableType() value.Type {
	t, _ := value.Parse(string(c.Type))
	t.IsCompact = false // date(yyyymmdd) describes the format in Redis; the database stores an ordinary date
	return t
}
