package draft

import (
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/sample"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// This file infers a piece's type from its sampled values, and checks which types accept them.

var digitsOnly = regexp.MustCompile(`^\d+$`)

// recognizableTypes lists the types that can be recognized from a value's format, narrowest first. A number with a
// leading zero is text. A float has at most 15 digits before the point, because float64 may round a longer number.
var recognizableTypes = []struct {
	kind   value.Kind
	format *regexp.Regexp
}{
	{value.Int64, regexp.MustCompile(`^(0|-?[1-9]\d*)$`)},
	{value.Float64, regexp.MustCompile(`^-?(0|[1-9]\d{0,14})(\.\d+)?([eE][+-]\d+)?$`)},
	{value.Bool, regexp.MustCompile(`^(?i:true|false)$`)},
	{value.UUID, regexp.MustCompile(`^[0-9a-f-]{36}$`)},
	{value.Date, regexp.MustCompile(`^\d{4}-\d\d-\d\d$`)},
	{value.Timestamp, regexp.MustCompile(`^\d{4}-\d\d-\d\d[T ]`)},
	{value.JSON, regexp.MustCompile(`^[{[]`)},
	{value.Text, regexp.MustCompile(``)}, // matches everything
}

// inferType returns the narrowest type that stores all values losslessly.
func (p *piece) inferType(check typeCheck) value.Type {
	values := lists.Filter(p.values, func(v string) bool { return v != "" })
	if len(values) == 0 {
		return value.Type{Kind: value.Text}
	}

	for _, candidate := range recognizableTypes {
		// The JSON string "7" stays a string, although it looks like a number.
		if p.isJSONString && !isStringInJSON(candidate.kind) {
			continue
		}
		t := value.Type{Kind: candidate.kind}
		fits := func(v string) bool { return candidate.format.MatchString(v) && check(t, v) }
		if lists.Every(values, fits) {
			return t
		}
	}
	return value.Type{Kind: value.Bytes}
}

// isStringInJSON reports whether JSON encodes values of this kind as strings.
func isStringInJSON(kind value.Kind) bool {
	return kind == value.UUID || kind == value.Date || kind == value.Timestamp || kind == value.Text
}

// kind returns the kind of the inferred type, and caches it.
func (p *piece) kind() value.Kind {
	if p.inferred == 0 {
		p.inferred = p.inferType(accepts).Kind
	}
	return p.inferred
}

// typeOfValue returns the type for a new column that stores the piece. It is like inferType, but treats numbers as
// Unix times if they look like them and the column has a name such as created_at.
func (p *piece) typeOfValue(columnName string) value.Type {
	check := accepts
	if p.origin == elementID {
		// The piece identifies an element of its Redis key, as a set member does, so 7 and 007 must remain distinct.
		check = acceptsCanonical
	}
	t := p.inferType(check)

	isNamedLikeTime := slices.Contains(timeWords, lastOf(words(columnName)))
	if isNamedLikeTime && t.Kind.IsNumber() && p.areUnixTimes() {
		return value.Type{Kind: value.Timestamp, Unit: p.unitOfTime()}
	}
	return t
}

// convertsTo reports whether a type accepts most of the first sample.MaxKeys values. The rest are checked when init
// dry-runs the generated file.
func (p *piece) convertsTo(t value.Type, check typeCheck) bool {
	return len(p.values) == 0 || p.mostly(func(v string) bool { return check(t, v) })
}

// mostly reports whether more than half of the first sample.MaxKeys values meet a condition.
func (p *piece) mostly(condition func(string) bool) bool {
	values := lists.Head(p.values, sample.MaxKeys)
	return isMajority(len(lists.Filter(values, condition)), len(values))
}

// allMatch reports whether the piece has values, all in the given format.
func (p *piece) allMatch(format *regexp.Regexp) bool {
	return len(p.values) > 0 && lists.Every(p.values, format.MatchString)
}

// A typeCheck is accepts or acceptsCanonical.
type typeCheck func(t value.Type, v string) bool

// accepts reports whether a column of the type can store the value. An empty string becomes NULL.
func accepts(t value.Type, v string) bool {
	if v == "" {
		return true
	}
	if t.Kind != value.Bytes && value.RefuseAsText(v) != nil {
		return false
	}

	// The sample keeps only the start of a long value, which may end inside a JSON document or a character.
	if sample.IsTruncated(v) {
		switch t.Kind {
		case value.JSON:
			return v[0] == '{' || v[0] == '['
		case value.Text:
			wholeCharacters := strings.TrimRight(v, string(utf8.RuneError))
			_, err := t.Convert(wholeCharacters, value.Rules{})
			return err == nil
		}
	}

	_, err := convert(t, v)
	return err == nil
}

// acceptsCanonical is like accepts, but requires the canonical form, such as 7 instead of 007. A mirror (a mapping
// whose Redis keys own their rows) needs it, so that two Redis keys can't refer to the same row.
func acceptsCanonical(t value.Type, v string) bool {
	_, err := t.Key(v)
	return err == nil
}

// calendarRules accept the usual formats of days and hours, as most mappings do.
var calendarRules = value.Rules{Calendar: &value.Calendar{}}

// convert returns the value that would be written to a column.
func convert(t value.Type, v string) (any, error) {
	textTimestamp := value.Type{Kind: value.Timestamp, Unit: value.RFC3339}
	if t == textTimestamp {
		v = completeTimestamp(v)
	}
	return t.Convert(v, calendarRules)
}

// completeTimestamp turns an hour, day or month into a timestamp.
//
// A mapping can't write a day or month to a timestamp column. Reading it as midnight still lets init find
// the column, and then report that it needs custom SQL.
func completeTimestamp(v string) string {
	v = value.NormalizeHour(v)
	if !dayOrMonth.MatchString(v) {
		return v
	}
	date := value.Type{Kind: value.Date}
	day, err := date.Convert(v, calendarRules)
	if err != nil {
		return v
	}
	return value.PlainText(day) + "T00:00"
}
