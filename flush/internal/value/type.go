package value

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// A Kind is the type of a value, without its size.
type Kind int

// The kinds. The zero Kind is none of them.
const (
	Text      Kind = iota + 1 // UTF-8 without NUL
	Bytes                     // anything
	Int64                     // a whole number
	Uint64                    // a whole number that is not negative
	Decimal                   // an exact number with a fixed number of digits after the point
	Float64                   // a finite number
	Bool                      // 1 0 true false t f yes no y n on off, in any case of letters
	Timestamp                 // a moment, to the microsecond
	Date                      // a day of the calendar, such as 2006-01-02
	UUID                      // 32 hexadecimal digits, with or without the dashes
	JSON                      // kept unchanged, after a check
)

// A Unit says how a Timestamp is written in Redis.
type Unit int

// The units. All but the first count from 1970-01-01T00:00:00Z and can be negative.
const (
	RFC3339 Unit = iota
	Seconds
	Millis
	Micros
	Nanos
)

// A Type is the type of a column's values. Types can be compared. The zero Type is invalid:
// its methods return errors.
type Type struct {
	Kind      Kind
	Precision int  // for a Decimal, the total number of digits
	Scale     int  // for a Decimal, the number of digits after the point
	Unit      Unit // for a Timestamp, its format in Redis
	IsCompact bool // for a Date, whether Redis stores it without dashes, as 20060102
}

const compactDate = "date(yyyymmdd)"

// Limits of all the databases. MySQL stores at most 30 digits after the point, and MariaDB
// 38. Both could store more than 38 digits in all, but few other programs read them.
const (
	MaxPrecision = 38
	MaxScale     = 30
)

// Parse reads the name of a type:
//
//	text bytes int64 uint64 float64 bool date uuid json
//	decimal(p,s)           p digits in all, s of them after the point
//	timestamp              RFC 3339
//	timestamp(s|ms|us|ns)  since 1970
//	date(yyyymmdd)         without dashes
//
// Names are in lower case. Spaces may be only inside the parentheses.
func Parse(text string) (Type, error) {
	name, rest, hasOpening := strings.Cut(text, "(")
	params, hasClosing := strings.CutSuffix(rest, ")")
	kind := Kind(slices.Index(kindNames, name))
	if !kind.isValid() || hasOpening != hasClosing {
		return Type{}, fmt.Errorf("unknown type %s: one of %s", quote(text), typeNames)
	}

	switch {
	case kind == Decimal:
		return parseDecimalType(text, params)
	case !hasOpening:
		return Type{Kind: kind}, nil
	case kind == Timestamp:
		return parseUnixTimeType(text, params)
	case text == compactDate:
		return Type{Kind: Date, IsCompact: true}, nil
	case kind == Date:
		return Type{}, fmt.Errorf("type %s: unsupported date format; use date for 2026-12-31 or 2026-12, and %s for 20261231; "+
			"read any other format as text, and convert it in sql if the column is a date", quote(text), compactDate)
	}
	return Type{}, fmt.Errorf("type %s: %s takes nothing in parentheses", quote(text), name)
}

// parseDecimalType parses the params "12,2" of the text "decimal(12,2)".
func parseDecimalType(text, params string) (Type, error) {
	precisionText, scaleText, _ := strings.Cut(params, ",")
	precision, err := strconv.ParseUint(strings.Trim(precisionText, " "), 10, 8)
	if err != nil {
		return Type{}, errDecimalType(text)
	}
	scale, err := strconv.ParseUint(strings.Trim(scaleText, " "), 10, 8)
	if err != nil {
		return Type{}, errDecimalType(text)
	}

	t := Type{Kind: Decimal, Precision: int(precision), Scale: int(scale)}
	if !t.hasValidPrecision() {
		return Type{}, errDecimalType(text)
	}
	return t, nil
}

func errDecimalType(text string) error {
	return fmt.Errorf(
		"type %s: decimal(p,s) with 1 to %d digits in all (p), and 0 to %d of them after the point (s)",
		quote(text), MaxPrecision, MaxScale)
}

