package draft

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// blank is the placeholder for an answer. No command accepts a file that still contains it.
const blank = "FILL_IN"

const (
	commentColumn = 36
	lineWidth     = 110

	mappingIndent = "    "   // for the settings of a mapping
	columnIndent  = "      " // for the lines under "key", "columns" and "each"
)

// scalar formats valid UTF-8 as a YAML string. YAML supports all of Go's escapes.
func scalar(text string) string {
	// Without quotes, a YAML parser may read these words as null or as booleans.
	if plainName.MatchString(text) && !slices.Contains([]string{"null", "true", "false", "yes", "no", "on", "off", "y", "n"}, strings.ToLower(text)) {
		return text
	}
	return strconv.Quote(text)
}

// A yamlWriter accumulates YAML. User data must pass through scalar or quote first.
type yamlWriter struct {
	strings.Builder
	questions []string // the questions printed so far, which the command repeats in its error
}

func (p *yamlWriter) writeLine(setting, comment string) {
	if comment != "" {
		setting = fmt.Sprintf("%-*s  # %s", commentColumn-1, setting, comment)
	}
	p.WriteString(setting + "\n")
}

// writeComment wraps the first line of a text. The others are commands, which have to stay whole.
func (p *yamlWriter) writeComment(indent, text string) {
	text, commands, _ := strings.Cut(text, "\n")
	line := indent + "#"
	for word := range strings.SplitSeq(text, " ") {
		// Don't break after a colon, so that a setting such as "write: upsert" stays on one line.
		if len(line)+len(word) > lineWidth && !strings.HasSuffix(line, ":") {
			p.writeLine(line, "")
			line = indent + "#  "
		}
		line += " " + word
	}
	p.writeLine(line, "")
	for command := range strings.Lines(commands) {
		p.writeLine(indent+"#     "+strings.TrimSpace(command), "")
	}
}

// ask prints a question, and the options that can replace its placeholder.
func (p *yamlWriter) ask(indent, placeholder string, l line[string]) {
	p.questions = append(p.questions, l.question)
	p.writeComment(indent, "Question: "+l.question)
	if len(l.options) == 0 {
		return
	}
	if l.verdict == askedForName {
		p.writeLine(indent+"# The sample doesn't show which is correct, if any. Check your application's code and enter the name:", "")
	} else {
		p.writeLine(indent+"# Replace "+placeholder+" with one of these:", "")
	}
	for _, o := range l.options {
		p.writeLine(indent+"#   "+o.value, o.when)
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

// writeSetting prints a line according to its verdict.
func (p *yamlWriter) writeSetting(indent, name string, l line[string]) {
	switch l.verdict {
	case active:
		p.writeLine(indent+name+": "+l.options[0].value, l.options[0].when)
	case suggested:
		p.writeLine(indent+"# "+name+": "+l.options[0].value, l.options[0].when)
	case asked, askedForName:
		p.writeLine(indent+name+": "+blank, "")
		p.ask(indent, blank, l)
	}
}

// formatLine formats a line's options, and drops those for which format returns "".
func formatLine[T any](l line[T], format func(T) string) line[string] {
	formatted := choice[string]{question: l.question}
	for _, o := range l.options {
		if text := format(o.value); text != "" {
			formatted.options = append(formatted.options, option[string]{text, o.evidence, o.when})
		}
	}
	return line[string]{formatted, l.verdict}
}

// printMapping adds a mapping to a yamlWriter.
func printMapping(p *yamlWriter, m *mapping) {
	names := namesOf(m.parts) // the placeholders of "keys", then those of "name" and "value" under "each"
	p.writeLine("  - keys: "+scalar(m.keys.format(names)), fmt.Sprintf("such as %s (%d sampled)", quote(m.chosen[0].Name), len(m.chosen)))
	p.writeLine("    source: "+m.source, "")
	printEach(p, m, names[len(m.keys.Parts):])
	if m.isQuoted {
		p.writeLine("    quoted: true", "the strings are JSON-encoded")
	}
	p.writeSetting(mappingIndent, "take", m.take)
	p.writeSetting(mappingIndent, "keep_keys", m.keepKeys)
	p.writeSetting(mappingIndent, "group", formatLine(m.group, scalar))
	switch {
	case m.changed.verdict == asked:
		p.writeLine("    changed: ["+blank+"]", "") // without the brackets, it would be the name of a set
		p.ask(mappingIndent, "["+blank+"]", m.changed)
	case !m.keys.IsFixed() && m.As == Increments:
		p.writeLine("    # follow: true", "change capture: lowers lag in a large Redis, where scans are slow")
	case !m.keys.IsFixed():
		p.writeLine("    follow: true", "change capture: Redis notifies the worker of changes")
	}
	p.writeSetting(mappingIndent, "missing", m.missing)
	if m.ignored.isWritten() {
		p.writeLine("    "+blank+"_ignored: delete this line only if the values below are safe to ignore", "")
		p.ask(mappingIndent, "", m.ignored)
	}
	printTable(p, m)
	printKey(p, m)
	printColumns(p, m)
	for _, note := range slices.Concat(m.notes, listNotes(m)) {
		p.writeComment(mappingIndent, note)
	}
}

// printEach prints the "each" setting, using names for its placeholders.
func printEach(p *yamlWriter, m *mapping, names []string) {
	isJSON := m.isJSON && m.source != rows.JSON
	if m.names.isSet() || m.values.isSet() || isJSON || m.path != "" || len(m.oldest.options) > 0 {
		p.writeLine("    each:", "one row per field, member or element")
	} else if m.source == rows.List && m.table != nil {
		p.writeLine("    each: true", "one row per element, from left to right")
		return
	}
	if m.names.isSet() {
		p.writeLine(columnIndent+"name: "+scalar(m.names.format(names)), "")
	}
	if m.values.isSet() {
		p.writeLine(columnIndent+"value: "+scalar(m.values.format(names[m.names.countParts():])), "")
	} else if isJSON {
		p.writeLine(columnIndent+"value: json", "")
	}
	if m.path != "" {
		p.writeLine(columnIndent+"path: "+scalar(m.path), "")
	}
	oldest := m.oldest
	if oldest.verdict == suggested { // spell out the default; listNotes warns if the order matters
		oldest.verdict = active
	}
	p.writeSetting(columnIndent, "oldest", oldest)
}

// printTable prints the table and the settings for writing to it.
func printTable(p *yamlWriter, m *mapping) {
	p.writeLine("    table: "+scalar(m.TableName), "")
	if m.table == nil {
		p.writeLine("    create: true", "the table wasn't found, so flush migrate will create it")
		isMirror := !m.names.isSet() && m.source != rows.Stream && len(m.keys.Parts) > 0 && !m.As.takes()
		if isMirror && !m.changed.isWritten() {
			p.writeLine("    # scan: {deletes: 5%}", "enable to delete the rows of deleted or expired Redis keys")
		}
	}
	p.writeSetting(mappingIndent, "write", m.write)
	hasParent := slices.ContainsFunc(m.allColumns(), func(c column) bool { return isReference(c.name) })
	if m.write.assumed() == update {
		// "Those values" continues the comment on "write: update", which says that values without a row are parked.
		p.writeLine("    # no_row: drop", "enable to discard those values instead, such as views of a deleted post")
	} else if m.table != nil && hasParent {
		p.writeLine("    # no_row: drop", "enable to discard entries with a missing parent row instead of parking them")
	}
	if m.table != nil && slices.ContainsFunc(assumedColumns(m.columns), column.isFromField) {
		p.writeLine("    absent: keep", "a missing field leaves its column unchanged")
	}
}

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
