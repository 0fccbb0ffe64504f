package draft

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/sample"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
	"github.com/lockkeeper/lockkeeper/internal/text"
)

// The values of the setting "write".
const (
	upsert = "upsert"
	update = "update"
	insert = "insert"
)

// fillForm returns the YAML, and an error that lists its questions.
func (m *mapping) fillForm() (string, error) {
	f := &form{width: m.Width}
	f.set("mappings:", "")
	pattern := m.keyPattern.format(m.fieldsOf(keyPart))
	prefix, _, _ := strings.Cut(pattern, "{")
	example := route.HideTokens(m.redisKeys[0].Name, prefix) // the file will be committed
	f.set("  - keys: "+scalar(pattern), fmt.Sprintf("such as %s (%d sampled)", quote(example), len(m.redisKeys)))

	f.indent = mappingIndent
	m.printExcept(f)
	m.printSource(f)
	m.printTake(f)
	m.printTable(f)
	m.printWrite(f)
	m.printMissing(f)
	m.printKey(f)
	m.printColumns(f)
	m.printWarnings(f)
	return f.String(), f.err()
}

func (m *mapping) fieldsOf(r role) []string {
	return lists.Map(m.withRole(r), func(p *piece) string { return p.field })
}

// printExcept asks about Redis keys that match the pattern but would be parked, such as pv:total among days.
func (m *mapping) printExcept(f *form) {
	strays := slices.Clone(m.otherKeys)
	for _, p := range m.withRole(keyPart) {
		if !p.isBound() || !p.fits(*p.column) {
			continue
		}
		for i, v := range p.values {
			if _, err := p.convert(*p.column, v); err != nil {
				strays = append(strays, m.redisKeys[i].Name)
			}
		}
	}
	strays = lists.Filter(lists.Distinct(strays), utf8.ValidString)
	if len(strays) == 0 {
		return
	}

	patterns := lists.Map(strays, func(key string) string { return strconv.Quote(sample.GlobOf(key)) })
	f.ask("except: "+blank, question{
		text:    "Which Redis keys aren't rows? These have another type, or an ID that doesn't fit its column.",
		choices: []choice{{answer: "[" + strings.Join(patterns, ", ") + "]"}},
	})
}

func (m *mapping) printSource(f *form) {
	var alternative string
	switch {
	case m.isCount:
	case m.isWholeHash():
		alternative = "a row per hash; for a row per field, use --each '*'"
	case m.source == rows.Set:
		alternative = "a row per member; for the size, use --as totals"
	}
	f.set("source: "+m.source, alternative)
	if m.isCount {
		f.set("count: true", "writes the size of each Redis key")
	} else if m.isQuoted {
		f.set("quoted: true", "the application JSON-encodes its strings")
	}

	var each []string
	if m.each.isSet() {
		setting := "name: "
		if m.source == rows.List {
			setting = "value: "
		}
		each = append(each, setting+scalar(m.each.format(m.fieldsOf(entryPart))))
	}
	if m.isJSON {
		each = append(each, "value: json")
	}

	switch {
	case m.source == rows.List && m.As.takes():
		f.ask("each: {"+strings.Join(append(each, "oldest: "+blank), ", ")+"}", question{
			text:    "Which end of the list has the oldest entry?",
			choices: []choice{{"left", "the application uses RPUSH"}, {"right", "the application uses LPUSH"}},
		})
	case len(each) > 0:
		f.set("each: {"+strings.Join(each, ", ")+"}", "")
	case m.source == rows.List:
		f.set("each: true", "")
	}
}

