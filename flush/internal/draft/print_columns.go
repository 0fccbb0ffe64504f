package draft

import (
	"slices"
	"strconv"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// This file prints the "key" and "columns" settings. Users tend to copy the first option of a question, so a name that
// is only a guess is replaced with FILL_IN (the constant blank), which makes them type it:
//
//	Verdict        Printed option
//	asked          {type: int64, field: hits}
//	askedForName   {type: int64, field: FILL_IN}
//
// The guess then appears only in the comment next to the option, which is option.when.

// printKey prints the "key" setting: either the columns of the row key, or a question.
func printKey(w *yamlWriter, m *mapping) {
	if m.key.verdict.isQuestion() {
		const placeholder = "{" + blank + "}"
		w.writeLine("    key: "+placeholder, "")
		w.writeQuestion(mappingIndent, placeholder, formatKeyQuestion(m.key, m.write.assumed()))
		return
	}

	columns := m.rowKey().columns
	if len(columns) > 0 {
		w.writeLine("    key:", "")
	}
	for _, c := range columns {
		w.writeLine(columnIndent+formatKeyColumn(c), "")
	}
}

// formatKeyQuestion formats the first few options of a question about the row key. write is the mapping's "write"
// setting, or its first option if that is a question too.
func formatKeyQuestion(question line[rowKey], write string) line[string] {
	var offered []option[rowKey]
	for _, o := range lists.Head(question.options, maxOffers) {
		// The "write" setting was chosen for the first option. Say how to change it if this one needs another.
		needsInsert := o.value.appends() // without key columns, every entry is a new row
		if needsInsert && write != insert {
			o.when += "; also set write: insert and remove the merge settings"
		} else if !needsInsert && write == insert {
			o.when += "; also set write: update"
		}
		if question.verdict == askedForName {
			o.value = o.value.withBlanks()
		}
		offered = append(offered, o)
	}

	question.options = offered
	return formatLine(question, formatKey)
}

// formatKey formats a row key on one line, such as {post_id: int64, day: date}.
func formatKey(key rowKey) string {
	columns := lists.Map(key.columns, formatKeyColumn)
	return "{" + strings.Join(columns, ", ") + "}"
}

func formatKeyColumn(c column) string { return scalar(c.name) + ": " + formatColumn(c) }

// printColumns prints the "columns" setting, which is commented out if all of its lines are.
func printColumns(w *yamlWriter, m *mapping) {
	if slices.ContainsFunc(m.columns, line[column].isWritten) {
		w.writeLine("    columns:", "")
	} else if len(m.columns) > 0 {
		w.writeLine("    # columns:", "")
	}

	for _, l := range m.columns {
		name := l.options[0].value.name
		if userMustNameField(l) {
			l.options = lists.Map(l.options, withBlankField)
		}
		// An option that needs custom SQL can't be written as a column's settings.
		l.options = lists.Filter(l.options, func(o option[column]) bool { return !o.value.needsSQL })
		w.writeSetting(columnIndent, scalar(name), formatLine(l, m.formatValueColumn))
	}
}

// userMustNameField reports whether a line's options guess at a field without a clue, so none is safe to copy.
func userMustNameField(l line[column]) bool {
	if l.verdict == asked || l.options[0].hasClue {
		return false
	}
	return l.differsInNames
}

// withBlankField replaces an option's field with FILL_IN, so that only its comment names the field.
func withBlankField(o option[column]) option[column] {
	if !o.value.isFromRedis() {
		return o
	}

	guessed := o.value.from
	o.value.from = &piece{name: blank, origin: namedField, values: guessed.values}
	if o.when == "" {
		o.when = quote(guessed.name) + " holds " + guessed.describe()
	} else if !guessed.isField() {
		o.when = quote(guessed.name) + " holds " + o.when
	}
	return o
}

// formatValueColumn returns the settings of a non-key column.
func (m *mapping) formatValueColumn(c column) string {
	if !c.isFromRedis() {
		return formatColumn(c)
	}

	write := m.write.assumed()
	isRequired := m.table != nil && m.table.declared(c).IsRequired
	addsField := c.merge == value.Add && c.from.isField()
	switch {
	case isRequired && write == insert:
		// This lets flush plan predict which entries the database would reject.
		return formatColumn(c, "required: true")
	case isRequired && write == upsert && addsField:
		// A missing field adds nothing, and mustn't insert NULL.
		c.defaultValue = "0"
	case c.from.origin == wholeValue && m.source == rows.String:
		// A string has only one value. Naming it after the column prints int64, not {type: int64, field: value}.
		c.from = &piece{name: c.name, values: c.from.values}
	}
	return formatColumn(c)
}

// formatColumn returns the settings of a column, such as {type: int64, field: views, merge: add}. If the type is
// the only setting, it returns the short form, int64.
func formatColumn(c column, extraSettings ...string) string {
	var settings []string
	if c.isFromRedis() && c.from.name != c.name {
		settings = append(settings, "field: "+scalar(c.from.name))
	}
	if c.needsNullForEmpty() {
		settings = append(settings, `empty: "null"`)
	}
	if c.isConstant() {
		settings = append(settings, "constant: "+formatConstant(c))
	}
	if c.defaultValue != "" {
		settings = append(settings, "default: "+c.defaultValue)
	}
	if c.merge != "" {
		settings = append(settings, "merge: "+string(c.merge))
	}
	settings = append(settings, extraSettings...)

	typeName := scalar(c.typ.String())
	if len(settings) == 0 {
		return typeName
	}
	return "{type: " + typeName + ", " + strings.Join(settings, ", ") + "}"
}

// needsNullForEmpty reports whether a non-key column receives empty strings that its type can't store.
func (c column) needsNullForEmpty() bool {
	if !c.isFromRedis() || c.isKey {
		return false
	}
	storesEmpty := c.typ.Kind == value.Text || c.typ.Kind == value.Bytes
	return !storesEmpty && slices.Contains(c.from.values, "")
}

func formatConstant(c column) string {
	if c.constant == blank || c.typ.Kind.IsNumber() {
		return c.constant
	}
	return strconv.Quote(c.constant)
}
