package draft

import (
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// A column pairs a table column with the source of its value, which is usually a piece.
type column struct {
	name  string
	typ   value.Type
	from  *piece // nil if the worker or the database fills it
	merge value.Merge
	isKey bool // the column is part of the row key, so it can't be NULL

	fallback string // the column's "default" setting, or ""
	constant string // the column's "constant" setting, or ""
	needsSQL bool   // only custom SQL can generate the value
}

func (c column) isFromField() bool { return c.from != nil && c.from.isField() }

func (c column) isFromKeyName() bool { return c.from != nil && c.from.origin == partOfKeyName }

func (c column) convertsUnixTimes() bool {
	return c.typ.Kind == value.Timestamp && c.typ.Unit != value.RFC3339
}

func hasColumn(columns []column, name string) bool {
	return slices.ContainsFunc(columns, func(c column) bool { return c.name == name })
}

func usesPiece(columns []column, p *piece) bool {
	return slices.ContainsFunc(columns, func(c column) bool { return c.from == p })
}

// assumedColumns returns the columns of the lines that are enabled or awaiting an answer.
func assumedColumns(lines []line[column]) []column {
	return lists.Map(lists.Filter(lines, line[column].isWritten), line[column].assumed)
}

// truncatesID reports whether a text column would receive only the end of an ID, such as the 01 of device-01.
func (c column) truncatesID() bool {
	return c.from != nil && c.typ.Kind == value.Text && len(words(c.from.prefix)) > 0 && !c.from.isCalendar()
}

// hasTextIDs reports whether the IDs are neither numbers nor dates, and so are unlikely to match a row by chance.
func (c column) hasTextIDs() bool {
	return c.from != nil && !c.from.allMatch(digitsOnly) && !c.from.isCalendar()
}

// isNumericPart reports whether the source is a part that holds plain numbers.
func (c column) isNumericPart() bool {
	return c.from != nil && c.from.isPart() && !c.hasTextIDs() && !c.from.isCalendar()
}

// holdsTimes reports whether the column receives timestamps, including numeric Unix times.
func (c column) holdsTimes() bool {
	return c.typ.Kind == value.Timestamp || c.typ.Kind.IsNumber() && c.from != nil && c.from.areTimes()
}

// hasAmounts reports whether the column receives numbers other than IDs and times.
func (c column) hasAmounts() bool {
	if !value.MayBeTotal(c.name, c.typ) {
		return false
	}
	if c.from == nil {
		return true
	}
	return !c.from.isPartOfName() && c.from.origin != elementID && !c.from.areTimes()
}

// neverDecreases reports whether the column is named like a counter that only increases, or a last-seen time. The column
// must have a piece.
func (c column) neverDecreases() bool {
	if c.holdsTimes() {
		return hasAny(stems("last seen updated"), stems(c.name))
	}
	return isMonotonicName(c.name) && !slices.ContainsFunc(c.from.values, func(v string) bool { return strings.HasPrefix(v, "-") })
}

// withMerge returns an option that gives the column a merge rule.
func (c column) withMerge(merge value.Merge, when string) option[column] {
	c.merge = merge
	return option[column]{value: c, when: when}
}

// needsDateCast reports whether a timestamp column would receive days or months, which requires custom SQL.
func (c column) needsDateCast() bool {
	return c.typ.Kind == value.Timestamp && c.from != nil && c.from.allMatch(dayOrMonth)
}

// isNamedByUser reports whether the user has named a part after its column.
func (c column) isNamedByUser() bool {
	return c.from != nil && c.from.isNamedByUser && foldName(c.from.name) == foldName(c.name)
}

// isNamedInRedis reports whether a name in Redis points to the column. For a field, that is the field's name. For a part,
// it is the preceding word, so user:* points to user_id.
func isNamedInRedis(f facts, c column) bool {
	p := c.from
	if p == nil || c.truncatesID() {
		return false
	}
	if !p.isPart() {
		return p.isField() && isSameName(p.plainName(), c.name)
	}
	if p.isCalendar() { // day:2026-01-02 for day
		return isSameName(p.wordBefore, c.name) && hasAny(periods, stems(c.name))
	}
	entity := singular(p.wordBefore)
	if f.table.isOwnID(c.name) { // post:7 for posts.id, but the 7 in views:7 isn't the ID of a view
		return entity == lastOf(f.table.words) && !slices.Contains(monotonicCounters, entity)
	}
	if p.wordBefore != "" && ownerOf(c.name) == entity { // user:7 for user_id
		return true
	}
	return f.table.isInIndex(c.name) && compareNames(p.wordBefore, c.name) >= otherStyle // slug:hello for a unique slug
}

// isNamed reports whether the user or a name in Redis pairs the column with its piece.
func (f facts) isNamed(c column) bool { return c.isNamedByUser() || isNamedInRedis(f, c) }

func (c column) isFromRedis() bool { return c.from != nil }

// isPeriod reports whether a column with a name such as "month" receives dates. The column must have a piece.
func (c column) isPeriod() bool { return c.from.isCalendar() && hasAny(periods, stems(c.name)) }

// isReference reports whether a column is named like a foreign key.
func isReference(column string) bool { return ownerOf(column) != "" }
