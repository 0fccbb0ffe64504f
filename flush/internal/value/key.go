package value

import (
	"fmt"
	"strconv"
	"unicode/utf8"
)

// The length limits for the value of a primary key column. An InnoDB index holds 3072 bytes and reserves four per
// character, so a primary key can have three text columns of this length. Only MySQL and MariaDB need the limits, but
// they are enforced for every database.
const (
	MaxKeyChars = 255 // of a Text, in code points
	MaxKeyBytes = 255 // of a Bytes
)

// CanBeKey reports whether a column of this kind can be in a primary key. Values of the other
// kinds have several formats, are rounded, or can't be in an index.
func (k Kind) CanBeKey() bool {
	return k == Text || k == Bytes || k == Int64 || k == Uint64 || k == Date || k == UUID
}

// Key converts s to the value of a primary key column. It applies no Rules, and accepts only the canonical format,
// which is the one that [Type.Text] produces. For example, it rejects the integer "07", because player:07 and player:7
// would otherwise map to the same row.
func (t Type) Key(s string) (any, error) {
	switch {
	case t.Kind == Text && utf8.RuneCountInString(s) > MaxKeyChars:
		return nil, fmt.Errorf("%s exceeds the key length limit of %d characters: shorten it", quote(s), MaxKeyChars)
	case t.Kind == Bytes && len(s) > MaxKeyBytes:
		return nil, fmt.Errorf("%s exceeds the key length limit of %d bytes: shorten it", quote(s), MaxKeyBytes)
	case !t.Kind.CanBeKey():
		if err := t.Check(); err != nil {
			return nil, err
		}
		return nil, fmt.Errorf("%s is a %s, which can't be in a key", quote(s), t)
	}
	v, err := t.convert(s, Rules{})
	if err != nil {
		return nil, t.explainKey(s, err)
	}
	// This fast path avoids the allocation in t.Text. It can't check a compact date, whose converted value has dashes.
	if !t.IsCompact && isCanonical(v, s) {
		return v, nil
	}
	if canonical := t.Text(v); canonical != s {
		return nil, fmt.Errorf(`%s has to be written "%s"`, quote(s), canonical)
	}
	return v, nil
}

// explainKey adds the most likely fix to the conversion error of a primary key value.
func (t Type) explainKey(s string, cause error) error {
	if err := RefuseSerialized(s); err != nil {
		return err
	}
	switch {
	case t.Kind == Date && isCompactDate(s):
		return fmt.Errorf("%w: %s", cause, hintCompact)
	case t.Kind == Text:
		return fmt.Errorf("%w: use the type bytes", cause)
	}
	return fmt.Errorf("%w: %s", cause, hintAny)
}

// isCanonical reports whether formatting v, which was converted from s, gives s again. It doesn't allocate.
func isCanonical(v any, s string) bool {
	var buf [20]byte // fits any 64-bit integer
	switch v := v.(type) {
	case int64:
		return string(strconv.AppendInt(buf[:0], v, 10)) == s
	case uint64:
		return string(strconv.AppendUint(buf[:0], v, 10)) == s
	case string:
		return v == s
	}
	return true // v is a []byte, which is always an exact copy of s
}
