package config

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"
)

// booleans are other words for true and false, which YAML has taken for text since version 1.2.
var booleans = map[string]string{
	"yes": "; use true", "on": "; use true", "y": "; use true",
	"no": "; use false", "off": "; use false", "n": "; use false",
}

// boolean returns true or false.
func (r *reader) boolean(e entry) bool {
	f := formOf(e.value)
	if f == isBoolean {
		return strings.EqualFold(e.value.Value, "true")
	}

	hint := ""
	if f == isText {
		hint = booleans[strings.ToLower(e.value.Value)]
	}

	r.fail(e.value, "%s: expected true or false, got %s%s", e.name, f, hint)
	return false
}

// integer returns a whole number between two bounds.
func (r *reader) integer(e entry, least, most int) int {
	if formOf(e.value) == isNumber {
		n, err := strconv.Atoi(e.value.Value)
		if err == nil && n >= least && n <= most {
			return n
		}
	}

	r.fail(e.value, "%s: must be an integer from %d to %d", e.name, least, most)
	return 0
}

// duration returns a time of at least that, in whole milliseconds.
func (r *reader) duration(e entry, least time.Duration) time.Duration {
	switch n := e.value; formOf(n) {
	case isNumber:
		r.fail(n, "%s: a duration needs a unit, such as %ss or %sms", e.name, n.Value, n.Value)
		return 0
	case isText:
		d, err := time.ParseDuration(n.Value)
		switch {
		case err != nil:
			r.fail(n, "%s: invalid duration %q; use a value such as %s", e.name, n.Value, timeLike(n.Value))
		case d < least:
			r.fail(n, "%s: must be at least %s", e.name, least)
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

// timeLike returns a time of days or weeks in hours, or other examples.
func timeLike(text string) string {
	if len(text) > 1 {
		n, err := strconv.Atoi(text[:len(text)-1])
		hours := map[byte]int{'d': 24, 'w': 7 * 24}[text[len(text)-1]]
		if err == nil && n > 0 && n < 10_000 && hours > 0 {
			return strconv.Itoa(n*hours) + "h"
		}
	}

	return "500ms, 10s or 1m30s"
}

// share returns a percentage of at least that, as a share from 0 to 1.
func (r *reader) share(e entry, least float64) float64 {
	if f := formOf(e.value); f != isText && f != isNumber {
		r.fail(e.value, "%s: expected a percentage such as 5%%, got %s", e.name, f)
		return 0
	}

	share, err := Share(e.value.Value)
	switch {
	case err != nil:
		r.fail(e.value, "%s: %s", e.name, err)
	case share < least:
		r.fail(e.value, "%s: must be at least %v%%", e.name, 100*least)
	}

	return share
}

// Share reads a percentage such as 5% or 0.1%, from 0% to 100%, and returns it as a share
// from 0 to 1.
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

// literal returns a text, a number, true or false as it is written in the file: what it
// means is up to the column's type.
func (r *reader) literal(e entry) (string, bool) {
	text, err := literalOf(e.value)
	if err != nil {
		r.fail(e.value, "%s: %s", e.name, err)
	}

	return text, err == nil
}

func literalOf(n *node) (string, error) {
	switch f := formOf(n); f {
	case isText, isLines, isNumber, isBoolean:
		return n.Value, nil
	case isNothing:
		return "", errors.New("expected a string, got null; quote the value or remove it")
	default:
		return "", fmt.Errorf("expected a string, got %s", f)
	}
}

// literals returns a list of them, such as the example, each once or as often as it is there.
func (r *reader) literals(e entry, example string, once bool) []string {
	if formOf(e.value) != isList {
		r.fail(e.value, "%s: expected a list such as %s, got %s", e.name, example, formOf(e.value))
		return nil
	}

	var texts []string
	for _, n := range e.value.Content {
		text, err := literalOf(n)
		switch {
		case err != nil:
			r.fail(n, "%s: %s", e.name, err)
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

// word returns one word of a few, of which one is null, which YAML takes for nothing.
func (r *reader) word(e entry) string {
	if formOf(e.value) == isNothing && e.value.Value == "null" {
		return "null"
	}

	text, _ := r.text(e)
	return text
}

// choice returns one of two words, or "".
func (r *reader) choice(e entry, a, b string) string {
	text, ok := r.text(e)
	if !ok || text == a || text == b {
		return text
	}

	r.fail(e.value, "%s: unknown value %q; use %s or %s", e.name, text, a, b)
	return ""
}
