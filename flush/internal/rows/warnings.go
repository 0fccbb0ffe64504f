package rows

import (
	"fmt"
	"slices"
	"strings"
)

// Warnings returns likely mistakes in the mapping. replaced lists the columns in which the last write wins. isSQL means
// that the mapping uses custom SQL, so its columns are statement parameters.
func (m *Mapper) Warnings(replaced []string, isSQL bool) (warnings []string) {
	if m.ExactKey {
		return nil
	}
	warn := func(format string, args ...any) { warnings = append(warnings, fmt.Sprintf(format, args...)) }
	if advice := m.Keys.WildcardHint(); advice != "" {
		warn("%s", advice)
	}
	key := m.columns[:m.keyWidth]
	if unused := m.unusedParts(m.columns); unused != "" {
		for _, c := range key {
			if c.origin == fromField {
				warn("the key column %s is looked up in the value, and %s is unused: if you meant that part, set it as the column's field", c.Name, unused)
			}
		}
	}
	if len(replaced) > 0 {
		ordered := m.Type == List || m.Type == Stream
		if notInKey := m.unusedParts(key); notInKey != "" {
			warn("entries that differ in %s may overwrite %s of the same row in any order: add the part to key, or set merge", notInKey, strings.Join(replaced, ", "))
		} else if err := m.CheckOwnRows(); err != nil && !ordered {
			warn("%s, and they are written in any order: set merge if entries can share a row", err)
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
	return m.appendTakeWarnings(warnings, replaced)
}

// appendTakeWarnings warns about non-key columns whose settings assume that a value stays in Redis after it is consumed.
func (m *Mapper) appendTakeWarnings(warnings, replaced []string) []string {
	warn := func(format string, args ...any) { warnings = append(warnings, fmt.Sprintf(format, args...)) }
	for _, c := range m.columns[m.keyWidth:m.Width()] {
		isHashField := c.origin == fromField && m.Kind() == Hash
		mayBeCounter := isHashField || c.origin == fromScore || (c.origin == fromPayload && m.Type != Set)
		isReplaced := slices.Contains(replaced, c.Name)
		isReplacedImplicitly := isReplaced && !c.Overwrites
		if mayBeCounter && c.Type.Kind.IsNumber() && isReplacedImplicitly {
			warn("each consumed value overwrites the column %s, but a consumed counter restarts at 0: set merge: add for deltas, or merge: replace to overwrite on purpose", c.Name)
		}
		defaultChangesRow := c.Default != nil && (isReplaced || (c.IsMerged && *c.Default != "0")) // adding 0 changes nothing
		if isHashField && !c.IsGenerated && (c.Required || defaultChangesRow) {
			warn("the field %s is missing after it is consumed, so its default or required setting applies when another field changes: remove that setting, unless the application always writes the fields together", c.Field)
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
		warnings = append(warnings, fmt.Sprintf("the worker looks for %s in the value, and %s is unused: set field to choose between them", strings.Join(guessed, ", "), unused))
	}
	// A hash is consumed only if it has a non-key field, so one can be missing only if there are several.
	nonKeyFields := len(m.fieldColumns) - m.keyFieldCount
	if m.IsTaken && m.Kind() == Hash && optional != nil && nonKeyFields > 1 {
		warnings = append(warnings, fmt.Sprintf("a hash contains only the fields written since it was last consumed, so %s can be NULL, which makes a sum NULL: set default: 0, or required: true", strings.Join(optional, ", ")))
	}
	return warnings
}

// unusedParts lists the parts of keys and names that none of the columns reads.
func (m *Mapper) unusedParts(columns []resolvedColumn) string {
	var unused []string
	for i, p := range m.patterns()[:fromValuePart] { // the key pattern and the name pattern, indexed by origin
		for _, part := range p.Parts {
			readsPart := func(c resolvedColumn) bool {
				return c.Field == part || (origin(i) == fromNamePart && c.origin == fromName)
			}
			if !slices.ContainsFunc(columns, readsPart) {
				unused = append(unused, "{"+part+"}")
			}
		}
	}
	return strings.Join(unused, ", ")
}
