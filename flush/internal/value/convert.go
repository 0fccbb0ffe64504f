package value

import (
	"encoding/hex"
	"fmt"
	"strings"
	"unicode/utf8"
)

// Rules say what to do with values that are nearly valid. The zero Rules reject them.
type Rules struct {
	Round   bool // Decimal: digits beyond the scale are rounded, half away from zero
	Replace bool // Text: each NUL and each run of bytes that are not UTF-8 becomes U+FFFD

	// SyntaxOnly accepts JSON whatever its strings contain. It is for a document that is split into columns, not stored.
	SyntaxOnly bool

	Calendar *Calendar // Timestamp and Date; may be nil

	// IsKey marks a primary key column, and IsMerged a column with a merge setting. Errors use them to suggest only
	// the settings and types that the column supports.
	IsKey, IsMerged bool
}

// Convert returns the value that the column stores, or why s is not valid. An error starts
// with the value, quoted and shortened, and ends with a remedy.
//
//   - Text: a string.
//   - Bytes: a []byte, never nil.
//   - Int64, Uint64: an int64 or a uint64, from a whole number in the notation of a Decimal.
//   - Decimal: a string with the digits before the point without leading zeros, and
//     exactly Scale digits after it; without the point if Scale is 0, and never "-0".
//     It is read from an optional sign, digits with an optional point, and an optional
//     exponent. At most 1000 bytes, with an exponent between -1000 and 1000. The noise of
//     a float, as in 19.990000000000002, is rounded away.
//   - Float64: the float64 nearest to a number in the same notation. Numbers that are too
//     large, or so small that they would become 0, are rejected. There is no -0.
//   - Bool: a bool.
//   - Timestamp: a time.Time in UTC, in the years 1 to 9999. Digits after the microseconds
//     are cut off, toward the past. RFC 3339 may have a space for the T, a comma before the
//     fraction, a zone without its colon, no seconds, and no zone, which means UTC; it has
//     no second 60. The other units are numbers in the notation of a Decimal.
//   - Date: a string such as "2006-01-02", in the years 1 to 9999; a midnight may follow it.
//   - UUID: a string of 36 bytes with small letters, from 32 hexadecimal digits of either
//     case with all four dashes or none.
//   - JSON: the string, unchanged. It is valid UTF-8 and nested at most 500 deep, and has
//     no escape for NUL and no half of a surrogate pair, because PostgreSQL rejects them.
func (t Type) Convert(s string, r Rules) (any, error) {
	v, err := t.convert(s, r)
	if err != nil {
		return nil, t.explainValue(s, r, err)
	}
	return v, nil
}

// explainValue adds the most likely fix to a conversion error.
func (t Type) explainValue(s string, r Rules, cause error) error {
	if t.Check() != nil {
		return cause // the type itself is invalid, so no advice about the value would help
	}
	if err := RefuseSerialized(s); err != nil {
		return err
	}
	return fmt.Errorf("%w: %s", cause, t.hintValue(s, r))
}

func (t Type) convert(s string, r Rules) (any, error) {
	switch t.Kind {
	case Text:
		return toText(s, r.Replace)
	case Bytes:
		return []byte(s), nil
	case Int64:
		return toInt64(s)
	case Uint64:
		return toUint64(s)
	case Decimal:
		if r.Round {
			return t.toDecimal(s, roundAll)
		}
		return t.toDecimal(s, roundNoise)
	case Float64:
		return toFloat64(s)
	case Bool:
		return toBool(s)
	case Timestamp:
		return t.toTimestamp(s, r.Calendar)
	case Date:
		// toDate always parses a date with dashes. Its second argument is only the example that an error shows.
		if t.IsCompact {
			return toDate(r.Calendar.normalize(addDashes(s)), "20060102")
		}
		return toDate(r.Calendar.normalize(s), "2006-01-02")
	case UUID:
		return toUUID(s)
	case JSON:
		return toJSON(s, r.SyntaxOnly)
	}
	return nil, errInvalid(t)
}

// toText accepts valid UTF-8 without NUL bytes. If replace is set, it substitutes U+FFFD for the offending bytes,
// unless s is a serialized Java or Python object, which the substitution would corrupt.
func toText(s string, replace bool) (any, error) {
	valid := utf8.ValidString(s)
	nul := strings.IndexByte(s, 0) >= 0
	switch {
	case valid && !nul:
		return s, nil
	case replace && !isJava(s) && !isPickle(s):
		return strings.ReplaceAll(strings.ToValidUTF8(s, "\uFFFD"), "\x00", "\uFFFD"), nil
	case !valid:
		return nil, fmt.Errorf("%s is not UTF-8", quote(s))
	}
	return nil, fmt.Errorf("%s has a NUL byte", quote(s))
}

// toBool parses a boolean, ignoring case. It folds only ASCII letters, because strings.EqualFold would accept "yeſ".
func toBool(s string) (any, error) {
	var lower [len("false")]byte // fits the longest accepted word
	if len(s) <= len(lower) {
		for i := range len(s) {
			lower[i] = s[i]
			if 'A' <= s[i] && s[i] <= 'Z' {
				lower[i] += 'a' - 'A'
			}
		}
		switch string(lower[:len(s)]) {
		case "1", "true", "t", "yes", "y", "on", "1.0":
			return true, nil
		case "0", "false", "f", "no", "n", "off", "0.0":
			return false, nil
		}
	}
	return nil, fmt.Errorf("%s is not a bool", quote(s))
}

// toUUID parses 32 hexadecimal digits, either bare or grouped 8-4-4-4-12 by dashes, which makes 36 bytes. It returns
// the grouped form in lowercase.
func toUUID(s string) (any, error) {
	var buf [32]byte
	digits := buf[:0]
	switch {
	case len(s) == 32:
		digits = append(digits, s...)
	case len(s) == 36 && s[8] == '-' && s[13] == '-' && s[18] == '-' && s[23] == '-':
		for _, group := range [...]string{s[:8], s[9:13], s[14:18], s[19:23], s[24:]} {
			digits = append(digits, group...)
		}
	}
	var raw [16]byte
	if n, _ := hex.Decode(raw[:], digits); n != len(raw) { // n falls short for a wrong layout or an invalid digit
		return nil, fmt.Errorf("%s is not a UUID", quote(s))
	}
	if len(s) == 36 && !strings.ContainsAny(s, "ABCDEF") {
		return s, nil
	}
	return formatUUID(raw), nil
}

func formatUUID(raw [16]byte) string {
	text := hex.AppendEncode(make([]byte, 0, 36), raw[:4])
	for _, group := range [...][]byte{raw[4:6], raw[6:8], raw[8:10], raw[10:]} {
		text = hex.AppendEncode(append(text, '-'), group)
	}
	return string(text)
}
