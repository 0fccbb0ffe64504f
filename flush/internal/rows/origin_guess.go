package rows

import (
	"cmp"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/internal/setting"
)

// guessValueColumn returns the index of the column that implicitly reads the value or score, or noColumn.
//
// With the key pattern "views:{post}" and the columns post and total, the config doesn't have to say that total reads
// the value, because no other column is left to do so. If the user may have meant something else, it returns an error.
func (l *Layout) guessValueColumn(columns []Column, keyWidth int) (int, error) {
	// With an exact key, resolveInValue decides. If the value has fields or parts, columns read those by name.
	valueHasParts := l.Value != nil // a pattern such as "{count}|{price}" splits it
	if l.ExactKey || l.hasFields() || valueHasParts {
		return noColumn, nil
	}
	if slices.ContainsFunc(columns, l.namesValue) {
		return noColumn, nil
	}

	withoutDefault, withDefault := l.findValueCandidates(columns, keyWidth)
	if len(withoutDefault) == 0 && len(withDefault) > 0 {
		first := &columns[withDefault[0]]
		return noColumn, refuseDefault(first.Name, *first.Default)
	}
	if len(withoutDefault) != 1 {
		return noColumn, nil
	}
	guess := withoutDefault[0]
	name := columns[guess].Name

	// The column may be meant for an unread part, and the value for a column that has a default.
	unread := l.partsWithoutColumn(columns)
	if len(unread) > 0 && len(withDefault) > 0 {
		return noColumn, refuseGuess(name, unread)
	}

	// Without a primary key, the columns may be the parameters of custom SQL, where :post_id may be meant for {id}.
	resemblesName := func(part string) bool {
		return hasWord(name, part) || hasWord(part, name) || normalizeName(name) == normalizeName(part)
	}
	if keyWidth == 0 && slices.ContainsFunc(unread, resemblesName) {
		return noColumn, refuseGuess(name, unread)
	}
	return guess, nil
}

// namesValue reports whether a column's field or name already refers to the value or score.
func (l *Layout) namesValue(c Column) bool {
	from, _, isKnown := l.findOrigin(cmp.Or(c.Field, c.Name))
	return isKnown && l.isOfValue(from)
}

// findValueCandidates returns the indexes of the non-key columns that have nothing else to read.
func (l *Layout) findValueCandidates(columns []Column, keyWidth int) (withoutDefault, withDefault []int) {
	for i := keyWidth; i < len(columns); i++ {
		c := &columns[i]
		if c.Field != "" || c.IsGenerated || l.isPartOrBuiltin(c.Name) {
			continue
		}

		if c.Default == nil {
			withoutDefault = append(withoutDefault, i)
		} else {
			withDefault = append(withDefault, i)
		}
	}
	return withoutDefault, withDefault
}

// partsWithoutColumn returns the parts that no column reads, from the patterns for the Redis key and for the name of
// a hash field or member.
func (l *Layout) partsWithoutColumn(columns []Column) []string {
	named := lists.Map(columns, func(c Column) string { return cmp.Or(c.Field, c.Name) })
	return lists.Without(slices.Concat(l.Keys.Parts, l.partNames(fromNamePart)), named)
}

// refuseGuess returns the error for a column that may read the value, or one of the parts.
func refuseGuess(column string, parts []string) error {
	return setting.OfColumn(column).Errorf(
		"it could refer to a pattern part or to the value: set field to %s or value", strings.Join(parts, " or "))
}

// refuseDefault returns the error for a column that may read the value, or may always get its default.
func refuseDefault(column, text string) error {
	return setting.OfColumn(column, "default").Errorf("default is ambiguous here: "+
		"use constant: %q for a fixed value, or field: value to read the value from Redis", text)
}
