package draft

import (
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/sample"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// This file infers a piece's type from its sampled values, and decides which columns can store them.

// calendarRules accept the usual formats of days and hours, as most mappings do.
var calendarRules = value.Rules{Calendar: &value.Calendar{}}

// accepts reports whether a column of the type can store the value. An empty string becomes NULL.
func accepts(t value.Type, v string) bool {
	switch {
	case v == "":
		return true
	case t.Kind != value.Bytes && value.RefuseAsText(v) != nil:
		return false
	case sample.IsTruncated(v) && t.Kind == value.JSON:
		return v[0] == '{' || v[0] == '['
	case sample.IsTruncated(v) && t.Kind == value.Text: // the sample may end in the middle of a character
		_, err := t.Convert(strings.TrimRight(v, string(utf8.RuneError)), value.Rules{})
		return err == nil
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

// A typeCheck is accepts or acceptsCanonical.
type typeCheck func(t value.Type, v string) bool

// convert returns the value that would be written to a column.
func convert(t value.Type, v string) (any, error) {
	parsesTimestampText := t == value.Type{Kind: value.Timestamp} // a type for Unix times would have a Unit
	if !parsesTimestampText {
		return t.Convert(v, calendarRules)
	}
	v = value.NormalizeHour(v)
	// A mapping can't write a day or month to a timestamp column. Reading it as midnight still lets init find the column,
	// and then report that it needs custom SQL.
	if dayOrMonth.MatchString(v) {
		if day, err := (value.Type{Kind: value.Date}).Convert(v, calendarRules); err == nil {
			v = value.PlainText(day) + "T00:00"
		}
	}
	return t.Convert(v, calendarRules)
}

// allMatch reports whether the piece has values, all in the given format.
func (p *piece) allMatch(format *regexp.Regexp) bool {
	return len(p.values) > 0 && lists.Every(p.values, format.MatchString)
}

var (
	// compactDay matches 20260102. calendar also matches 2026-01-02, 2026010215, 2026-01 and 2026-W01.
	compactDay   = regexp.MustCompile(`^20\d\d(0[1-9]|1[0-2])[0-3]\d$`)
	calendar     = regexp.MustCompile(`^20\d\d([-/_]?(0[1-9]|1[0-2])[-/_]?[0-3]\d([-T _]?[0-2]\d([0-5]\d)?)?|[-/_](0[1-9]|1[0-2]|W\d\d))$`)
	dayAndTime   = regexp.MustCompile(`^\d{4}[-/]\d\d[-/]\d\d[T ]`)
	dayOrMonth   = regexp.MustCompile(`^20\d\d(-\d\d|[-/]?\d\d[-/]?\d\d)$`)
	yearAndMonth = regexp.MustCompile(`^20\d\d-\d\d$`)
	digitsOnly   = regexp.MustCompile(`^\d+$`)
)

// isCalendar reports whether the values are days, hours, weeks or months.
func (p *piece) isCalendar() bool { return p.allMatch(calendar) }

func (p *piece) areUnixTimes() bool { return p.unitOfTime() != notUnixTime }

func (p *piece) areTimes() bool { return p.areUnixTimes() || p.allMatch(dayAndTime) }

// suits reports whether the column is intended for such values. A text column can store a number, but doesn't suit it.
func (p *piece) suits(c tableColumn) bool {
	switch kind := p.kind(); {
	case p.areTimes():
		return isTime(c) || slices.Contains(timeWords, lastOf(stems(c.Name)))
	case kind.IsNumber():
		return isPlainNumber(c) || c.Type.Kind.IsNumber() && lastOf(words(c.Name)) == "time" // such as response_time
	case kind == value.JSON:
		return c.Type.Kind == value.JSON || c.Type.Kind == value.Text && hasAny(stems("data payload json body content value"), stems(c.Name))
	default:
		return !isTime(c) && (c.Type.Kind == kind || c.Type.Kind == anyKind)
	}
}

// convertsTo reports whether a type accepts most of the first values. The dry run checks the rest.
func (p *piece) convertsTo(t value.Type, check typeCheck) bool {
	return len(p.values) == 0 || p.mostly(func(v string) bool { return check(t, v) })
}

// mostly reports whether more than half of the first values meet a condition.
func (p *piece) mostly(condition func(string) bool) bool {
	values := lists.Head(p.values, sample.MaxKeys)
	return isMajority(len(lists.Filter(values, condition)), len(values))
}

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
	{value.Text, regexp.MustCompile(``)},
}

// inferType returns the narrowest type that stores all values losslessly.
func (p *piece) inferType(check typeCheck) value.Type {
	values := slices.DeleteFunc(slices.Clone(p.values), func(v string) bool { return v == "" })
	if len(values) == 0 {
		return value.Type{Kind: value.Text}
	}
	for _, e := range recognizableTypes {
		t := value.Type{Kind: e.kind}
		// The JSON string "7" stays a string. Only the types that JSON encodes as strings apply to it.
		if p.isJSONString && !slices.Contains([]value.Kind{value.UUID, value.Date, value.Timestamp, value.Text}, e.kind) {
			continue
		}
		if lists.Every(values, func(v string) bool { return e.format.MatchString(v) && check(t, v) }) {
			return t
		}
	}
	return value.Type{Kind: value.Bytes}
}

// kind returns the kind of the inferred type, and caches it.
func (p *piece) kind() value.Kind {
	if p.inferred == 0 {
		p.inferred = p.inferType(accepts).Kind
	}
	return p.inferred
}

// into maps the piece to a non-key column.
func (p *piece) into(c tableColumn) column {
	return column{name: c.Name, typ: typeFor(p, c, accepts), from: p}
}

// intoKey maps the piece to a key column.
func (p *piece) intoKey(c tableColumn) column {
	t := typeFor(p, c, acceptsCanonical)
	if t == c.Type && (t.Kind == value.Decimal || t.Kind == value.Float64) { // such as an ID declared as NUMERIC
		t = value.Type{Kind: value.Int64}
	}
	return column{name: c.Name, typ: t, from: p, isKey: true}
}

// typeOfValue is like inferType, but treats numbers with a name such as created_at as Unix times.
func (p *piece) typeOfValue(name string) value.Type {
	check := accepts
	if p.origin == elementID {
		check = acceptsCanonical
	}
	t := p.inferType(check)
	if unit := p.unitOfTime(); unit != notUnixTime && t.Kind.IsNumber() && slices.Contains(timeWords, lastOf(words(name))) {
		return value.Type{Kind: value.Timestamp, Unit: unit}
	}
	return t
}

// notUnixTime is the unit of values that aren't Unix times. RFC3339 is the only unit that stands for text.
const notUnixTime = value.RFC3339

// unitOfTime returns the unit in which most values are plausible Unix times, or notUnixTime if there is none.
func (p *piece) unitOfTime() value.Unit {
	if p.isCalendar() || lastOf(words(p.name)) == "id" { // the hour 2026010215 and a snowflake ID look like Unix times
		return notUnixTime
	}
	perSecond := 1.0
	// The units are seconds, milliseconds, microseconds and nanoseconds, in that order.
	for unit := value.Seconds; unit <= value.Nanos; unit++ {
		if unit == value.Nanos && p.isPartOfName() {
			break // a 19-digit number in a name can't be told from a snowflake ID
		}
		inRange := func(v string) bool {
			n, _ := strconv.ParseFloat(v, 64)
			return isUnixTime(n, perSecond)
		}
		if p.mostly(inRange) {
			return unit
		}
		perSecond *= 1000
	}
	return notUnixTime
}

func isUnixTime(n, unitsPerSecond float64) bool {
	const year2001, year2096 = 1e9, 4e9
	return n >= year2001*unitsPerSecond && n < year2096*unitsPerSecond
}

// canStore reports whether a column can store a piece.
func canStore(p *piece, c tableColumn) bool { return p.convertsTo(p.into(c).typ, accepts) }

// canStoreAsKey reports whether a column can store a piece as part of the row key, which may require the canonical form.
func canStoreAsKey(f facts, p *piece, c tableColumn) bool {
	t := p.intoKey(c).typ
	if needsCanonicalForm(f, p) && !p.isCalendar() { // checkTableMapping reports dates that need converting
		return p.convertsTo(t, acceptsCanonical)
	}
	return p.convertsTo(t, accepts)
}

// needsCanonicalForm reports whether a part must be in canonical form, because its Redis key is copied rather than consumed.
func needsCanonicalForm(f facts, p *piece) bool {
	return p.origin == partOfKeyName && !f.As.takes() && !f.names.isSet()
}

// typeFor returns the config file type for writing a piece to a column.
func typeFor(p *piece, c tableColumn, check typeCheck) value.Type {
	switch kind := c.Type.Kind; {
	case isDay(c) && p.allMatch(compactDay):
		return value.Type{Kind: value.Date, IsCompact: true}
	case kind == value.Timestamp, isTime(c) && p.areUnixTimes():
		return value.Type{Kind: value.Timestamp, Unit: p.unitOfTime()}
	case kind == anyKind,
		kind == value.Int64 && p.kind() == value.Bool,               // booleans in an integer column
		kind == value.Text && p.isField() && p.kind() == value.JSON: // JSON in a text column
		return p.inferType(check)
	case kind == value.Int64 && p.kind() == value.Text && p.allMatch(digitsOnly): // leading zeros, or too large for int64
		overflows := slices.ContainsFunc(p.values, func(v string) bool { return !accepts(c.Type, v) })
		if overflows {
			return value.Type{Kind: value.Uint64}
		}
	}
	return c.Type
}
