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

// Line makes foreign text safe to print: on one line, with escapes for characters that a terminal
// would obey.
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

// isSpecial reports whether a character can't be shown as it is: white space except for blanks,
// control characters, marks that change the direction of a text, and bytes that are not UTF-8.
func isSpecial(r rune) bool {
	return r != ' ' && unicode.IsSpace(r) || unicode.IsControl(r) || unicode.Is(unicode.Bidi_Control, r) || r == utf8.RuneError
}

// JSONName returns a name for JSON: as it is, or quoted if it is not UTF-8, which JSON requires.
func JSONName(name string) string {
	if utf8.ValidString(name) {
		return name
	}

	return strconv.Quote(name)
}

// QuoteName returns the name of a key for people: as it is if it is plain, and otherwise quoted.
func QuoteName(name string) string {
	quoted := strconv.Quote(name)
	if quoted == `"`+name+`"` && !strings.Contains(name, " ") && name != "" {
		return name
	}

	return quoted
}

// Duration formats a time, without digits that do not matter.
func Duration(d time.Duration) string {
	switch {
	case d < 10*time.Second:
		return strconv.FormatFloat(d.Round(100*time.Millisecond).Seconds(), 'f', 1, 64) + "s"
	case d < 48*time.Hour:
		return d.Round(time.Second).String()
	}

	hours := int(d.Round(time.Hour).Hours())
	return fmt.Sprintf("%dd%dh", hours/24, hours%24)
}

// Moment formats a time in its own time zone, with the year if it is not that of now.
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

// FromSeconds is the reverse of Seconds.
func FromSeconds(s float64) time.Duration { return time.Duration(s * float64(time.Second)) }

// Count returns a number with its noun, which is one or many.
func Count(n int, one, many string) string {
	if n == 1 {
		return "1 " + one
	}

	return fmt.Sprintf("%d %s", n, many)
}

// Seconds returns a time in seconds with three decimals; any negative one is -1.
func Seconds(d time.Duration) float64 {
	if d < 0 {
		return -1
	}

	return float64(d.Round(time.Millisecond).Milliseconds()) / 1000
}

// ShellWord quotes a word for a shell where that is needed.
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

// UnknownUser stands for a user without a name.
const UnknownUser = "an unknown user"

// Thousands writes a number with commas between its thousands.
func Thousands(n int) string {
	digits := strconv.Itoa(n)
	if n < 0 {
		return "-" + Thousands(-n)
	}

	var b strings.Builder
	for i, d := range digits {
		if i > 0 && (len(digits)-i)%3 == 0 {
			b.WriteByte(',')
		}

		b.WriteRune(d)
	}

	return b.String()
}

// OrDash returns a text for a table, with a dash for an empty one.
func OrDash(s string) string {
	if s == "" {
		return "-"
	}

	return s
}

// CompareNatural orders two numbers, or else two texts.
func CompareNatural(a, b string) int {
	x, errA := strconv.ParseFloat(a, 64)
	y, errB := strconv.ParseFloat(b, 64)
	if errA != nil || errB != nil {
		return strings.Compare(a, b)
	}

	return cmp.Compare(x, y)
}

// FirstFree returns the first of the names that is not taken, or else the last one with a number.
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