// printTake prints how the worker finds changes. It asks before it removes data that the application may read again.
func (m *mapping) printTake(f *form) {
	if !m.As.takes() {
		if !m.keyPattern.IsFixed() {
			f.set("follow: true", "detects changes; the data stays in Redis")
		}
		return
	}

	// The unmapped fields of a whole hash stay in Redis.
	lost := lists.Filter(m.homeless(), func(p *piece) bool { return !p.isPart() && !m.isWholeHash() })
	mayBeCache := m.As == Queue && m.source != rows.Stream && (m.source != rows.List || m.expires())
	removes := []choice{{"true", "REMOVES entries from Redis as they are flushed"}}
	switch {
	case len(lost) > 0:
		f.ask("take: "+blank, question{
			text: "May the worker discard the data that fits no column? That is " + describeAll(lost) +
				". If you need it, add a column. If the application reads entries back, use --as copy.",
			choices: removes,
		})
	case mayBeCache:
		f.ask("take: "+blank, question{
			text:    "May the worker remove the entries? If they are a cache, or the application reads them back, use --as copy.",
			choices: removes,
		})
	default:
		f.set("take: true", "removes flushed values from Redis")
	}

	if m.As == Increments && m.source == rows.String && route.HasFrameworkPrefix(m.keyPattern.Pattern) {
		f.ask("keep_keys: "+blank, question{
			text:    "Does the application need its counters to exist?",
			choices: []choice{{"true", "resets them to 0, as Django's cache.incr requires"}, {"false", "deletes them"}},
		})
	}
	m.printGroup(f)
}

func (m *mapping) printGroup(f *form) {
	switch {
	case m.Group == noGroup:
	case m.Group != "":
		f.set("group: "+scalar(m.Group), "stop its consumers first")
	case len(m.groups()) > 0:
		f.ask("group: "+blank, question{
			text: "Which consumer group has written the rows so far? The worker replaces it, and skips the entries " +
				"that it acknowledged. If there is none, delete the line.",
			choices: lists.Map(m.groups(), func(group string) choice { return choice{answer: scalar(group)} }),
		})
	}
}

func (m *mapping) printTable(f *form) {
	f.set("table: "+scalar(m.TableName), "")
	switch {
	case m.similarTable != "":
		f.ask("create: "+blank, question{
			text: fmt.Sprintf("Do you want a new table? To use the existing table %s, run init again with --table %s.",
				quote(m.similarTable), text.ShellWord(m.similarTable)),
			choices: []choice{{answer: "true"}},
		})
	case m.table.isNew:
		f.set("create: true", "")
	}

	if m.As == Copy && m.isInUse && m.hasValues() {
		f.confirm("Does this data change only in Redis? If the Redis keys are a cache of the table, don't flush them: " +
			"stale values would OVERWRITE edits made in SQL.")
	}
}

// hasValues reports whether an entry has anything to write besides its key.
func (m *mapping) hasValues() bool { return len(m.withRole(namedField, wholeValue, tally)) > 0 }

// write returns the "write" setting, or blank.
func (m *mapping) write() string {
	switch {
	case m.key.width() == 0 && m.As == Queue:
		return insert
	case m.table.isNew, !m.hasValues(), m.As.copies() && !m.isInUse:
		return upsert
	case m.belongsToExistingRow():
		return update
	}
	return blank
}

// belongsToExistingRow reports whether a Redis key is named after a row that only the application can insert.
func (m *mapping) belongsToExistingRow() bool {
	if m.As == Queue || !m.isWholeKey() || !m.key.isComplete() || !m.table.isPrimaryKey(*m.key.pieces[0].column) {
		return false
	}
	lacksText := slices.ContainsFunc(m.table.columns, func(c tableColumn) bool {
		return c.IsRequired && c.Type.Kind == value.Text && m.isFree(c) && len(m.piecesFor(c)) == 0
	})
	updatesByID := m.Column != "" && m.table.hasRows && strings.EqualFold(m.table.primary[0], "id")
	return lacksText || updatesByID
}

