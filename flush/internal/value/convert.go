package value

import (
	"fmt"
	"strings"
	"unicode/utf8"
	"uuid"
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
		if r.IsKey || r.IsMerged || isJava(s) {
			return err
		}
		return fmt.Errorf("%w, %s", err, orAsBytes)
	}
	return fmt.Errorf("%w: %s", cause, t.hintValue(s, r))
}

func (t Type) convert(s string, r Rules) (any, error) {
	switch t.Kind {
	case Text:
		if r.Replace {
			return toRepairedText(s)
		}
		return toText(s)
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
		example := "2006-01-02"
		if t.IsCompact {
			example = "20060102"
			s = addDashes(s)
		}
		return toDate(r.Calendar.normalize(s), example)
	case UUID:
		return toUUID(s)
	case JSON:
		if r.SyntaxOnly && IsWellFormedJSON(s) {
			return s, nil
		}
		return toJSON(s)
	}
	return nil, errInvalid(t)
}

// toText accepts valid UTF-8 without NUL bytes.
func toText(s string) (any, error) {
	if !utf8.ValidString(s) {
		return nil, fmt.Errorf("%s is not UTF-8", quote(s))
	}
	if hasNUL(s) {
		return nil, fmt.Errorf("%s has a NUL byte", quote(s))
	}
	return s, nil
}

// toRepairedText substitutes U+FFFD for the bytes that toText rejects.
func toRepairedText(s string) (any, error) {
	if utf8.ValidString(s) && !hasNUL(s) {
		return s, nil
	}
	// The substitution would corrupt a serialized object, so let toText reject it.
	if isJava(s) || isPickle(s) {
		return toText(s)
	}

	valid := strings.ToValidUTF8(s, "\uFFFD")
	return strings.ReplaceAll(valid, "\x00", "\uFFFD"), nil
}

func hasNUL(s string) bool { return strings.IndexByte(s, 0) >= 0 }

// toBool parses a boolean, ignoring case.
func toBool(s string) (any, error) {
	const longestWord = "false"
	if len(s) <= len(longestWord) {
		var buf [len(longestWord)]byte
		lower := appendLowerASCII(buf[:0], s)
		switch string(lower) {
		case "1", "true", "t", "yes", "y", "on", "1.0":
			return true, nil
		case "0", "false", "f", "no", "n", "off", "0.0":
			return false, nil
		}
	}
	return nil, fmt.Errorf("%s is not a bool", quote(s))
}

// appendLowerASCII appends s to b in lowercase. It changes only ASCII letters, because Unicode case folding
// would treat "yeſ" as "yes".
func appendLowerASCII(b []byte, s string) []byte {
	for i := range len(s) {
		c := s[i]
		if 'A' <= c && c <= 'Z' {
			c += 'a' - 'A'
		}
		b = append(b, c)
	}
	return b
}

// groupedUUIDLen is the length of a UUID whose hexadecimal digits are grouped 8-4-4-4-12 by dashes.
const groupedUUIDLen = 36

// toUUID converts a UUID to the grouped form in lowercase.
func toUUID(s string) (any, error) {
	id, err := uuid.Parse(s)
	isWrapped := len(s) > groupedUUIDLen // in braces or as a URN
	if err != nil || isWrapped {
		return nil, fmt.Errorf("%s is not a UUID", quote(s))
	}

	isFormatted := len(s) == groupedUUIDLen && !strings.ContainsAny(s, "ABCDEF")
	if isFormatted {
		return s, nil
	}
	return id.String(), nil
}
