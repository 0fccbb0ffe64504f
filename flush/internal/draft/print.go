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

// blank marks a place that only the user can fill. No command accepts a file that still has one.
const blank = "FILL_IN"

const (
	commentColumn = 36
	lineWidth     = 110

	ofMapping = "    " // the indents of lines
	ofColumn  = "      "
)

// scalar returns valid UTF-8 as a text in YAML, which has all the escapes of Go.
func scalar(text string) string {
	if plainName.MatchString(text) && !slices.Contains([]string{"null", "true", "false", "yes", "no", "on", "off", "y", "n"}, strings.ToLower(text)) {
		return text
	}
	return strconv.Quote(text)
}

// A page is YAML. The user's texts reach it only through scalar and show.
type page struct {
	strings.Builder
	questions []string
}

func (p *page) line(setting, comment string) {
	if comment != "" {
		setting = fmt.Sprintf("%-*s  # %s", commentColumn-1, setting, comment)
	}
	p.WriteString(setting + "\n")
}

// comment wraps the first line of a text. The others are commands, which have to stay whole.
func (p *page) comment(indent, text string) {
	text, commands, _ := strings.Cut(text, "\n")
	line := indent + "#"
	for word := range strings.SplitSeq(text, " ") {
		if len(line)+len(word) > lineWidth && !strings.HasSuffix(line, ":") {
			p.line(line, "")
			line = indent + "#  "
		}
		line += " " + word
	}
	p.line(line, "")
	for command := range strings.Lines(commands) {
		p.line(indent+"#     "+strings.TrimSpace(command), "")
	}
}

// ask prints the question of a blank, with the texts that can take its place.
func (p *page) ask(indent, place string, l line[string]) {
	p.questions = append(p.questions, l.question)
	p.comment(indent, "Question: "+l.question+".")
	switch {
	case len(l.options) == 0:
	case l.verdict == askedForName:
		p.line(indent+"# Nothing shows which is right, if any. Look it up in your application, and write the name yourself:", "")
	default:
		p.line(indent+"# Replace "+place+" by one of these:", "")
	}
	for _, o := range l.options {
		p.line(indent+"#   "+o.value, o.when)
	}
}

// withoutGuesses returns a line whose options have a blank for their field, if the user has to name it.
func withoutGuesses(l line[column]) line[column] {
	if !l.isOfNames || l.verdict == asked || l.options[0].hasClue {
		return l
	}
	l.options = lists.Map(l.options, func(o option[column]) option[column] {
		if from := o.value.from; from != nil {
			o.value.from = &piece{name: blank, origin: ofFields, values: from.values}
			if from.origin != ofFields || o.when == "" {
				o.when = show(from.name) + " has " + cmp.Or(o.when, from.describe())
			}
		}
		return o
	})
	return l
}

// setting prints a line as it was judged.
func (p *page) setting(indent, name string, l line[string]) {
	switch l.verdict {
	case active:
		p.line(indent+name+": "+l.options[0].value, l.options[0].when)
	case suggested:
		p.line(indent+"# "+name+": "+l.options[0].value, l.options[0].when)
	case asked, askedForName:
		p.line(indent+name+": "+blank, "")
		p.ask(indent, blank, l)
	}
}

// spellLine returns a line whose options are texts. It leaves out those for which spell returns "".
func spellLine[T any](l line[T], spell func(T) string) line[string] {
	options := lists.Map(l.options, func(o option[T]) option[string] { return option[string]{spell(o.value), o.evidence, o.when} })
	return line[string]{choice[string]{lists.Filter(options, func(o option[string]) bool { return o.value != "" }), l.question, l.isOfNames}, l.verdict}
}

