package rows

import (
	"fmt"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/internal/flushstate"
)

// Warnings returns likely mistakes in the mapping. replaced lists the columns in which the last write wins. isSQL means
// that the mapping uses custom SQL, so its columns are statement parameters.
func (m *Mapper) Warnings(replaced []string, isSQL bool) []flushstate.Finding {
	// The checks are meant for mappings whose rows aren't simply a copy of one Redis key.
	if m.ExactKey {
		return nil
	}

	l := linter{Mapper: m, replaced: replaced}
	l.warnOfWildcard()
	l.warnOfPrimaryKeyInValue()
	l.warnOfUnorderedWrites()
	l.warnOfDiscardedValues()

	if isSQL {
		l.warnOfGuessedParameters()
	} else if m.IsTaken {
		nonKeyColumns := m.columns[m.keyWidth:m.Width()]
		for _, c := range nonKeyColumns {
			l.warnOfConsumedField(&c)
		}
	}
	return l.findings
}

// A linter collects the warnings for one mapping. Each warnOf method looks for one mistake.
type linter struct {
	*Mapper
	replaced []string // the names of the columns in which the last write wins
	findings []flushstate.Finding
}

func (l *linter) add(finding flushstate.Finding) { l.findings = append(l.findings, finding) }

// warnOfWildcard looks for a key pattern such as "user:*", in which the * matches only itself.
func (l *linter) warnOfWildcard() {
	if hint := l.Keys.WildcardHint(); hint != "" {
		l.add(flushstate.Finding{
			Code:      flushstate.CodeWildcard,
			IsWarning: true,
			Problem:   hint,
		})
	}
}

// warnOfPrimaryKeyInValue looks for a primary key column that was probably meant to read a pattern part. With the
// pattern "user:{id}", the column user_id reads a field named user_id, and not {id}.
func (l *linter) warnOfPrimaryKeyInValue() {
	unused := l.partsUnusedBy(l.columns)
	if len(unused) == 0 {
		return
	}

	for _, c := range l.columns[:l.keyWidth] {
		if c.origin == fromField {
			l.add(flushstate.Finding{
				Problem: fmt.Sprintf("the key column %s is looked up in the value, and %s is unused",
					c.Name, formatPartNames(unused)),
				Remedy: "if you meant that part, set it as the column's field",
			})
		}
	}
}

// warnOfUnorderedWrites looks for items that overwrite the same row, so that the result depends on their order.
func (l *linter) warnOfUnorderedWrites() {
	if len(l.replaced) == 0 {
		return
	}

	primaryKey := l.columns[:l.keyWidth]
	if unused := l.partsUnusedBy(primaryKey); len(unused) > 0 {
		l.add(flushstate.Finding{
			Problem: fmt.Sprintf("entries that differ in %s may overwrite %s of the same row in any order",
				formatPartNames(unused), strings.Join(l.replaced, ", ")),
			Remedy: "add the part to key, or set merge",
		})
		return
	}

	// The items of one list or stream have a defined order.
	if l.Type == List || l.Type == Stream {
		return
	}
	// CheckOwnRows fails if the primary key doesn't give each item a row of its own.
	if err := l.CheckOwnRows(); err != nil {
		l.add(flushstate.Finding{
			Problem: fmt.Sprintf("%s, and they are written in any order", err),
			Remedy:  "set merge if entries can share a row" + l.countHint(),
		})
	}
}

// warnOfDiscardedValues looks for values that are consumed without being stored.
func (l *linter) warnOfDiscardedValues() {
	if l.IsTaken && !l.readsValue() {
		l.add(flushstate.Finding{
			Problem: "take discards values that aren't mapped to a column",
			Remedy:  "add a column with field: value, unless only the names count",
		})
	}
}

// warnOfGuessedParameters looks for SQL parameters that are assumed to read the value, but may be meant for a part.
func (l *linter) warnOfGuessedParameters() {
	var guessed []string
	for _, c := range l.columns[l.keyWidth:] {
		if c.isGuessed {
			guessed = append(guessed, ":"+c.Name)
		}
	}

	unused := l.partsUnusedBy(l.columns)
	if len(guessed) > 0 && len(unused) > 0 {
		l.add(flushstate.Finding{
			Problem: fmt.Sprintf("the worker looks for %s in the value, and %s is unused",
				strings.Join(guessed, ", "), formatPartNames(unused)),
			Remedy: "set field to choose between them",
		})
	}
}

// NullableParameters returns the indexes of the SQL parameters that are NULL if a consumed hash lacks their field.
func (m *Mapper) NullableParameters() (indexes []int) {
	if !m.IsTaken || m.Kind() != Hash {
		return nil
	}

	fields := make(map[string]bool)
	for i := m.keyWidth; i < m.Width(); i++ {
		c := &m.columns[i]
		if c.origin != fromField || c.IsGenerated {
			continue
		}
		fields[c.Field] = true
		if c.Default == nil && !c.Required && c.Field != WholeField {
			indexes = append(indexes, i)
		}
	}

	// A hash is consumed only if it has a non-key field, so one can be missing only if there are several.
	if len(fields) <= 1 {
		return nil
	}
	return indexes
}

// warnOfConsumedField looks for a column whose settings assume that its hash field stays in Redis.
func (l *linter) warnOfConsumedField(c *resolvedColumn) {
	isHashField := c.origin == fromField && l.Kind() == Hash
	if !isHashField || c.IsGenerated {
		return
	}

	if c.Required || l.defaultChangesRow(c) {
		l.add(flushstate.Finding{
			Problem:     fmt.Sprintf("the field %s is missing after it is consumed", c.Field),
			Consequence: "its default or required setting applies when another field changes",
			Remedy:      "remove that setting, unless the application always writes the fields together",
		})
	}
}

// defaultChangesRow reports whether writing the column's default can alter the stored value.
func (l *linter) defaultChangesRow(c *resolvedColumn) bool {
	if c.Default == nil {
		return false
	}
	if slices.Contains(l.replaced, c.Name) {
		return true
	}

	// Adding 0 changes nothing.
	return c.IsMerged && *c.Default != "0"
}

// partsUnusedBy returns the parts of the key and name patterns that none of the columns reads.
func (l *linter) partsUnusedBy(columns []resolvedColumn) []string {
	keyParts := unreadParts(columns, l.partNames(fromKeyPart))

	// A column that reads the whole name covers all of its parts.
	if anyHasOrigin(columns, fromName) {
		return keyParts
	}
	nameParts := unreadParts(columns, l.partNames(fromNamePart))
	return append(keyParts, nameParts...)
}

// formatPartNames formats one or more parts for a message, as in "{post}, {day}".
func formatPartNames(parts []string) string { return "{" + strings.Join(parts, "}, {") + "}" }
