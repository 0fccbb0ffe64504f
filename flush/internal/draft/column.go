package draft

import (
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// A column is a column of the table with what it gets.
type column struct {
	name  string
	typ   value.Type
	from  *piece // nil if the worker or the database fills it
	merge value.Merge
	isKey bool // so it can't be NULL

	fallback, constant string // the settings default and constant
	expression         string // the SQL for a value that only the database can make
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

func (c column) isCut() bool {
	return c.from != nil && c.typ.Kind == value.Text && len(words(c.from.prefix)) > 0 && !c.from.isCalendar()
}

// hasWords reports whether a column gets ids that are neither numbers nor dates, and so hardly find a row by chance.
func (c column) hasWords() bool {
	return c.from != nil && !c.from.all(digitsOnly) && !c.from.isCalendar()
}

// hasNumbersOfPart reports whether a column gets plain numbers from a part.
func (c column) hasNumbersOfPart() bool {
	return c.from != nil && c.from.origin <= ofValue && !c.hasWords() && !c.from.isCalendar()
}

// isMoment reports whether a column gets a time, also as a number.
func (c column) isMoment() bool {
	return c.typ.Kind == value.Timestamp || c.typ.Kind.IsNumber() && c.from != nil && c.from.areTimes()
}

// hasAmounts reports whether a column gets numbers of a value that are neither ids nor times.
func (c column) hasAmounts() bool {
	return value.MayBeTotal(c.name, c.typ) && (c.from == nil || c.from.origin >= ofValue && c.from.origin != ofElement && !c.from.areTimes())
}

// neverFalls reports whether a column is named for a count that only grows, or for the last time of something.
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
	return c.typ.Kind == value.Timestamp && c.from != nil && c.from.all(dayOrMonth)
}

// isSaid reports whether the user has named a part after its column.
func isSaid(c column) bool {
	return c.from != nil && c.from.isNamed && fold(c.from.name) == fold(c.name)
}

// isNamed reports whether a column has the name of its field, or the word before its part: user_id for user:*.
func isNamed(f facts, c column) bool {
	switch p := c.from; {
	case p == nil || c.isCut():
		return false
	case p.origin > ofValue:
		return p.origin == ofFields && compareNames(p.plainName(), c.name) > otherName
	case p.isCalendar():
		return compareNames(p.hint, c.name) > otherName && hasAny(periods, stems(c.name))
	case f.table.isOwnID(c.name):
		return singular(p.hint) == lastOf(f.table.words) && !slices.Contains(neverFalling, singular(p.hint))
	default:
		return p.hint != "" && ownerOf(c.name) == singular(p.hint) || f.table.isInIndex(c.name) && compareNames(p.hint, c.name) > withSuffix
	}
}
