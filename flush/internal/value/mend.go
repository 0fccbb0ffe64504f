package value

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// nothings are texts that programs write for a missing value.
var nothings = []string{"null", "none", "nil", "undefined", "nan", "nat", "inf", "infinity"}

const (
	mendAny     = "correct it, or use the type text"
	mendBool    = "use the type bool"
	mendRound   = "set scale: round, or "
	mendCompact = "use the type " + compactDate
)

// mend says how to store a value that the type refuses. It names settings as the file of a job
// does.
func (t Type) mend(s string) string {
	switch t.Kind {
	case Text:
		return "use the type bytes, or set invalid: replace"
	case JSON:
		return mendJSON(s)
	}
	word := strings.TrimLeft(strings.ToLower(s), "+-")
	switch {
	case s == "":
		return "write a value, or set empty: null"
	case slices.Contains(nothings, word), strings.HasPrefix(s, "0000-00-00"):
		return fmt.Sprintf("write a value, or set nulls: [%s]", quote(s))
	case s != strings.TrimSpace(s):
		return "remove the space or line end around it"
	}
	switch t.Kind {
	case Timestamp:
		return t.mendTimestamp(s)
	case Date:
		if addDashes(s) != s {
			return mendCompact
		}
		if _, err := toMoment(s, nil); err == nil {
			return "write the day alone, or use the type timestamp"
		}
	case Int64, Uint64, Decimal, Float64:
		return t.mendNumber(s)
	case Bool:
		return "write true or false, or use another type"
	}
	return mendAny
}

// fitMend removes from a remedy what the column can't have.
func (r Rules) fitMend(mend string) string {
	switch {
	case r.IsKey:
		mend, _, _ = strings.Cut(strings.TrimPrefix(mend, mendRound), ", or set ")
	case r.IsMerged && (mend == mendAny || mend == mendBool):
		return "correct it"
	}
	return mend
}

// mendJSON looks at the place where the text stops being JSON.
func mendJSON(s string) string {
	var e *json.SyntaxError
	var v json.RawMessage
	if err := json.Unmarshal([]byte(s), &v); !errors.As(err, &e) || e.Offset < 1 || e.Offset > int64(len(s)) {
		return mendAny
	}
	rest := s[e.Offset-1:]
	begins := func(word string) bool { return strings.HasPrefix(rest, word) }
	switch {
	case begins("NaN"), begins("Infinity"):
		return "JSON has no NaN and no Infinity, so write null"
	case slices.ContainsFunc([]string{"'", "None", "True", "False"}, begins):
		return "it looks like Python's repr, so use json.dumps"
	}
	return mendAny
}

func (t Type) mendNumber(s string) string {
	n, err := parseNumber(s, nil)
	_, notBool := toBool(s)
	switch {
	case err != nil && strings.Contains(s, ","):
		return "write a point before the fraction, and nothing between thousands"
	case err != nil && notBool == nil:
		return mendBool
	case err != nil || t.Kind == Float64:
		return mendAny
	case t.Kind != Decimal:
		return "use a type that holds it, such as decimal(p,s)"
	case len(n.digits)-n.point > t.Scale:
		return mendRound + "use a decimal(p,s) with a larger s"
	}
	return "use a decimal(p,s) with a larger p"
}

func (t Type) mendTimestamp(s string) string {
	if n, err := parseNumber(s, nil); err == nil {
		if likely := n.likelyUnit(); likely != RFC3339 && likely != t.Unit {
			return fmt.Sprintf("it looks like the type timestamp(%s)", likely)
		}
	} else if _, err := toMoment(s, nil); err == nil {
		return "use the type timestamp"
	} else if _, err := t.toTimestamp(s, new(Calendar)); err == nil {
		return "give the column a zone, such as zone: UTC, which also reads this spelling"
	}
	return mendAny
}
