package draft

import (
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// This file decides which columns of an existing table can store a piece, and which "type" the config file
// gives them.
//
// There are two checks of a value against a type. accepts allows any text that converts to the type. acceptsCanonical
// allows only one spelling of each value, its canonical form: 7, for example, but not 007.

// into maps the piece to a non-key column.
func (p *piece) into(c tableColumn) column {
	return column{name: c.Name, typ: typeFor(p, c, accepts), from: p}
}

// intoKey maps the piece to a key column.
func (p *piece) intoKey(c tableColumn) column {
	t := typeFor(p, c, acceptsCanonical)
	// An ID is mapped as an integer even if its column is declared as NUMERIC or a float.
	isDeclaredType := t == c.Type
	if isDeclaredType && (t.Kind == value.Decimal || t.Kind == value.Float64) {
		t = value.Type{Kind: value.Int64}
	}
	return column{name: c.Name, typ: t, from: p, isKey: true}
}

// typeFor returns the config file type for writing a piece to a column. That is the declared type, except in cases
// such as these:
//
//	Value in Redis        Column           Type
//	20260102              day DATE         compact date
//	1767225600            created_at TEXT  timestamp in seconds
//	true                  active INTEGER   bool
//	18446744073709551615  hash BIGINT      uint64
func typeFor(p *piece, c tableColumn, check typeCheck) value.Type {
	switch {
	case isDay(c) && p.allMatch(compactDay):
		return value.Type{Kind: value.Date, IsCompact: true}
	case c.Type.Kind == value.Timestamp || (isTime(c) && p.areUnixTimes()):
		return value.Type{Kind: value.Timestamp, Unit: p.unitOfTime()}
	case keepsInferredType(p, c):
		return p.inferType(check)
	case overflowsInt64(p, c):
		return value.Type{Kind: value.Uint64}
	}
	return c.Type
}

// keepsInferredType reports whether the sampled values determine the type, instead of the column.
func keepsInferredType(p *piece, c tableColumn) bool {
	switch c.Type.Kind {
	case anyKind: // an untyped column
		return true
	case value.Int64:
		return p.kind() == value.Bool
	case value.Text:
		return p.isField() && p.kind() == value.JSON
	}
	return false
}

// overflowsInt64 reports whether an integer column would receive a number that is too large for int64.
func overflowsInt64(p *piece, c tableColumn) bool {
	if c.Type.Kind != value.Int64 {
		return false
	}
	// Digits are inferred to be text if they are too large, but also if they only have leading zeros.
	areDigitsAsText := p.kind() == value.Text && p.allMatch(digitsOnly)
	isRejected := func(v string) bool { return !accepts(c.Type, v) }
	return areDigitsAsText && slices.ContainsFunc(p.values, isRejected)
}

// canStore reports whether a column can store a piece.
func canStore(p *piece, c tableColumn) bool { return p.convertsTo(p.into(c).typ, accepts) }

// canStoreAsKey reports whether a column can store a piece as part of the row key.
func canStoreAsKey(f facts, p *piece, c tableColumn) bool {
	t := p.intoKey(c).typ
	// A date in another form is accepted here, and checkTableMapping later reports that it needs converting.
	if needsCanonicalForm(f, p) && !p.isCalendar() {
		return p.convertsTo(t, acceptsCanonical)
	}
	return p.convertsTo(t, accepts)
}

// needsCanonicalForm reports whether a key column must reject 007 as a spelling of 7. A Redis key that is copied as a
// whole owns its rows, so post:7 and post:007 must not share one.
func needsCanonicalForm(f facts, p *piece) bool {
	copiesWholeKeys := !f.As.takes() && !f.hasNamedEntries()
	return copiesWholeKeys && p.origin == partOfKeyName
}

// suits reports whether the column is intended for such values. A text column can store a number, but doesn't suit it.
func (p *piece) suits(c tableColumn) bool {
	kind := p.kind()
	declared := c.Type.Kind
	switch {
	case p.areTimes():
		isNamedLikeTime := slices.Contains(timeWords, lastOf(stems(c.Name)))
		return isTime(c) || isNamedLikeTime
	case kind.IsNumber():
		isDuration := declared.IsNumber() && lastOf(words(c.Name)) == "time" // such as response_time
		return isPlainNumber(c) || isDuration
	case kind == value.JSON:
		isNamedLikeDocument := hasAny(stems("data payload json body content value"), stems(c.Name))
		return declared == value.JSON || (declared == value.Text && isNamedLikeDocument)
	}
	return !isTime(c) && (declared == kind || declared == anyKind)
}
