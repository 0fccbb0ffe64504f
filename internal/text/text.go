package text

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"
)

// Line sanitizes untrusted text for printing on one line. It replaces whitespace with spaces, and escapes control
// characters and invalid UTF-8.
func Line(text string) string {
	if !strings.ContainsFunc(text, isSpecial) {
		return text
	}

	var b strings.Builder
	for i, r := range text {
		_, size := utf8.DecodeRuneInString(text[i:])
		switch {
		case r == utf8.RuneError && size == 1: // not UTF-8
			fmt.Fprintf(&b, `\x%02x`, text[i])
		case unicode.IsSpace(r):
			b.WriteByte(' ')
		case r != utf8.RuneError && isSpecial(r):
			b.WriteString(strings.Trim(strconv.QuoteRuneToASCII(r), "'"))
		default:
			b.WriteRune(r)
		}
	}

	return b.String()
}

// isSpecial reports whether r is unsafe to print: whitespace other than a space, a control character, a bidirectional
// control, or invalid UTF-8.
func isSpecial(r rune) bool {
	return r != ' ' && unicode.IsSpace(r) || unicode.IsControl(r) || unicode.Is(unicode.Bidi_Control, r) || r == utf8.RuneError
}

// JSONName returns name unchanged if it is valid UTF-8, as JSON requires, and quoted otherwise.
func JSONName(name string) string {
	if utf8.ValidString(name) {
		return name
	}

	return strconv.Quote(name)
}

// QuoteName formats a key name for display, quoting it if it is empty, contains a space or needs escaping.
func QuoteName(name string) string {
	quoted := strconv.Quote(name)
	if quoted == `"`+name+`"` && !strings.Contains(name, " ") && name != "" {
		return name
	}

	return quoted
}

// Duration formats d for display, with less precision for longer durations.
func Duration(d time.Duration) string {
	switch {
	case d < 10*time.Second:
		return strconv.FormatFloat(d.Round(100*time.Millisecond).Seconds(), 'f', 1, 64) + "s"
	case d < 48*time.Hour:
		return d.Round(time.Second).String()
	case d > 100*365*24*time.Hour: // time.Time.Sub returns at most 292 years
		return "over 100y"
	}

	hours := int(d.Round(time.Hour).Hours())
	return fmt.Sprintf("%dd%dh", hours/24, hours%24)
}

// Moment formats t in its own time zone, omitting the year if it is the current one.
func Moment(t, now time.Time) string {
	day, clock := "Mon 2 Jan ", "15:04 MST"
	if t.Year() != now.In(t.Location()).Year() {
		day += "2006 "
	}

	if t.Second() != 0 {
		clock = "15:04:05 MST"
	}

	return t.Format(day + clock)
}

// FromSeconds converts seconds to a duration.
func FromSeconds(s float64) time.Duration { return time.Duration(s * float64(time.Second)) }

// Count formats n with the singular or plural form of a noun.
func Count(n int, one, many string) string {
	if n == 1 {
		return "1 " + one
	}

	return fmt.Sprintf("%d %s", n, many)
}

// Seconds converts d to seconds, rounded to milliseconds. It returns -1 if d is negative.
func Seconds(d time.Duration) float64 {
	if d < 0 {
		return -1
	}

	return float64(d.Round(time.Millisecond).Milliseconds()) / 1000
}

// ShellWord quotes a word for the shell, if necessary.
func ShellWord(word string) string {
	special := func(r rune) bool {
		return (r < 'a' || r > 'z') && (r < 'A' || r > 'Z') && (r < '0' || r > '9') && !strings.ContainsRune("-_./:@%+,=", r)
	}
	switch {
	case word != "" && !strings.ContainsFunc(word, special):
		return word
	case Line(word) == word:
		return "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
	}

	quoted := strconv.Quote(word)
	return "$'" + strings.NewReplacer(`\"`, `"`, `'`, `\'`).Replace(quoted[1:len(quoted)-1]) + "'"
}

// UnknownUser is displayed in place of a missing user name.
const UnknownUser = "an unknown user"

// Thousands formats n with commas as thousands separators.
func Thousands(n int) string {
	digits := strconv.Itoa(n)
	for i := len(digits) - 3; i > 0 && digits[i-1] != '-'; i -= 3 {
		digits = digits[:i] + "," + digits[i:]
	}

	return digits
}

// OrDash returns s, or "-" for an empty table cell.
func OrDash(s string) string { return cmp.Or(s, "-") }

// FirstFree returns the first name that isn't in taken, ignoring case. If all are taken, it adds a numeric suffix to
// the last one.
func FirstFree(taken []string, names ...string) string {
	isFree := func(name string) bool {
		return !slices.ContainsFunc(taken, func(other string) bool { return strings.EqualFold(name, other) })
	}
	if i := slices.IndexFunc(names, isFree); i >= 0 {
		return names[i]
	}

	for n := 2; ; n++ {
		if name := names[len(names)-1] + "_" + strconv.Itoa(n); isFree(name) {
			return name
		}
	}
}
