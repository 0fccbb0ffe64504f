package value

import (
	"fmt"
	"strconv"
	"unicode/utf8"
)

// The length limits for the value of a primary key column. An InnoDB index holds 3072 bytes and reserves four per
// character, so a primary key can have three text columns of this length. Only MySQL and MariaDB need the limits, but
// a mapping that copies whole Redis keys enforces them for every database.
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
	if !t.Kind.CanBeKey() {
		if err := t.Check(); err != nil {
			return nil, err
		}
		return nil, fmt.Errorf("%s is a %s, which can't be in a key", quote(s), t)
	}
	if err := t.Kind.checkKeyLength(s); err != nil {
		return nil, err
	}

	v, err := t.convert(s, Rules{})
	if err != nil {
		return nil, t.explainKey(s, err)
	}
	if !t.isCanonical(v, s) {
		return nil, fmt.Errorf(`%s has to be written "%s"`, quote(s), t.Text(v))
	}
	return v, nil
}

func (k Kind) checkKeyLength(s string) error {
	if k == Text && utf8.RuneCountInString(s) > MaxKeyChars {
		return fmt.Errorf("%s exceeds the key length limit of %d characters: shorten it", quote(s), MaxKeyChars)
	}
	if k == Bytes && len(s) > MaxKeyBytes {
		return fmt.Errorf("%s exceeds the key length limit of %d bytes: shorten it", quote(s), MaxKeyBytes)
	}
	return nil
}

// explainKey adds the most likely fix to the conversion error of a primary key value.
func (t Type) explainKey(s string, cause error) error {
	if err := RefuseSerialized(s); err != nil {
		return err
	}
	switch t.Kind {
	case Date:
		return fmt.Errorf("%w: %s", cause, hintDate(s, Rules{IsKey: true}))
	case Text:
		return fmt.Errorf("%w: use the type bytes", cause)
	}
	return fmt.Errorf("%w: %s", cause, hintAny)
}

// isCanonical reports whether t.Text(v) equals s, from which v was converted. For integers and bytes, it
// avoids the allocation in t.Text.
func (t Type) isCanonical(v any, s string) bool {
	var buf [20]byte // fits any 64-bit integer
	switch v := v.(type) {
	case int64:
		return string(strconv.AppendInt(buf[:0], v, 10)) == s
	case uint64:
		return string(strconv.AppendUint(buf[:0], v, 10)) == s
	case []byte:
		// Bytes are always an exact copy of s.
		return true
	}
	return t.Text(v) == s
}
