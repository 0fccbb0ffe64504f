package value

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// nullWords are texts that programs write for a missing value.
var nullWords = []string{"null", "none", "nil", "undefined", "nan", "nat", "inf", "infinity"}

const (
	hintAny     = "correct it, or use the type text"
	hintCompact = "use the type " + compactDate
)

// hintValue suggests how to store a value that the type rejects. It uses the setting names of the config file.
func (t Type) hintValue(s string, r Rules) string {
	switch t.Kind {
	case Text:
		return r.orSet("use the type bytes", "invalid: replace")
	case JSON:
		return hintJSON(s, r)
	}
	word := strings.TrimLeft(strings.ToLower(s), "+-")
	switch {
	case s == "":
		return r.orSet("write a value", "empty: null")
	case slices.Contains(nullWords, word), strings.HasPrefix(s, "0000-00-00"): // MySQL's zero date
		return r.orSet("write a value", "nulls: ["+quote(s)+"]")
	case s != strings.TrimSpace(s):
		return "remove the surrounding whitespace"
	}
	switch t.Kind {
	case Timestamp:
		return t.hintTimestamp(s, r)
	case Date:
		if isCompactDate(s) {
			return hintCompact
		}
		if _, err := parseRFC3339(s, nil); err == nil {
			return "write the date without a time, or use the type timestamp"
		}
	case Int64, Uint64, Decimal, Float64:
		return t.hintNumber(s, r)
	case Bool:
		return "write true or false, or use another type"
	}
	return r.offerType(hintAny)
}

// orSet appends a setting as an alternative to the advice. Key columns don't support these settings.
func (r Rules) orSet(advice, setting string) string {
	if r.IsKey {
		return advice
	}
	return advice + ", or set " + setting
}

// offerType returns advice that suggests another column type. For a column with a merge setting, which that type may
// not support, it returns generic advice instead.
func (r Rules) offerType(advice string) string {
	if r.IsMerged && !r.IsKey {
		return "correct it"
	}
	return advice
}

// hintJSON suggests a fix for invalid JSON, based on the text at the position of the syntax error.
func hintJSON(s string, r Rules) string {
	var e *json.SyntaxError
	var v json.RawMessage
	if err := json.Unmarshal([]byte(s), &v); !errors.As(err, &e) {
		return r.offerType(hintAny)
	}
	if e.Offset < 1 || e.Offset > int64(len(s)) {
		return r.offerType(hintAny)
	}
	rest := s[e.Offset-1:] // Offset counts the offending byte
	begins := func(word string) bool { return strings.HasPrefix(rest, word) }
	switch {
	case begins("NaN"), begins("Infinity"):
		return "JSON has no NaN and no Infinity, so write null"
	case slices.ContainsFunc([]string{"'", "None", "True", "False"}, begins):
		return "it looks like Python's repr, so use json.dumps"
	}
	return r.offerType(hintAny)
}

func (t Type) hintNumber(s string, r Rules) string {
	n, err := parseNumber(s, nil)
	if err != nil {
		return hintNotNumber(s, r)
	}
	exceedsScale := !r.Round && n.decimalPlaces() > t.Scale
	switch {
	case t.Kind == Float64:
		return r.offerType(hintAny)
	case t.Kind != Decimal:
		return "use a type that holds it, such as decimal(p,s)"
	case exceedsScale && r.IsKey:
		return "use a decimal(p,s) with a larger s"
	case exceedsScale:
		return "set scale: round, or use a decimal(p,s) with a larger s"
	}
	return "use a decimal(p,s) with a larger p"
}

func hintNotNumber(s string, r Rules) string {
	if strings.Contains(s, ",") {
		return "use a decimal point and no thousands separators"
	}
	if _, err := toBool(s); err == nil {
		return r.offerType("use the type bool")
	}
	return r.offerType(hintAny)
}

func (t Type) hintTimestamp(s string, r Rules) string {
	if n, err := parseNumber(s, nil); err == nil {
		if likely := n.likelyUnit(); likely != noUnit && likely != t.Unit {
			return fmt.Sprintf("it looks like the type timestamp(%s)", likely)
		}
		return r.offerType(hintAny)
	}
	if _, err := parseRFC3339(s, nil); err == nil {
		return "use the type timestamp"
	}
	// Setting a zone gives the column a Calendar, and any Calendar enables extra formats such as 2026/12/25 18:30.
	if _, err := t.toTimestamp(s, new(Calendar)); err == nil {
		return "give the column a zone, such as zone: UTC, which also reads this format"
	}
	return r.offerType(hintAny)
}