// printMapping adds a mapping to a page.
func printMapping(p *page, m *mapping) {
	names := namesOf(m.parts)
	p.line("  - keys: "+scalar(m.keys.spell(names)), fmt.Sprintf("such as %s; the sample has %d", show(m.chosen[0].Name), len(m.chosen)))
	p.line("    source: "+m.source, "")
	printEach(p, m, names[len(m.keys.Parts):])
	if m.isQuoted {
		p.line("    quoted: true", "a JSON serializer has written the texts")
	}
	p.setting(ofMapping, "take", m.take)
	p.setting(ofMapping, "keep_keys", m.keepKeys)
	p.setting(ofMapping, "group", spellLine(m.group, scalar))
	switch {
	case m.changed.verdict == asked:
		p.line("    changed: ["+blank+"]", "") // without the brackets, it would be the name of a set
		p.ask(ofMapping, "["+blank+"]", m.changed)
	case m.keys.IsFixed():
	case m.As == Increments:
		p.line("    # follow: true", "writes each change at once; better in a large Redis, where a search is slow")
	default:
		p.line("    follow: true", "the worker hears of changes from Redis")
	}
	p.setting(ofMapping, "missing", m.missing)
	if m.ignored.isWritten() && (!m.lacksValue || len(m.rowKey().columns) > 1) { // otherwise the question for the value covers it
		p.line("    "+blank+"_ignored: remove this line only if these values do not matter, or your sql checks them", "")
		p.ask(ofMapping, "", m.ignored)
	}
	if m.needsSQL {
		p.line("    name: "+scalar(m.TableName+"-"+cmp.Or(snakeCase(strings.Join(m.literals(), " ")), "sql")), "")
		printStatements(p, m)
	} else {
		printTable(p, m)
	}
	for _, note := range slices.Concat(m.notes, listNotes(m)) {
		p.comment(ofMapping, note)
	}
}

// printEach prints the setting each. names are those of the parts of its patterns.
func printEach(p *page, m *mapping, names []string) {
	isJSON := m.isJSON && m.source != rows.JSON
	if m.names.Pattern != nil || m.values.Pattern != nil || isJSON || m.path != "" || m.oldest.isWritten() {
		p.line("    each:", "a row for each field, member or element")
	} else if m.source == rows.List && (m.table != nil || m.As.takes()) {
		p.line("    each: true", "a row for each element, from the left; for LPUSH, write {oldest: right}")
		return
	}
	if m.names.Pattern != nil {
		p.line(ofColumn+"name: "+scalar(m.names.spell(names)), "")
	}
	if m.values.Pattern != nil {
		p.line(ofColumn+"value: "+scalar(m.values.spell(names[m.names.countParts():])), "")
	} else if isJSON {
		p.line(ofColumn+"value: json", "")
	}
	if m.path != "" {
		p.line(ofColumn+"path: "+scalar(m.path), "")
	}
	p.setting(ofColumn, "oldest", m.oldest)
}

// printTable prints the settings of a mapping without statements.
func printTable(p *page, m *mapping) {
	p.line("    table: "+scalar(m.TableName), "")
	if m.table == nil {
		p.line("    create: true", "init has found no such table, so flush migrate makes it")
		if m.names.Pattern == nil && m.source != rows.Stream && len(m.keys.Parts) > 0 && !m.As.takes() && !m.changed.isWritten() {
			p.line("    # scan: {deletes: 5%}", "without this, a key that is deleted or expires keeps its rows")
		}
	}
	write := m.write.assumed()
	p.setting(ofMapping, "write", m.write)
	if write == update {
		p.line("    # no_row: drop", "forgets such a value instead, as for a view of a deleted post")
	} else if m.table != nil && slices.ContainsFunc(slices.Concat(m.rowKey().columns, assumedColumns(m.columns)), func(c column) bool { return ownerOf(c.name) != "" }) {
		p.line("    # no_row: drop", "forgets an entry whose parent row is deleted, instead of parking it")
	}
	if m.table != nil && slices.ContainsFunc(assumedColumns(m.columns), func(c column) bool { return c.from != nil && c.from.origin == ofFields }) {
		p.line("    absent: keep", "a missing field leaves its column as it is")
	}
	if m.key.verdict.isQuestion() {
		p.line("    key: {"+blank+"}", "")
		p.ask(ofMapping, "{"+blank+"}", spellKey(m.key, write))
	} else {
		printColumns(p, "key", m.key.assumed().columns)
	}
	if slices.ContainsFunc(m.columns, line[column].isWritten) {
		p.line("    columns:", "")
	} else if len(m.columns) > 0 {
		p.line("    # columns:", "")
	}
	for _, l := range m.columns {
		p.setting(ofColumn, scalar(l.options[0].value.name), spellLine(withoutGuesses(l), func(c column) string {
			isRequired := m.table != nil && c.from != nil && m.table.declared(c).IsRequired
			switch {
			case isRequired && write == insert: // so that a plan knows what the database would refuse
				return spellColumn(c, "required: true")
			case isRequired && write == upsert && c.merge == value.Add && c.from.origin == ofFields:
				c.fallback = "0"
			case c.from != nil && c.from.origin == ofPayload && m.source == rows.String:
				c.from = &piece{name: c.name, values: c.from.values} // a string has only one value
			}
			return spellColumn(c)
		}))
	}
}

