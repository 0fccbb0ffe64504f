package dialect

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// A typeFamily groups the types that limit or change values in the same way, whatever a database calls them.
type typeFamily int

const (
	otherFamily      typeFamily = iota
	unenforcedFamily            // the column takes every value, whatever the name of its type
	integerFamily               // the capacity is in bits
	decimalFamily
	currencyFamily  // two decimal places
	floatFamily     // the capacity is in digits
	floatJSONFamily // JSON that rounds its numbers to floats
	characterFamily
	bitFamily
	byteFamily // the capacity is in bytes, if the type has no size
	dateFamily
	datetimeFamily
	timeOfDayFamily
)

// A baseType describes a SQL type without its size.
type baseType struct {
	kind     value.Kind // the closest mapping type, or 0 for text
	family   typeFamily
	capacity int // the size limit, in a unit that depends on the family
}

// Numbers of decimal digits.
const (
	int64Digits       = 19 // in the largest int64
	float64Digits     = 15 // that a float64 always preserves
	microsecondDigits = 6  // in the fraction of a second
	nanosecondDigits  = 9  // in the fraction of a second
)

// A sqlType is a column's type as the table declares it, such as decimal(10,2).
type sqlType struct {
	baseType
	size       int  // the first number in parentheses, or undeclaredSize
	scale      int  // the second number in parentheses, or 0
	isUnsigned bool // only on MySQL and MariaDB, which set it after parseType
}

// undeclaredSize is the size of a type without parentheses. It isn't 0, because that is a valid size: datetime(0).
const undeclaredSize = -1

// splitType parses a type such as decimal(10,2) unsigned. A missing size is undeclaredSize.
func splitType(typ string) (base string, size, scale int) {
	base, inside, _ := strings.Cut(typ, "(")
	base, _, _ = strings.Cut(base, " ")
	size = undeclaredSize
	_, _ = fmt.Sscanf(inside, "%d,%d", &size, &scale) // missing numbers stay as they are
	return base, size, scale
}

// parseType parses a declared type, and looks up its base name in a database's table of types.
func parseType(types map[string]baseType, typ string) sqlType {
	base, size, scale := splitType(strings.ToLower(typ))
	return sqlType{baseType: types[base], size: size, scale: scale}
}

// hasSize reports whether the declaration includes a size, as varchar(20) does.
func (t sqlType) hasSize() bool { return t.size >= 0 }

func (t sqlType) isExactNumber() bool {
	return t.family == integerFamily || t.family == decimalFamily || t.family == currencyFamily
}

func (t sqlType) isNumber() bool { return t.isExactNumber() || t.family == floatFamily }

func (t sqlType) hasDate() bool { return t.family == dateFamily || t.family == datetimeFamily }

// nearestType returns the mapping type that best matches the SQL type.
func (t sqlType) nearestType() value.Type {
	if t.kind != value.Decimal {
		return value.Type{Kind: cmp.Or(t.kind, value.Text)}
	}
	exact := value.Type{Kind: value.Decimal, Precision: min(t.size, value.MaxPrecision), Scale: t.scale}
	if exact.Check() != nil { // for example, numeric without a precision
		return value.Type{Kind: value.Float64}
	}
	return exact
}

// hasRoomFor reports whether a value is not too large for the type.
func (t sqlType) hasRoomFor(v any) bool {
	text := fmt.Sprint(v)
	if b, isBytes := v.([]byte); isBytes {
		text = string(b)
	}

	switch t.family {
	case characterFamily:
		return !t.hasSize() || utf8.RuneCountInString(text) <= t.size
	case bitFamily:
		bits, _ := v.(string)
		return !t.hasSize() || len(bits) <= t.size
	case byteFamily:
		// The limit is either declared, as in varbinary(16), or implied by the type, as in tinyblob.
		return len(text) <= max(t.size, t.capacity)
	case decimalFamily:
		return !t.hasSize() || t.hasRoomForDecimal(text)
	case integerFamily:
		return t.hasRoomForInteger(text)
	}
	return true
}

// hasRoomForDecimal checks the digits before the decimal point. For example, decimal(5,2) has room for three.
func (t sqlType) hasRoomForDecimal(number string) bool {
	whole, _, _ := strings.Cut(strings.TrimPrefix(number, "-"), ".")
	digits := len(strings.TrimLeft(whole, "0"))
	return digits <= t.size-t.scale
}

// hasRoomForInteger checks a number against the type's bits. An unsigned type also rejects text that isn't an unsigned
// integer, such as -1 or 1.5. A signed type only rejects an overflow.
func (t sqlType) hasRoomForInteger(number string) bool {
	if t.isUnsigned {
		_, err := strconv.ParseUint(number, 10, t.capacity)
		return err == nil
	}
	_, err := strconv.ParseInt(number, 10, t.capacity)
	return !errors.Is(err, strconv.ErrRange)
}

// resolution returns the step to which the type rounds times, or 0.
func (t sqlType) resolution() time.Duration {
	switch {
	case t.family == dateFamily:
		return 24 * time.Hour
	case t.family == datetimeFamily && t.hasSize():
		// The size counts fractional digits, so datetime(3) has a step of 10^6 ns, or one millisecond.
		return time.Duration(math.Pow10(nanosecondDigits - t.size))
	}
	return 0
}

// mergesFloatExactly reports whether floats are merged into exact numbers, which must not pass through a float.
func (t sqlType) mergesFloatExactly(c Column) bool {
	return c.Merge.Computes() && c.Type.Kind == value.Float64 && t.isExactNumber()
}
