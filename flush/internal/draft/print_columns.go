package draft

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

func printKey(p *yamlWriter, m *mapping) {
	if m.key.verdict.isQuestion() {
		p.writeLine("    key: {"+blank+"}", "")
		p.ask(mappingIndent, "{"+blank+"}", formatKey(m.key, m.write.assumed()))
		return
	}
	columns := m.rowKey().columns
	if len(columns) > 0 {
		p.writeLine("    key:", "")
	}
	for _, c := range columns {
		p.writeLine(columnIndent+scalar(c.name)+": "+formatColumn(c), "")
	}
}

// formatKey returns the options of a question for the key, each on one line.
func formatKey(key line[rowKey], write string) line[string] {
	key.options = slices.Clone(lists.Head(key.options, maxOffers))
	// The "write" setting was chosen for the first option. Say how to change it for an option that needs another.
	for i, o := range key.options {
		if o.value.appends() && write != insert {
			key.options[i].when += "; also set write: insert and remove the merge settings"
		} else if !o.value.appends() && write == insert {
			key.options[i].when += "; also set write: update"
		}
	}
	return formatLine(key, func(k rowKey) string {
		if key.verdict == askedForName {
			k = k.withBlanks()
		}
		return "{" + strings.Join(lists.Map(k.columns, func(c column) string { return scalar(c.name) + ": " + formatColumn(c) }), ", ") + "}"
	})
}

func printColumns(p *yamlWriter, m *mapping) {
	if slices.ContainsFunc(m.columns, line[column].isWritten) {
		p.writeLine("    columns:", "")
	} else if len(m.columns) > 0 {
		p.writeLine("    # columns:", "")
	}
	for _, l := range m.columns {
		formatted := formatLine(blankGuessedFields(l), m.formatValueColumn)
		p.writeSetting(columnIndent, scalar(l.options[0].value.name), formatted)
	}
}

// blankGuessedFields replaces each option's field with FILL_IN if the user has to name it.
func blankGuessedFields(l line[column]) line[column] {
	if !l.differsInNames || l.verdict == asked || l.options[0].hasClue {
		return l
	}
	l.options = lists.Map(l.options, func(o option[column]) option[column] {
		if from := o.value.from; from != nil {
			o.value.from = &piece{name: blank, origin: namedField, values: from.values}
			if !from.isField() || o.when == "" {
				o.when = quote(from.name) + " holds " + cmp.Or(o.when, from.describe())
			}
		}
		return o
	})
	return l
}

// formatValueColumn returns the settings of a non-key column, or "" if it needs custom SQL.
func (m *mapping) formatValueColumn(c column) string {
	write := m.write.assumed()
	isRequired := m.table != nil && c.isFromRedis() && m.table.declared(c).IsRequired
	switch {
	case c.needsSQL:
		return ""
	case isRequired && write == insert: // so that plan can predict what the database would reject
		return formatColumn(c, "required: true")
	case isRequired && write == upsert && c.merge == value.Add && c.from.isField():
		c.defaultValue = "0" // a missing field adds nothing, and mustn't insert NULL
	case c.isFromRedis() && c.from.origin == wholeValue && m.source == rows.String:
		// A string has only one value, so it needs no "field". formatColumn omits that if the names are equal.
		c.from = &piece{name: c.name, values: c.from.values}
	}
	return formatColumn(c)
}

// formatColumn returns the settings of a column, such as {type: int64, field: views, merge: add}. If the type is the only
// setting, it returns the short form, int64.
func formatColumn(c column, more ...string) string {
	settings := []string{"type: " + scalar(c.typ.String())}
	if c.isFromRedis() && c.from.name != c.name {
		settings = append(settings, "field: "+scalar(c.from.name))
	}
	storesEmpty := c.typ.Kind == value.Text || c.typ.Kind == value.Bytes
	if c.isFromRedis() && !c.isKey && !storesEmpty && slices.Contains(c.from.values, "") {
		settings = append(settings, `empty: "null"`)
	}
	if c.isConstant() && c.constant != blank && !c.typ.Kind.IsNumber() {
		c.constant = strconv.Quote(c.constant)
	}
	for _, setting := range []struct{ name, value string }{{"constant", c.constant}, {"default", c.defaultValue}, {"merge", string(c.merge)}} {
		if setting.value != "" {
			settings = append(settings, setting.name+": "+setting.value)
		}
	}
	settings = append(settings, more...)
	if len(settings) == 1 {
		return scalar(c.typ.String())
	}
	return "{" + strings.Join(settings, ", ") + "}"
}