// spellKey returns the options of a question for the key, each on one line.
func spellKey(key line[rowKey], write string) line[string] {
	key.options = slices.Clone(lists.Head(key.options, maxOffers))
	for i, o := range key.options {
		if o.value.appends() && write != insert {
			key.options[i].when += "; also set write: insert, and remove each merge"
		} else if !o.value.appends() && write == insert {
			key.options[i].when += "; also set write: update"
		}
	}
	return spellLine(key, func(k rowKey) string {
		if key.verdict == askedForName {
			k = k.withBlanks()
		}
		return "{" + strings.Join(lists.Map(k.columns, func(c column) string { return scalar(c.name) + ": " + spellColumn(c) }), ", ") + "}"
	})
}

// printColumns prints a key or the values of statements, which have no questions of their own.
func printColumns(p *page, heading string, columns []column) {
	if len(columns) > 0 {
		p.line("    "+heading+":", "")
	}
	for _, c := range columns {
		p.line(ofColumn+scalar(c.name)+": "+spellColumn(c), "")
	}
}

// spellColumn returns the settings of a column.
func spellColumn(c column, more ...string) string {
	settings := []string{"type: " + scalar(c.typ.String())}
	if c.from != nil && c.from.name != c.name {
		settings = append(settings, "field: "+scalar(c.from.name))
	}
	if c.from != nil && !c.isKey && c.typ.Kind != value.Text && c.typ.Kind != value.Bytes && slices.Contains(c.from.values, "") {
		settings = append(settings, `empty: "null"`)
	}
	if c.constant != "" && c.constant != blank && !c.typ.Kind.IsNumber() {
		c.constant = strconv.Quote(c.constant)
	}
	for _, setting := range [][2]string{{"constant", c.constant}, {"default", c.fallback}, {"merge", string(c.merge)}} {
		if setting[1] != "" {
			settings = append(settings, setting[0]+": "+setting[1])
		}
	}
	if settings = append(settings, more...); len(settings) == 1 {
		return scalar(c.typ.String())
	}
	return "{" + strings.Join(settings, ", ") + "}"
}

// listNotes says which fields and columns the mapping does not write, and what the sample can't show.
func listNotes(m *mapping) (notes []string) {
	add := func(format string, names []string) {
		if len(names) > 0 {
			notes = append(notes, fmt.Sprintf(format, showAll(lists.Head(names, maxFields))))
		}
	}
	if key, columns := m.rowKey(), assumedColumns(m.columns); m.table != nil {
		spare := namesOf(lists.Filter(listSpare(m.facts, key, columns), func(p *piece) bool { return p.origin == ofFields }))
		if !m.losesFields() {
			add("These fields stay in Redis, and get no column: %s. To write one, name it as the field of a column or value.", spare)
		} else if !m.isReady() { // the plan names those of a file that is ready
			add("These fields are lost unless a column or statement gets them, because take removes them from Redis: %s.", spare)
		}
		add("These columns get no value, and stay as they are: %s. Add those for which Redis has values that the sample lacks.", columnNames(m.table.freeColumns(key.columns, columns)))
	}
	if m.As.takes() {
		return append(notes, "Before the first run, stop the application's own job for these keys. Otherwise both can write the same values.")
	} else if m.As == "" {
		return append(notes, "The values stay in Redis, and the rows follow them. If they are increments or a queue, run init again with --as.")
	}
	return notes
}