func (m *mapping) printWrite(f *form) {
	const parks = "a value without a row is parked, unless you add no_row: drop"
	switch m.write() {
	case insert:
		f.set("write: insert", "inserts one row per entry")
	case upsert:
		f.set("write: upsert", "inserts missing rows, even deleted ones")
	case update:
		f.set("write: update", parks)
	default:
		choices := []choice{{upsert, "yes, even a row that was deleted in SQL"}, {update, "no: " + parks}}
		if m.As == Queue {
			choices = append(choices, choice{insert, `never update, so remove each merge; without "key", every entry is a new row`})
		}
		f.ask("write: "+blank, question{text: "Should the worker insert missing rows?", choices: choices})
	}

	// An insert needs this too: otherwise, NULL would replace the column's default.
	if len(m.withRole(namedField)) > 0 && (m.As.takes() || m.isWholeHash()) {
		f.set("absent: keep", "a missing field leaves its column unchanged; null clears it")
	}
}

// printMissing says what happens to a row when its data disappears from Redis.
func (m *mapping) printMissing(f *form) {
	switch {
	case m.As.takes() || m.source == rows.Stream:
	case m.isCount && m.write() != upsert:
		f.ask("missing: "+blank, question{
			text: "What does it mean when a Redis key disappears?",
			choices: []choice{
				{"zero", "its last member was removed; needs write: update"},
				{"keep", "it expired, so the row keeps its count"},
			},
		})
	case !m.canDeleteEntries():
		f.set("missing: keep", "a row stays when its data is removed from Redis")
	case m.As == Copy && !m.table.hasRows && m.keyPattern.IsFixed() && !m.expires():
		f.set("missing: delete", "a row is DELETED when its entry is removed from Redis")
	default:
		f.ask("missing: "+blank, question{
			text:    "Should a row be deleted when its entry leaves Redis? Delete only if Redis holds every row.",
			choices: []choice{{"keep", "no"}, {"delete", "yes, also when the Redis key expires; needs write: upsert"}},
		})
	}
}

// canDeleteEntries reports whether the name of a Redis key can select the rows of its entries.
func (m *mapping) canDeleteEntries() bool {
	selectsRows := func(p *piece) bool {
		if !p.isBound() {
			return len(m.key.open) > 0 || slices.Contains(m.key.pieces, p)
		}
		return slices.Contains(m.key.pieces, p) && p.isCanonicalIn(*p.column)
	}
	return !m.isWholeKey() && m.key.width() > len(m.keyPattern.Parts) && lists.Every(m.withRole(keyPart), selectsRows)
}

func (m *mapping) printWarnings(f *form) {
	if m.strayKey != "" {
		f.warn("keys such as %s are skipped, because a placeholder doesn't match a colon.", quote(m.strayKey))
	}
	m.warnOfCutID(f)
	if len(m.skippedNames) > 0 {
		f.warn("entries such as %s are skipped. For those, run init again with another --each.", quote(m.skippedNames[0]))
	}
	if homeless := m.homeless(); len(homeless) > 0 {
		f.warn("no column stores %s.", describeAll(homeless))
	}
	for _, p := range m.bound() {
		if !p.fits(*p.column) {
			f.warn("%s doesn't fit the column %s, so its entries would be parked.", p.describe(), quote(p.column.Name))
		}
	}

	isLeftNull := func(c tableColumn) bool {
		return !c.IsRequired && !c.HasDefault && !m.isKeyColumn(c) && !m.table.isPrimaryKey(c)
	}
	if leftNull := m.freeColumns(isLeftNull); len(leftNull) > 0 && m.write() != update {
		f.warn("unless you map them, inserted rows have NULL in %s.", quoteAll(columnNames(leftNull)))
	}

	isArray := func(p *piece) bool { return len(p.values) > 0 && strings.HasPrefix(p.values[0], "[{") }
	if slices.ContainsFunc(m.unbound(), isArray) {
		f.comment("For a row per array element, see docs/reference/flush-file.md#one-row-per-json-element", "#")
	}
}

func describeAll(pieces []*piece) string {
	return strings.Join(lists.Map(pieces, (*piece).describe), ", ")
}
