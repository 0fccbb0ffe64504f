package draft

import (
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// isCut reports whether the sample has only the beginning of a value.
func isCut(v string) bool { return len(v) >= maxBytes }

// accepts reports whether a column of the type can take the value. An empty text becomes NULL.
func accepts(t value.Type, v string, inKey bool) bool {
	var err error
	switch {
	case inKey:
		_, err = t.Key(v)
	case v == "":
	case isCut(v) && t.Kind == value.JSON:
		return v[0] == '{' || v[0] == '['
	case isCut(v) && t.Kind == value.Text: // the cut may be inside a character
		_, err = t.Convert(strings.TrimRight(v, string(utf8.RuneError)), value.Rules{})
	default:
		_, err = t.Convert(v, value.Rules{})
	}
	return err == nil
}

// misfits returns the values that a column of the type can't take.
func (p *piece) misfits(t value.Type, inKey bool) []string {
	return slices.DeleteFunc(slices.Clone(p.values), func(v string) bool { return accepts(t, v, inKey) })
}

// evidentTypes are the types that a value shows by its spelling. A number with a leading zero is a text.
var evidentTypes = []struct {
	kind     value.Kind
	spelling *regexp.Regexp
}{
	{value.Int64, regexp.MustCompile(`^(0|-?[1-9]\d*)$`)},
	{value.Float64, regexp.MustCompile(`^-?(0|[1-9]\d{0,14})(\.\d+)?([eE][+-]\d+)?$`)},
	{value.Bool, regexp.MustCompile(`^(?i:true|false)$`)},
	{value.UUID, regexp.MustCompile(`^[0-9a-f-]{36}$`)},
	{value.Date, regexp.MustCompile(`^\d{4}-\d\d-\d\d$`)},
	{value.Timestamp, regexp.MustCompile(`^\d{4}-\d\d-\d\d[T ]`)},
	{value.JSON, regexp.MustCompile(`^[{[]`)},
	{value.Text, regexp.MustCompile(``)},
}

// inferType returns the narrowest type that takes all values without a loss.
func (p *piece) inferType(inKey bool) value.Type {
	values := slices.DeleteFunc(slices.Clone(p.values), func(v string) bool { return v == "" })
	if len(values) == 0 {
		return value.Type{Kind: value.Text}
	}
	for _, e := range evidentTypes {
		t := value.Type{Kind: e.kind}
		if p.isText && !slices.Contains([]value.Kind{value.UUID, value.Date, value.Timestamp, value.Text}, e.kind) {
			continue
		}
		if !slices.ContainsFunc(values, func(v string) bool { return !e.spelling.MatchString(v) || !accepts(t, v, inKey) }) {
			return t
		}
	}
	return value.Type{Kind: value.Bytes}
}

// unitOfTimes returns the unit in which most values are times of the years 2001 to 2096, or RFC3339.
func (p *piece) unitOfTimes() value.Unit {
	for unit, scale := value.Seconds, 1.0; unit <= value.Nanos; unit, scale = unit+1, scale*1000 {
		times := 0
		for _, v := range p.values {
			if n, _ := strconv.ParseFloat(v, 64); n >= 1e9*scale && n < 4e9*scale {
				times++
			}
		}
		if times > len(p.values)/2 {
			return unit
		}
	}
	return value.RFC3339
}

// typeFor returns the type with which a column takes the most values, and whether these are more than half.
func (p *piece) typeFor(column value.Type, inKey bool) (best value.Type, fits bool) {
	types := []value.Type{column}
	switch column.Kind {
	case 0:
		types[0] = p.inferType(inKey)
	case value.Int64:
		if types = append(types, value.Type{Kind: value.Uint64}); p.inferType(inKey).Kind == value.Bool {
			types[0].Kind = value.Bool
		}
	case value.Decimal, value.Float64:
		if inKey {
			types[0] = value.Type{Kind: value.Int64}
		}
	case value.Timestamp:
		types[0].Unit = p.unitOfTimes()
	case value.Date:
		types = append(types, value.Type{Kind: value.Date, IsCompact: true})
	}
	best = slices.MinFunc(types, func(a, b value.Type) int { return len(p.misfits(a, inKey)) - len(p.misfits(b, inKey)) })
	misfits := len(p.misfits(best, inKey))
	return best, misfits == 0 || 2*misfits < len(p.values)
}
