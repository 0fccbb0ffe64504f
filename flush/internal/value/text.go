package value

import (
	"math"
	"math/big"
	"strconv"
	"strings"
	"time"
)

// Text formats v as it would be stored in Redis, which makes it the inverse of Convert. It returns "" for NULL, and for
// a value that Convert never returns.
func (t Type) Text(v any) string {
	switch v := v.(type) {
	case string:
		if t.IsCompact {
			return strings.ReplaceAll(v, "-", "")
		}
		return v
	case bool:
		if v {
			return "1"
		}
		return "0"
	case float64:
		return formatFloat(v)
	case time.Time:
		return formatTimestamp(v, t.Unit)
	}
	return PlainText(v)
}

// formatFloat uses an exponent only for very small and very large numbers, because the application can't
// apply INCRBY to a value such as 1e+06.
func formatFloat(f float64) string {
	if magnitude := math.Abs(f); magnitude >= 1e-6 && magnitude < 1e21 {
		return strconv.FormatFloat(f, 'f', -1, 64)
	}
	return strconv.FormatFloat(f, 'g', -1, 64)
}

// formatTimestamp returns RFC 3339, or a Unix time with only the decimal places that it needs.
func formatTimestamp(at time.Time, unit Unit) string {
	if unit == RFC3339 {
		return at.UTC().Format(time.RFC3339Nano)
	}

	// A count of seconds can have a fraction, and a count of nanoseconds can overflow an int64.
	seconds := big.NewRat(at.UnixMicro(), 1e6)
	unitsPerSecond := int64(math.Pow10(unit.fractionDigits()))
	count := seconds.Mul(seconds, big.NewRat(unitsPerSecond, 1))

	withoutZeros := strings.TrimRight(count.FloatString(6), "0")
	return strings.TrimSuffix(withoutZeros, ".")
}

// PlainText formats a string, byte slice or number as plain text, as it would appear in a Redis key. Unlike [Show], it
// neither quotes nor truncates. It returns "" for values of other types.
func PlainText(v any) string {
	switch v := v.(type) {
	case string:
		return v
	case []byte:
		return string(v)
	case int64:
		return strconv.FormatInt(v, 10)
	case uint64:
		return strconv.FormatUint(v, 10)
	case float64:
		return strconv.FormatFloat(v, 'g', -1, 64)
	}
	return ""
}
