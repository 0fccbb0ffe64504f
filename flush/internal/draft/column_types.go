package draft

import (
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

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
