package draft

import (
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// A column is a column of the table with what it gets, which is usually a piece. The pieces of the hash post:7 are the
// part 7 of its name, and each of its fields.
type column struct {
	name  string
	typ   value.Type
	from  *piece // nil if the worker or the database fills it
	merge value.Merge
	isKey bool // so it can't be NULL

	fallback, constant string // the settings default and constant
	needsSQL           bool   // only custom SQL can generate the value
}

func (c column) getsField() bool { return c.from != nil && c.from.isField() }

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

// assumedColumns returns the columns of the lines that the file has.
func assumedColumns(lines []line[column]) []column {
	return lists.Map(lists.Filter(lines, line[column].isWritten), line[column].assumed)
}

// cutsWord reports whether a text column gets only the end of a word, such as the 01 of device-01.
func (c column) cutsWord() bool {
	return c.from != nil && c.typ.Kind == value.Text && len(words(c.from.prefix)) > 0 && !c.from.isCalendar()
}

// hasWords reports whether a column gets ids that are neither numbers nor dates, and so hardly find a row by chance.
func (c column) hasWords() bool {
	return c.from != nil && !c.from.allMatch(digitsOnly) && !c.from.isCalendar()
}

// hasNumbersOfPart reports whether a column gets plain numbers from a part.
func (c column) hasNumbersOfPart() bool {
	return c.from != nil && c.from.isPart() && !c.hasWords() && !c.from.isCalendar()
}

// isMoment reports whether a column gets a time, also as a number.
func (c column) isMoment() bool {
	return c.typ.Kind == value.Timestamp || c.typ.Kind.IsNumber() && c.from != nil && c.from.areTimes()
}

// hasAmounts reports whether a column gets numbers of a value that are neither ids nor times.
func (c column) hasAmounts() bool {
	if !value.MayBeTotal(c.name, c.typ) {
		return false
	}
	if c.from == nil {
		return true
	}
	return !c.from.isPartOfName() && c.from.origin != elementID && !c.from.areTimes()
}

// neverFalls reports whether a column is named for a count that only grows, or for the last time of something. The
// column has to get a piece.
func (c column) neverFalls() bool {
	if c.isMoment() {
		return hasAny(stems("last seen updated"), stems(c.name))
	}
	return isNamedAsGrowing(c.name) && !slices.ContainsFunc(c.from.values, func(v string) bool { return strings.HasPrefix(v, "-") })
}

// merging returns the option that a column has a merge.
func (c column) merging(merge value.Merge, when string) option[column] {
	c.merge = merge
	return option[column]{value: c, when: when}
}

// getsDay reports whether a column of times gets days or months. Only a statement can do that, with the type date.
func (c column) getsDay() bool {
	return c.typ.Kind == value.Timestamp && c.from != nil && c.from.allMatch(dayOrMonth)
}

// isNamedByUser reports whether the user has named a part after its column.
func (c column) isNamedByUser() bool {
	return c.from != nil && c.from.isNamedByUser && foldName(c.from.name) == foldName(c.name)
}

// isNamedInRedis reports whether a column has the name of its field, or the word before its part: user_id for user:*.
func isNamedInRedis(f facts, c column) bool {
	p := c.from
	if p == nil || c.cutsWord() {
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
		return entity == lastOf(f.table.words) && !slices.Contains(neverFalling, entity)
	}
	if p.wordBefore != "" && ownerOf(c.name) == entity { // user:7 for user_id
		return true
	}
	return f.table.isInIndex(c.name) && compareNames(p.wordBefore, c.name) >= otherWriting // slug:hello for a unique slug
}

// isNamed reports whether the user or a name in Redis pairs the column with its piece.
func (f facts) isNamed(c column) bool { return c.isNamedByUser() || isNamedInRedis(f, c) }

func (c column) isFromRedis() bool { return c.from != nil }

// isPeriod reports whether a column with a name such as "month" receives dates. The column must have a piece.
func (c column) isPeriod() bool { return c.from.isCalendar() && hasAny(periods, stems(c.name)) }

// isReference reports whether a column is named like a foreign key.
func isReference(column string) bool { return ownerOf(column) != "" }
