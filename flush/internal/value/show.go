package value

import (
	"fmt"
	"strconv"
	"time"
	"unicode/utf8"
)

const (
	maxShownBytes  = 60 // bytes of a value in the text of Show
	maxQuotedBytes = 40 // bytes of a value in an error
)

// Show returns a value as text for people, on one line without control characters. It quotes
// and shortens texts and bytes, and returns NULL for nil. The text can't be converted back.
func Show(v any) string {
	switch v := v.(type) {
	case nil:
		return "NULL"
	case string:
		return quoteCut(v, maxShownBytes)
	case []byte:
		return quoteBytes(v)
	case time.Time:
		return v.Format(time.RFC3339Nano)
	case float64:
		return strconv.FormatFloat(v, 'g', -1, 64)
	case int64, uint64, bool:
		return fmt.Sprint(v)
	}
	return quoteCut(fmt.Sprint(v), maxShownBytes)
}

// quote quotes and truncates s for an error message.
func quote(s string) string { return quoteCut(s, maxQuotedBytes) }

// quoteCut quotes s, truncated to limit bytes. It cuts at a character boundary if possible.
func quoteCut(s string, limit int) string {
	if len(s) <= limit {
		return strconv.Quote(s)
	}
	end := limit
	for end > limit-utf8.UTFMax && !utf8.RuneStart(s[end]) {
		end--
	}
	return strconv.Quote(s[:end]) + "..."
}

// quoteBytes quotes and truncates binary data, escaping everything except printable ASCII.
func quoteBytes(b []byte) string {
	shown := b[:min(len(b), maxShownBytes)]
	out := []byte{'"'}
	for _, c := range shown {
		switch {
		case c == '"' || c == '\\':
			out = append(out, '\\', c)
		case c >= ' ' && c <= '~':
			out = append(out, c)
		default:
			out = fmt.Appendf(out, `\x%02x`, c)
		}
	}
	out = append(out, '"')
	if len(b) > len(shown) {
		out = append(out, "..."...)
	}
	return string(out)
}
