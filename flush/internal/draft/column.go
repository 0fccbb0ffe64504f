package draft

import (
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// A column is one entry under "key" or "columns" in the generated file, such as
//
//	view_count: {type: int64, field: views, merge: add}
//
// Its value comes from a piece in Redis, a constant or the worker's clock.
type column struct {
	name  string
	typ   value.Type
	merge value.Merge
	isKey bool // the column is part of the row key, so it can't be NULL

	from         *piece // the source in Redis, if any
	constant     string // the "constant" setting, if any
	defaultValue string // the "default" setting, if any
	needsSQL     bool   // there is no source, because only custom SQL can generate the value
}

// defaultNow is the "default" setting that writes the time of the flush.
const defaultNow = "now"

func (c column) isFromRedis() bool { return c.from != nil }

func (c column) isConstant() bool { return c.constant != "" }

func (c column) isFromClock() bool { return c.defaultValue == defaultNow }

// isFromPartOfName reports whether the source is a part of the name of a Redis key, field or member. Values can have
// parts too, which only piece.isPart includes.
func (c column) isFromPartOfName() bool { return c.isFromRedis() && c.from.isPartOfName() }

func (c column) isFromField() bool { return c.isFromRedis() && c.from.isField() }

// isFromKeyName is narrower than isFromPartOfName: the part must be in the name of the Redis key itself, and not in
// that of a field or member.
func (c column) isFromKeyName() bool { return c.isFromRedis() && c.from.origin == partOfKeyName }

// convertsUnixTimes reports whether numbers from Redis, such as 1767225600, are written as timestamps.
func (c column) convertsUnixTimes() bool {
	return c.typ.Kind == value.Timestamp && c.typ.Unit != value.RFC3339
}

func hasColumn(columns []column, name string) bool {
	return slices.ContainsFunc(columns, func(c column) bool { return c.name == name })
}

func usesPiece(columns []column, p *piece) bool {
	_, ok := columnFilledBy(columns, p)
	return ok
}

// columnFilledBy returns the first column whose source is the piece.
func columnFilledBy(columns []column, p *piece) (column, bool) {
	for _, c := range columns {
		if c.from == p {
			return c, true
		}
	}
	return column{}, false
}

// truncatesID reports whether a text column would receive only the end of an ID, such as the 01 of device-01.
// A day, hour, week or month (isCalendar) is complete without the word before it.
func (c column) truncatesID() bool {
	return c.isFromRedis() && c.typ.Kind == value.Text && c.from.hasWordPrefix() && !c.from.isCalendar()
}

// hasTextIDs reports whether the IDs are neither numbers nor dates, and so are unlikely to match a row by chance.
func (c column) hasTextIDs() bool {
	return c.isFromRedis() && !c.from.allMatch(digitsOnly) && !c.from.isCalendar()
}

// isNumericPart reports whether the source is a part that holds plain numbers.
func (c column) isNumericPart() bool {
	return c.isFromRedis() && c.from.isPart() && c.from.allMatch(digitsOnly) && !c.from.isCalendar()
}

// holdsTimes reports whether the column receives timestamps, including numeric Unix times.
func (c column) holdsTimes() bool {
	holdsUnixTimes := c.typ.Kind.IsNumber() && c.isFromRedis() && c.from.areTimes()
	return c.typ.Kind == value.Timestamp || holdsUnixTimes
}

// hasAmounts reports whether the column receives numbers other than IDs and times.
func (c column) hasAmounts() bool {
	if !value.MayBeTotal(c.name, c.typ) {
		return false
	}
	// A number without a source in Redis, such as the constant 1 that counts entries, is an amount.
	if !c.isFromRedis() {
		return true
	}
	isID := c.from.isPartOfName() || c.from.origin == elementID // a list position or stream entry ID
	return !isID && !c.from.areTimes()
}

// neverDecreases reports whether the column is named like a counter that only increases, or a last-seen time. The column
// must have a piece.
func (c column) neverDecreases() bool {
	if c.holdsTimes() {
		return hasAny(stems("last seen updated"), stems(c.name))
	}
	isNegative := func(v string) bool { return strings.HasPrefix(v, "-") }
	return isMonotonicName(c.name) && !slices.ContainsFunc(c.from.values, isNegative)
}

// withMerge returns an option that gives the column a merge rule. The comment is printed next to the option.
func (c column) withMerge(merge value.Merge, comment string) option[column] {
	c.merge = merge
	return option[column]{value: c, when: comment}
}

// needsDateConversion reports whether a timestamp column would receive days or months, which requires custom SQL.
func (c column) needsDateConversion() bool {
	return c.typ.Kind == value.Timestamp && c.isFromRedis() && c.from.allMatch(dayOrMonth)
}

// isNamedByUser reports whether the user has named a part after its column.
func (c column) isNamedByUser() bool {
	return c.isFromRedis() && c.from.isNamedByUser && foldName(c.from.name) == foldName(c.name)
}

// isNamedInRedis reports whether a name in Redis points to the column. For a field, that is the field's name.
// For a part, it is the preceding word.
func isNamedInRedis(f facts, c column) bool {
	if !c.isFromRedis() || c.truncatesID() {
		return false
	}
	if c.from.isPart() {
		return isNamedByPrecedingWord(f.table, c)
	}
	return c.from.isField() && areEquivalentNames(c.from.plainName(), c.name)
}

// isNamedByPrecedingWord reports whether the word before a part points to the column that the part fills.
func isNamedByPrecedingWord(t *table, c column) bool {
	word := c.from.wordBefore

	// day:2026-01-02 points to the column day.
	if c.from.isCalendar() {
		return areEquivalentNames(word, c.name) && hasAny(periods, stems(c.name))
	}

	// post:7 points to posts.id. Counters are an exception, since the 7 in views:7 isn't the ID of a view.
	entity := singular(word)
	if t.isOwnID(c.name) {
		return entity == lastOf(t.words) && !slices.Contains(monotonicCounters, entity)
	}

	// user:7 points to user_id.
	if word != "" && ownerOf(c.name) == entity {
		return true
	}

	// slug:hello points to the column slug, if a unique index has it. Naming style and plurals don't matter.
	differsAtMostInStyle := compareNames(word, c.name) >= otherStyle
	return differsAtMostInStyle && t.isInUniqueIndex(c.name)
}

// isNamed reports whether the user or a name in Redis pairs the column with its piece.
func (f facts) isNamed(c column) bool { return c.isNamedByUser() || isNamedInRedis(f, c) }

// isPeriod reports whether a column with a name such as "month" receives dates. The column must have a piece.
func (c column) isPeriod() bool { return c.from.isCalendar() && hasAny(periods, stems(c.name)) }
