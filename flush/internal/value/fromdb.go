package value

import (
	"fmt"
	"math"
	"strconv"
	"time"
	"uuid"
)

// FromDB converts a value that a driver of database/sql has returned for the column. The result
// is that of Convert, so that [Equal] can compare them; nil stays nil. FromDB accepts the values
// of all the databases' drivers, text and binary, and need not know the database:
//
//   - text as a string or as bytes; a text column can also return whole numbers;
//   - a bool as 0 and 1, and as the byte of a BIT(1);
//   - a whole number that the database holds as a float, below 2 to the power of 53;
//   - a decimal with another number of digits after the point, if it is the same number;
//     a decimal that the database holds as a float, if it has at most 15 digits;
//   - a timestamp without a zone as UTC, a day as its midnight, and a time.Time;
//   - a UUID as 16 bytes.
//
// An error says that the database holds a value that Convert never returns for this type. Text
// and Bytes are not checked. A []byte is kept, not copied.
func (t Type) FromDB(v any) (any, error) {
	if err := t.Check(); err != nil {
		return nil, err
	}
	switch v := v.(type) {
	case nil:
		return nil, nil
	case string:
		return t.fromText(v)
	case []byte:
		return t.fromBytes(v)
	case [16]byte:
		return t.fromBytes(v[:])
	case int64:
		return t.fromInt(v)
	case uint64:
		return t.fromUint(v)
	case float64:
		return t.fromFloat(v)
	case float32:
		return t.fromFloat(float64(v))
	case bool:
		if t.Kind == Bool {
			return v, nil
		}
	case time.Time:
		return t.fromTime(v)
	}
	return nil, errStoredValue(t, v)
}

func errStoredValue(t Type, v any) error {
	return fmt.Errorf("%s is not a %s: the database holds it as %T", Show(v), t, v)
}

func (t Type) fromText(s string) (any, error) {
	switch t.Kind {
	case Text:
		return s, nil
	case Timestamp:
		if len(s) == len(time.DateOnly) {
			s += "T00:00"
		}
		return parseRFC3339(s, nil) // with no calendar, a time without a zone is in UTC
	case Decimal:
		return t.toDecimal(s, roundNothing)
	}
	return t.Convert(s, Rules{})
}

func (t Type) fromBytes(b []byte) (any, error) {
	switch {
	case t.Kind == Bytes && b == nil:
		return []byte{}, nil
	case t.Kind == Bytes:
		return b, nil
	case t.Kind == UUID && len(b) == 16:
		return uuid.UUID(b).String(), nil
	case t.Kind == Bool && len(b) == 1 && b[0] <= 1: // a BIT(1) column
		return b[0] == 1, nil
	}
	return t.fromText(string(b))
}

func (t Type) fromInt(n int64) (any, error) {
	switch t.Kind {
	case Int64:
		return n, nil
	case Float64:
		if isExactAsFloat(n) {
			return float64(n), nil
		}
	case Uint64, Decimal, Bool, Text:
		return t.fromText(strconv.FormatInt(n, 10))
	}
	return nil, errStoredValue(t, n)
}

// isExactAsFloat reports whether a float64 can hold n without rounding.
func isExactAsFloat(n int64) bool {
	f := float64(n)
	// The largest integers round up to 2^63, for which the result of int64(f) depends on the platform.
	return f < math.MaxInt64 && int64(f) == n
}

func (t Type) fromUint(n uint64) (any, error) {
	if n <= math.MaxInt64 {
		return t.fromInt(int64(n))
	}
	switch t.Kind {
	case Uint64:
		return n, nil
	case Decimal, Text:
		return t.fromText(strconv.FormatUint(n, 10))
	}
	return nil, errStoredValue(t, n)
}

// fromFloat converts a value that the database returned as a float. It accepts an integer or decimal only if it is
// short enough that the float can't have lost any digits.
func (t Type) fromFloat(f float64) (any, error) {
	if math.IsNaN(f) || math.IsInf(f, 0) {
		return nil, errStoredValue(t, f)
	}

	switch t.Kind {
	case Float64:
		return withoutNegativeZero(f), nil
	case Int64, Uint64, Bool:
		// From 2^53 on, several integers share one float64.
		if math.Abs(f) < 1<<53 {
			return t.fromText(strconv.FormatFloat(f, 'f', -1, 64))
		}
	case Decimal:
		return t.decimalFromFloat(f)
	}
	return nil, errStoredValue(t, f)
}

func (t Type) decimalFromFloat(f float64) (any, error) {
	shortest := strconv.FormatFloat(f, 'e', -1, 64)
	var buf [40]byte
	n, err := parseNumber(shortest, buf[:0])
	if err != nil || len(n.digits) > exactFloatDigits {
		return nil, errStoredValue(t, f)
	}
	return t.toDecimal(shortest, roundNothing)
}

// fromTime converts a value that the database returned as a time.Time. Most drivers return a Date as midnight in the
// time's own zone. With its _loc option, mattn/go-sqlite3 returns midnight UTC, converted to that zone.
func (t Type) fromTime(at time.Time) (any, error) {
	switch t.Kind {
	case Timestamp:
		return newTimestamp(at.Format(time.RFC3339Nano), at.Unix(), int64(at.Nanosecond()))
	case Date:
		if !isMidnight(at) && isMidnight(at.UTC()) {
			at = at.UTC()
		}
		if year := at.Year(); isMidnight(at) && year >= 1 && year <= 9999 {
			return at.Format(time.DateOnly), nil
		}
	}
	return nil, errStoredValue(t, at)
}

func isMidnight(at time.Time) bool {
	return at.Hour() == 0 && at.Minute() == 0 && at.Second() == 0 && at.Nanosecond() == 0
}