// parseUnixTimeType parses the params "ms" of the text "timestamp(ms)".
func parseUnixTimeType(text, params string) (Type, error) {
	if unit := Unit(slices.Index(unitNames, strings.Trim(params, " "))); unit >= Seconds {
		return Type{Kind: Timestamp, Unit: unit}, nil
	}
	return Type{}, fmt.Errorf("type %s: timestamp(s), timestamp(ms), timestamp(us) or timestamp(ns), "+
		"or timestamp alone for RFC 3339", quote(text))
}

// hasValidPrecision reports whether all databases can store numbers of this precision and scale.
func (t Type) hasValidPrecision() bool {
	return t.Precision >= 1 && t.Precision <= MaxPrecision &&
		t.Scale >= 0 && t.Scale <= min(t.Precision, MaxScale)
}

// Check returns an error unless t is a type that Parse can return.
func (t Type) Check() error {
	if !t.isValid() {
		return errInvalid(t)
	}
	return nil
}

// isValid reports whether the kind exists, its parameters are within range, and no other parameter is set.
func (t Type) isValid() bool {
	hasPrecision := t.Precision != 0 || t.Scale != 0
	hasUnit := t.Unit != RFC3339

	switch t.Kind {
	case Decimal:
		return t.hasValidPrecision() && !hasUnit && !t.IsCompact
	case Timestamp:
		return t.Unit.isValid() && !hasPrecision && !t.IsCompact
	case Date:
		return !hasPrecision && !hasUnit
	}
	return t.Kind.isValid() && !hasPrecision && !hasUnit && !t.IsCompact
}

func (k Kind) isValid() bool { return Text <= k && k <= JSON }

func (u Unit) isValid() bool { return RFC3339 <= u && u <= Nanos }

// typeNames lists the types, for messages.
const typeNames = "text, bytes, int64, uint64, decimal(p,s), float64, bool, timestamp, timestamp(s|ms|us|ns), date, uuid, json"

// String returns the name that Parse reads. For an invalid type, it returns a text that Parse
// rejects.
func (t Type) String() string {
	switch {
	case t.IsCompact:
		return compactDate
	case !t.isValid():
		return fmt.Sprintf("invalid type {%d %d %d %d}", t.Kind, t.Precision, t.Scale, t.Unit)
	case t.Kind == Decimal:
		return fmt.Sprintf("decimal(%d,%d)", t.Precision, t.Scale)
	case t.Kind == Timestamp && t.Unit != RFC3339:
		return "timestamp(" + t.Unit.String() + ")"
	}
	return t.Kind.String()
}

var kindNames = []string{
	Text:      "text",
	Bytes:     "bytes",
	Int64:     "int64",
	Uint64:    "uint64",
	Decimal:   "decimal",
	Float64:   "float64",
	Bool:      "bool",
	Timestamp: "timestamp",
	Date:      "date",
	UUID:      "uuid",
	JSON:      "json",
}

// String returns the kind's name, such as "decimal".
func (k Kind) String() string {
	if !k.isValid() {
		return fmt.Sprintf("invalid kind %d", int(k))
	}
	return kindNames[k]
}

var unitNames = []string{RFC3339: "RFC 3339", Seconds: "s", Millis: "ms", Micros: "us", Nanos: "ns"}

// String returns the unit as it is written in a type's name, such as "ms".
func (u Unit) String() string {
	if !u.isValid() {
		return fmt.Sprintf("invalid unit %d", int(u))
	}
	return unitNames[u]
}

func errInvalid(t Type) error {
	return fmt.Errorf("not a valid type: {%d %d %d %d}", t.Kind, t.Precision, t.Scale, t.Unit)
}

// IsNumber reports whether values of this kind can be added.
func (k Kind) IsNumber() bool { return k == Int64 || k == Uint64 || k == Float64 || k == Decimal }

// IsTime reports whether the kind is Timestamp or Date.
func (k Kind) IsTime() bool { return k == Timestamp || k == Date }
