package config

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"
)

const removeQuotes = "; remove the quotes"

// booleans holds hints for strings that were meant as booleans: quoted ones, and words that YAML 1.2 no longer accepts.
var booleans = map[string]string{
	"true": removeQuotes, "false": removeQuotes,
	"yes": "; use true", "on": "; use true", "y": "; use true",
	"no": "; use false", "off": "; use false", "n": "; use false",
}

// booleanHint returns a trailing clause for an error about a value that isn't a boolean, or "".
func booleanHint(n *node) string {
	if formOf(n) != isText {
		return ""
	}

	return booleans[strings.ToLower(n.Value)]
}

// boolean reads true or false.
func (r *reader) boolean(e entry) bool {
	f := formOf(e.value)
	if f == isBoolean {
		return strings.EqualFold(e.value.Value, "true")
	}

	r.fail(e.value, "%s: expected true or false, got %s%s", e.name, f, booleanHint(e.value))
	return false
}

// integer reads an integer within the given inclusive bounds.
func (r *reader) integer(e entry, minimum, maximum int) int {
	n, err := strconv.Atoi(e.value.Value)
	isValid := err == nil && n >= minimum && n <= maximum
	switch f := formOf(e.value); {
	case f == isNumber && isValid:
		return n
	case f == isText && isValid:
		r.fail(e.value, "%s: expected an integer, got %s%s", e.name, f, removeQuotes)
	default:
		r.fail(e.value, "%s: must be an integer from %d to %d", e.name, minimum, maximum)
	}

	return 0
}

// duration reads a duration, which must be at least minimum and a whole number of milliseconds.
func (r *reader) duration(e entry, minimum time.Duration) time.Duration {
	switch n := e.value; formOf(n) {
	case isNumber:
		r.fail(n, "%s: a duration needs a unit, such as %ss or %sms", e.name, n.Value, n.Value)
		return 0
	case isText:
		d, err := time.ParseDuration(n.Value)
		switch {
		case err != nil:
			r.fail(n, "%s: invalid duration %q; use a value such as %s", e.name, n.Value, suggestDuration(n.Value))
		case d < minimum:
			r.fail(n, "%s: must be at least %s", e.name, minimum)
		case d%time.Millisecond != 0:
			r.fail(n, "%s: must be a whole number of milliseconds", e.name)
		default:
			return d
		}
	default:
		r.fail(n, "%s: expected a duration such as 10s, got %s", e.name, formOf(n))
	}

	return 0
}

// suggestDuration converts a number of days or weeks, such as "2d", to hours. For other input, it returns generic
// examples.
func suggestDuration(text string) string {
	if len(text) > 1 {
		n, err := strconv.Atoi(text[:len(text)-1])
		hours := map[byte]int{'d': 24, 'w': 7 * 24}[text[len(text)-1]]
		if err == nil && n > 0 && n < 10_000 && hours > 0 {
			return strconv.Itoa(n*hours) + "h"
		}
	}

	return "500ms, 10s or 1m30s"
}

// share reads a percentage as a fraction, which must be between minimum and 1.
func (r *reader) share(e entry, minimum float64) float64 {
	if f := formOf(e.value); f != isText && f != isNumber {
		r.fail(e.value, "%s: expected a percentage such as 5%%, got %s", e.name, f)
		return 0
	}

	share, err := Share(e.value.Value)
	switch {
	case err != nil:
		r.fail(e.value, "%s: %s", e.name, err)
	case share < minimum:
		r.fail(e.value, "%s: must be at least %v%%", e.name, 100*minimum)
	}

	return share
}

// Share parses a percentage between 0% and 100%, such as 5% or 0.1%, into a fraction between 0 and 1.
func Share(text string) (float64, error) {
	digits, ok := strings.CutSuffix(text, "%")
	if !ok {
		return 0, fmt.Errorf("%q is not a percentage; include the percent sign, as in 5%%", text)
	}

	n, err := strconv.ParseFloat(digits, 64)
	if err != nil || math.IsNaN(n) || n < 0 || n > 100 {
		return 0, fmt.Errorf("%q is not a percentage from 0%% to 100%%", text)
	}

	return n / 100, nil
}

// literal returns a string, number or boolean exactly as written, leaving its interpretation to the caller or the
// column's type.
func (r *reader) literal(e entry) (string, bool) {
	switch f := formOf(e.value); f {
	case isText, isLines, isNumber, isBoolean:
		return e.value.Value, true
	case isNothing:
		r.fail(e.value, "%s: expected a string, got null; quote the value or remove it", e.name)
	case isObject: // such as {id}, or host: in a list
		r.fail(e.value, "%s: expected a string, got %s; put the value in quotes", e.name, f)
	default:
		r.fail(e.value, "%s: expected a string, got %s", e.name, f)
	}

	return "", false
}

// literals reads a nonempty list of literals. If once is set, duplicates are errors. example is shown in error
// messages.
func (r *reader) literals(e entry, example string, once bool) []string {
	if formOf(e.value) != isList {
		r.fail(e.value, "%s: expected a list such as %s, got %s", e.name, example, formOf(e.value))
		return nil
	}

	var texts []string
	for _, n := range e.value.Content {
		text, ok := r.literal(entry{name: e.name, value: n})
		switch {
		case !ok:
		case once && slices.Contains(texts, text):
			r.fail(n, "%s: duplicate value %q", e.name, text)
		default:
			texts = append(texts, text)
		}
	}

	if len(e.value.Content) == 0 {
		r.fail(e.value, "%s: must not be empty", e.name)
	}

	return texts
}

// word reads an enum value. Unlike text, it accepts an unquoted null as the word "null".
func (r *reader) word(e entry) string {
	if formOf(e.value) == isNothing && e.value.Value == "null" {
		return "null"
	}

	return r.text(e)
}

// choice reads a value that must be one of two or more choices. It returns "" on error.
func (r *reader) choice(e entry, choices ...string) string {
	text := r.text(e)
	if text == "" || slices.Contains(choices, text) {
		return text
	}

	last := len(choices) - 1
	r.fail(e.value, "%s: unknown value %q; use %s or %s", e.name, text, strings.Join(choices[:last], ", "), choices[last])
	return ""
}
