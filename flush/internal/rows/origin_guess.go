package rows

import (
	"cmp"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/internal/setting"
)

// guessValueColumn returns the column that implicitly reads the value or score, or noColumn. It must be the only non-key
// column without another source. An ambiguous column is an error. With ExactKey, resolveInValue decides instead.
func (l *Layout) guessValueColumn(columns []Column, keyWidth int) (int, error) {
	if l.ExactKey || l.hasFields() || l.Value != nil {
		return noColumn, nil
	}
	var withoutDefault, withDefault []int // the candidate columns
	unused := slices.Concat(l.Keys.Parts, l.patterns()[fromNamePart].Parts)
	for i, c := range columns {
		field := cmp.Or(c.Field, c.Name)
		unused = slices.DeleteFunc(unused, func(part string) bool { return part == field })
		from, _, isKnown := l.findOrigin(field)
		if isKnown && l.isOfValue(from) {
			return noColumn, nil // this column already reads the value
		}
		hasOtherSource := isKnown || c.Field != "" || c.IsGenerated
		if hasOtherSource || i < keyWidth {
			continue
		}
		if c.Default == nil {
			withoutDefault = append(withoutDefault, i)
		} else {
			withDefault = append(withDefault, i)
		}
	}
	if len(withoutDefault) == 0 && len(withDefault) > 0 {
		c := &columns[withDefault[0]]
		return noColumn, refuseDefault(c.Name, *c.Default)
	}
	if len(withoutDefault) != 1 {
		return noColumn, nil
	}
	name := columns[withoutDefault[0]].Name
	// The column may be meant for an unused part if another column could read the value, or if the names are similar.
	hasOtherCandidate := len(withDefault) > 0
	hasNoPrimaryKey := keyWidth == 0 // the columns may be the parameters of a custom SQL statement
	for _, part := range unused {
		if hasOtherCandidate || (hasNoPrimaryKey && resemblesPart(name, part)) {
			return noColumn, setting.OfColumn(name).Errorf("it could refer to a pattern part or to the value: set field to %s or value", strings.Join(unused, " or "))
		}
	}
	return withoutDefault[0], nil
}

// resemblesPart reports whether a column and a pattern part have similar names, such as post_id and {id}.
func resemblesPart(column, part string) bool {
	return hasWord(column, part) || hasWord(part, column) || normalizeName(column) == normalizeName(part)
}

// refuseDefault returns the error for a column that may take the value, or may always get its default.
func refuseDefault(column, text string) error {
	return setting.OfColumn(column, "default").Errorf("default is ambiguous here: use constant: %q for a fixed value, or field: value to read the value from Redis", text)
}
