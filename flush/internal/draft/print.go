package draft

import (
	"fmt"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
)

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
