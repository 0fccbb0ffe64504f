package rows

import (
	"fmt"
	"slices"
	"strings"
)

// Warnings returns likely mistakes in the mapping. replaced lists the columns in which the last write wins.
func (m *Mapper) Warnings(replaced []string, isSQL bool) (warnings []string) {
	if m.ExactKey {
		return nil
	}
	warn := func(format string, args ...any) { warnings = append(warnings, fmt.Sprintf(format, args...)) }
	if advice := m.Keys.AdviseOnStar(); advice != "" {
		warn("%s", advice)
	}
	key := m.columns[:m.keyWidth]
	if unused := m.unusedParts(m.columns); unused != "" {
		for _, c := range key {
			if c.origin == fromField {
				warn("the key column %s is looked up in the value, while no column takes %s: if that is a typo, set its field to the part", c.Name, unused)
			}
		}
	}
	if len(replaced) > 0 {
		ordered := m.Type == List || m.Type == Stream
		if free := m.unusedParts(key); free != "" {
			warn("entries that differ in %s may set %s of one row, and have no order: add the part to key, or merge", free, strings.Join(replaced, ", "))
		} else if err := m.CheckOwnRows(); err != nil && !ordered {
			warn("%s, and they have no order: if two can have one row, merge", err)
		}
	}
	if m.IsTaken && !m.readsValue() {
		warn("take removes values that no column takes: add a column with field: value, unless only the names count")
	}
	if isSQL {
		return append(warnings, m.parameterWarnings()...)
	}
	if !m.IsTaken {
		return warnings
	}
	for _, c := range m.columns[m.keyWidth:m.Width()] {
		isHashField := c.origin == fromField && m.Kind() == Hash
		mayBeCounter := isHashField || c.origin == fromScore || (c.origin == fromPayload && m.Type != Set)
		isReplaced := slices.Contains(replaced, c.Name)
		if mayBeCounter && c.Type.Kind.IsNumber() && isReplaced && !c.Overwrites {
			warn("each taken number replaces the column %s, and a counter starts again at 0 once it is taken: set merge: add for increments, or merge: replace if that is meant", c.Name)
		}
		defaultChangesRow := c.Default != nil && (isReplaced || (c.IsMerged && *c.Default != "0"))
		if isHashField && !c.IsGenerated && (c.Required || defaultChangesRow) {
			warn("the field %s is missing once it is taken, so default or required applies to the next change of another field: remove it, unless the application always writes both", c.Field)
		}
	}
	return warnings
}

// parameterWarnings returns the warnings about values that may reach a statement as NULL, or from the wrong place.
func (m *Mapper) parameterWarnings() (warnings []string) {
	var guessed, optional []string
	for _, c := range m.columns[m.keyWidth:] {
		if c.isGuessed {
			guessed = append(guessed, ":"+c.Name)
		}
		if c.origin == fromField && c.Type.Kind.IsNumber() && c.Default == nil && !c.Required {
			optional = append(optional, ":"+c.Name)
		}
	}
	if unused := m.unusedParts(m.columns); unused != "" && guessed != nil {
		warnings = append(warnings, fmt.Sprintf("the worker looks for %s in the value, while nothing takes %s: set field to say which is meant", strings.Join(guessed, ", "), unused))
	}
	if m.IsTaken && m.Kind() == Hash && optional != nil && len(m.fieldColumns)-m.keyFields > 1 {
		warnings = append(warnings, fmt.Sprintf("a taken hash has only the fields that were written since the last time, so %s can be NULL, which makes a sum NULL: set default: 0, or required: true", strings.Join(optional, ", ")))
	}
	return warnings
}

// unusedParts lists the parts of keys and names that none of the columns reads.
func (m *Mapper) unusedParts(columns []placedColumn) string {
	var unused []string
	for i, p := range m.patterns()[:fromValuePart] {
		for _, part := range p.Parts {
			readsPart := func(c placedColumn) bool {
				return c.Field == part || (origin(i) == fromNamePart && c.origin == fromName)
			}
			if !slices.ContainsFunc(columns, readsPart) {
				unused = append(unused, "{"+part+"}")
			}
		}
	}
	return strings.Join(unused, ", ")
}
