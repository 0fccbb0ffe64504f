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
	name, inside, open := strings.Cut(text, "(")
	inside, closed := strings.CutSuffix(inside, ")")
	k := Kind(slices.Index(kindNames, name))
	isKnown := k >= Text // an unknown name gives -1, and an empty one gives 0
	if !isKnown || open != closed {
		return Type{}, fmt.Errorf("unknown type %s: one of %s", quote(text), Names())
	}
	t := Type{Kind: k}
	switch {
	case k == Decimal:
		return parseDecimal(text, inside)
	case k == Timestamp && open:
		t.Unit = Unit(slices.Index(unitNames, strings.Trim(inside, " ")))
		if t.Unit < Seconds { // unknown (-1), or RFC3339, which is written without parentheses
			return Type{}, fmt.Errorf("type %s: timestamp(s), timestamp(ms), timestamp(us) or timestamp(ns), "+
				"or timestamp alone for RFC 3339", quote(text))
		}
	case text == compactDate:
		t.IsCompact = true
	case open:
		return Type{}, fmt.Errorf("type %s: %s takes nothing in parentheses", quote(text), name)
	}
	return t, nil
}

func parseDecimal(text, inside string) (Type, error) {
	p, s, _ := strings.Cut(inside, ",")
	precision, err1 := strconv.ParseUint(strings.Trim(p, " "), 10, 8)
	scale, err2 := strconv.ParseUint(strings.Trim(s, " "), 10, 8)
	t := Type{Kind: Decimal, Precision: int(precision), Scale: int(scale)}
	if err1 != nil || err2 != nil || !t.hasValidPrecision() {
		return Type{}, fmt.Errorf("type %s: decimal(p,s) with 1 to %d digits in all (p), and 0 to %d of them after the point (s)",
			quote(text), MaxPrecision, MaxScale)
	}
	return t, nil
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
	switch t.Kind {
	case Decimal:
		return t.hasValidPrecision() && t == Type{Kind: Decimal, Precision: t.Precision, Scale: t.Scale}
	case Timestamp:
		return RFC3339 <= t.Unit && t.Unit <= Nanos && t == Type{Kind: Timestamp, Unit: t.Unit}
	case Date:
		return t == Type{Kind: Date, IsCompact: t.IsCompact}
	}
	return Text <= t.Kind && t.Kind <= JSON && t == Type{Kind: t.Kind}
}

// Names lists the types, for messages.
func Names() string {
	return "text, bytes, int64, uint64, decimal(p,s), float64, bool, timestamp, timestamp(s|ms|us|ns), date, uuid, json"
}

// String returns the name that Parse reads. For an invalid type, it returns a text that Parse
// rejects.
func (t Type) String() string {
	switch {
	case t.IsCompact:
		return compactDate
	case t.Check() != nil:
		return fmt.Sprintf("invalid type {%d %d %d %d}", t.Kind, t.Precision, t.Scale, t.Unit)
	case t.Kind == Decimal:
		return fmt.Sprintf("decimal(%d,%d)", t.Precision, t.Scale)
	case t.Kind == Timestamp && t.Unit != RFC3339:
		return "timestamp(" + t.Unit.String() + ")"
	}
	return t.Kind.String()
}

var kindNames = []string{
	Text: "text", Bytes: "bytes", Int64: "int64", Uint64: "uint64", Decimal: "decimal", Float64: "float64",
	Bool: "bool", Timestamp: "timestamp", Date: "date", UUID: "uuid", JSON: "json",
}

// String returns the kind's name, such as "decimal".
func (k Kind) String() string {
	if k < Text || k > JSON {
		return fmt.Sprintf("invalid kind %d", int(k))
	}
	return kindNames[k]
}

var unitNames = []string{RFC3339: "RFC 3339", Seconds: "s", Millis: "ms", Micros: "us", Nanos: "ns"}

// String returns the unit as it is written in a type's name, such as "ms".
func (u Unit) String() string {
	if u < RFC3339 || u > Nanos {
		return fmt.Sprintf("invalid unit %d", int(u))
	}
	return unitNames[u]
}

func errInvalid(t Type) error {
	return fmt.Errorf("not a valid type: {%d %d %d %d}", t.Kind, t.Precision, t.Scale, t.Unit)
}

// IsNumber reports whether values of this kind can be added.
func (k Kind) IsNumber() bool { return k == Int64 || k == Uint64 || k == Float64 || k == Decimal }
