package draft

import (
	"regexp"
	"strconv"
	"unicode/utf8"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/sample"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// A role says where in an entry a piece comes from.
type role int

const (
	keyPart    role = iota // a placeholder in the name of the Redis key
	entryPart              // a placeholder in a hash field's name, a member or a list element
	namedField             // a field of a hash or stream entry, or a path into JSON
	wholeValue             // a string, score, size or document
	position               // a list index or a stream entry's ID, which no column has to store
	tally                  // the constant 1, which counts entries
)

// A piece is anything in an entry that can fill a column.
type piece struct {
	role   role
	field  string       // its name in the mapping
	name   string       // the name of its column, if the user or Redis provides one
	values []string     // from the sample
	kind   value.Kind   // the narrowest that stores all values
	column *tableColumn // nil until the piece is bound
}

// maxValues limits the sampled values of a piece.
const maxValues = 2000

func newPiece(r role, field, name string, values []string) *piece {
	values = lists.Head(values, maxValues)
	return &piece{role: r, field: field, name: name, values: values, kind: narrowestKind(values)}
}

func (p *piece) isPart() bool { return p.role == keyPart || p.role == entryPart }

func (p *piece) isBound() bool { return p.column != nil }

// source returns the column setting that reads the piece.
func (p *piece) source() string {
	if p.role == tally {
		return "constant: 1"
	}
	return "field: " + scalar(p.field)
}

// describe names the piece in a question.
func (p *piece) describe() string {
	name := quote(p.field)
	switch {
	case p.role == tally:
		return "the number of entries"
	case p.field == ".":
		return "the whole value as JSON"
	case p.isPart():
		name = "{" + p.field + "}"
	}
	if len(p.values) == 0 {
		return name
	}
	return name + " (such as " + quote(p.values[0]) + ")"
}

var textType = value.Type{Kind: value.Text}

// formats lists the kinds that a value's format reveals, narrowest first. A number with a leading zero is text. A float
// has at most 15 digits before the point, because float64 may round a longer number.
var formats = []struct {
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

func narrowestKind(values []string) value.Kind {
	values = lists.Filter(values, func(v string) bool { return v != "" })
	if len(values) == 0 {
		return value.Text
	}
	for _, f := range formats {
		hasFormat := func(v string) bool { return f.format.MatchString(v) && accepts(value.Type{Kind: f.kind}, v) }
		if lists.Every(values, hasFormat) {
			return f.kind
		}
	}
	return value.Bytes
}

// calendarRules accept the usual formats of days and hours, as most mappings do.
var calendarRules = value.Rules{Calendar: &value.Calendar{}}

// accepts reports whether a type can store a sampled value. An empty string can become NULL.
func accepts(t value.Type, v string) bool {
	switch {
	case v == "" || t.Kind == value.Bytes:
		return true
	case value.RefuseAsText(v) != nil:
		return false
	case sample.IsTruncated(v): // it may end inside a document or a character
		return t.Kind == value.JSON || (t.Kind == value.Text && utf8.ValidString(v[:1]) && v[0] != 0)
	}
	_, err := t.Convert(v, calendarRules)
	return err == nil
}

// convert returns what a column would store for a part. Only a name can spell an hour as 2026010215.
func (p *piece) convert(c tableColumn, v string) (any, error) {
	t := p.typeFor(c)
	if t == (value.Type{Kind: value.Timestamp}) {
		v = value.NormalizeHour(v)
	}
	return t.Convert(v, calendarRules)
}

// mostly reports whether more than half of the first values meet a condition. A few strays, such as pv:total among
// pv:2026-01-02, shouldn't rule out a column.
func (p *piece) mostly(holds func(string) bool) bool {
	values := lists.Head(p.values, sample.MaxKeys)
	return 2*len(lists.Filter(values, holds)) > len(values)
}

// fits reports whether a column can store the piece.
func (p *piece) fits(c tableColumn) bool {
	t := p.typeFor(c)
	if t.Kind == value.Timestamp && p.holdsHours() {
		return true
	}
	return len(p.values) == 0 || p.mostly(func(v string) bool { return accepts(t, v) })
}

func (p *piece) holdsHours() bool {
	return p.isPart() && p.mostly(func(v string) bool { return value.NormalizeHour(v) != v })
}

var compactDay = regexp.MustCompile(`^20\d\d(0[1-9]|1[0-2])[0-3]\d$`)

// typeFor returns the type with which a column reads the piece. That is the column's own type, adapted to the format
// of the values in Redis.
func (p *piece) typeFor(c tableColumn) value.Type {
	t := c.Type
	switch {
	case t.Kind == 0, // the column accepts any type
		t.Kind == value.Int64 && p.kind == value.Bool,
		t.Kind == value.Text && p.kind == value.JSON && p.role == namedField,
		(t.Kind == value.Decimal || t.Kind == value.Float64) && p.kind == value.Int64 && p.isPart():
		return value.Type{Kind: p.kind}
	case t.Kind == value.Date:
		t.IsCompact = p.mostly(compactDay.MatchString)
	case t.Kind == value.Timestamp && !p.holdsHours():
		t.Unit = p.unitOfTime()
	}
	return t
}

// typesFor returns the answers for "type". There are two if an existing text column gets a Unix time or a compact day,
// because the application may store either that or a readable time.
func (p *piece) typesFor(c tableColumn) []choice {
	typeAs := func(kind value.Kind) string {
		return scalar(p.typeFor(tableColumn{Type: value.Type{Kind: kind}}).String())
	}
	unchanged := choice{"text", "stored as in Redis"}
	switch {
	case c.Type != textType || c.Declared == "" || isID(c.Name):
	case p.mostly(compactDay.MatchString):
		return []choice{{typeAs(value.Date), "converted to a date such as 2026-01-02"}, unchanged}
	case p.unitOfTime() != value.RFC3339:
		return []choice{{typeAs(value.Timestamp), "converted to a date and time"}, unchanged}
	}
	return []choice{{answer: scalar(p.typeFor(c).String())}}
}

// unitOfTime returns the unit in which the values are Unix times of this century, or else value.RFC3339.
func (p *piece) unitOfTime() value.Unit {
	const year2001, year2096 = 1e9, 4e9
	perSecond := 1.0
	for _, unit := range []value.Unit{value.Seconds, value.Millis, value.Micros, value.Nanos} {
		isInRange := func(v string) bool {
			n, err := strconv.ParseFloat(v, 64)
			return err == nil && n >= year2001*perSecond && n < year2096*perSecond
		}
		if p.mostly(isInRange) {
			return unit
		}
		perSecond *= 1000
	}
	return value.RFC3339
}
