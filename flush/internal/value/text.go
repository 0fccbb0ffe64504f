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
	case bool:
		if v {
			return "1"
		}
		return "0"
	case float64:
		if size := math.Abs(v); size >= 1e-6 && size < 1e21 { // INCRBY takes no exponent
			return strconv.FormatFloat(v, 'f', -1, 64)
		}
	case time.Time:
		if t.Unit == RFC3339 {
			return v.UTC().Format(time.RFC3339Nano)
		}
		seconds := big.NewRat(v.UnixMicro(), 1e6)
		unitsPerSecond := big.NewRat(int64(math.Pow10(t.Unit.fractionDigits())), 1)
		units := seconds.Mul(seconds, unitsPerSecond)
		return strings.TrimSuffix(strings.TrimRight(units.FloatString(6), "0"), ".")
	}
	return PlainText(v)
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
