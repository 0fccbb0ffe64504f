package draft

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
	"github.com/lockkeeper/lockkeeper/internal/text"
)

const (
	commentColumn = 36
	lineWidth     = 110
)

// scalar returns valid UTF-8 as a text in YAML, which has all the escapes of Go.
func scalar(text string) string {
	if plainName.MatchString(text) && !slices.Contains([]string{"null", "true", "false", "yes", "no", "on", "off", "y", "n"}, strings.ToLower(text)) {
		return text
	}
	return strconv.Quote(text)
}

// A page is YAML. The user's texts reach it only through scalar and show.
type page struct{ strings.Builder }

func (p *page) line(setting, comment string) {
	if comment != "" {
		setting = fmt.Sprintf("%-*s # %s", commentColumn, setting, comment)
	}
	p.WriteString(setting + "\n")
}

// comment wraps the first line of a text. The others are commands, which have to stay whole.
func (p *page) comment(text string) {
	text, commands, _ := strings.Cut(text, "\n")
	line := "    #"
	for word := range strings.SplitSeq(text, " ") {
		if len(line)+len(word) > lineWidth && !strings.HasSuffix(line, ":") {
			p.line(line, "")
			line = "    #  "
		}
		line += " " + word
	}
	p.line(line, "")
	for command := range strings.Lines(commands) {
		p.line("    #     "+strings.TrimSpace(command), "")
	}
}

// print adds the mapping to a page.
func (d *draft) print(p *page) {
	names := namesOf(d.parts)
	p.line("  - keys: "+scalar(d.keys.spell(names)), fmt.Sprintf("such as %s; the sample has %d", show(d.chosen[0].Name), len(d.chosen)))
	p.line("    source: "+d.source, "")
	d.printEach(p, names[len(d.keys.Parts):])
	if d.isQuoted {
		p.line("    quoted: true", "a JSON serializer has written the texts")
	}
	if d.takes() {
		d.printTake(p)
	}
	if d.changed != "" {
		p.line("    changed: "+scalar(d.changed), "only the ids in this set are written, and they leave it")
	} else if !d.keys.IsFixed() {
		p.line("    follow: true", "the worker hears of changes from Redis")
	}
	if d.missing != "" {
		p.line("    missing: "+d.missing, "what happens to the row of an entry that is removed or expires")
	}
	if d.needsSQL {
		p.line("    name: "+scalar(d.TableName+"-"+cmp.Or(snakeCase(strings.Join(d.spelledWords(), " ")), "sql")), "")
		d.printStatements(p)
	} else {
		p.line("    table: "+scalar(d.TableName), "")
		d.printWrite(p)
		d.printColumns(p, "key", d.key)
		d.printColumns(p, "columns", d.columns)
	}
	for _, gap := range d.gaps {
		p.comment(blank + ": " + text.Line(gap) + ".")
	}
	for _, note := range append(d.notes, d.advice()...) {
		p.comment(note)
	}
}

// printEach prints the setting each. names are those of the parts of its patterns.
func (d *draft) printEach(p *page, names []string) {
	var settings []string
	comment := "a row for each field or member"
	if d.names.Pattern != nil {
		settings = append(settings, "name: "+scalar(d.names.spell(names)))
	}
	switch {
	case d.values.Pattern != nil:
		settings = append(settings, "value: "+scalar(d.values.spell(names[d.names.countParts():])))
	case d.isJSON && d.source != rows.JSON:
		settings = append(settings, "value: json")
	}
	if d.path != "" {
		settings, comment = append(settings, "path: "+scalar(d.path)), "a row for each element"
	}
	switch {
	case d.source == rows.List && d.takes() && d.takesFromRight():
		settings, comment = append(settings, "oldest: right"), "the sample shows that the application calls LPUSH"
	case d.source == rows.List && d.takes():
		settings, comment = append(settings, "oldest: left"), "for RPUSH; write right if the application calls LPUSH"
	case d.source == rows.List && d.table != nil && settings == nil:
		p.line("    each: true", "a row for each element")
	}
	if settings != nil {
		p.line("    each: {"+strings.Join(settings, ", ")+"}", comment)
	}
}

func (d *draft) printTake(p *page) {
	p.line("    take: true", "what is written leaves Redis")
	if d.keepsKeys() {
		p.line("    keep_keys: true", "a framework's cache may need the key, so it stays with 0")
	}
	if d.group != "" {
		p.line("    group: "+scalar(d.group), "what this group has acknowledged gets no row")
	}
}

// keepsKeys reports whether the keys are counters in the cache of a framework, which may fail on a missing key.
func (d *draft) keepsKeys() bool {
	return d.As == Increments && d.source == rows.String && route.IsBehindFramework(d.keys.Pattern)
}

func (d *draft) printWrite(p *page) {
	if d.table == nil {
		p.line("    create: true", "init has found no such table, so flush migrate makes it")
		if d.names.Pattern == nil && d.source != rows.Stream && len(d.keys.Parts) > 0 && !d.takes() && d.changed == "" {
			p.line("    # scan: {deletes: 5%}", "without this, a key that is deleted or expires keeps its rows")
		}
	}
	switch d.write {
	case update:
		p.line("    write: update", "no row is made or deleted; a value without a row is parked")
	case insert:
		p.line("    write: insert", "each entry becomes a new row")
	case upsert:
		p.line("    write: upsert", fmt.Sprintf("missing rows are made: %d of %d in the sample", d.stored.missing, d.stored.missing+d.stored.found))
	}
	if d.table != nil && slices.ContainsFunc(d.columns, func(c column) bool { return c.from != nil && c.from.origin == ofFields }) {
		p.line("    absent: keep", "a missing field leaves its column as it is")
	}
}

func (d *draft) printColumns(p *page, heading string, columns []column) {
	if len(columns) > 0 {
		p.line("    "+heading+":", "")
	}
	for _, c := range columns {
		var more string
		if c.from != nil && c.from.name != c.name && (d.needsSQL || d.source != rows.String || c.from.origin != ofPayload) {
			more += ", field: " + scalar(c.from.name)
		}
		if c.from != nil && heading != "key" && c.typ.Kind != value.Text && c.typ.Kind != value.Bytes && slices.Contains(c.from.values, "") {
			more += `, empty: "null"`
		}
		if heading == "columns" && d.write == insert && d.table != nil && c.from != nil && d.allColumns().named(c.name)[0].IsRequired {
			more += ", required: true" // so that a plan knows what the database would refuse
		}
		for _, setting := range [][2]string{{"constant", c.constant}, {"default", c.fallback}, {"merge", string(c.merge)}} {
			if setting[1] != "" {
				more += ", " + setting[0] + ": " + setting[1]
			}
		}
		settings := scalar(c.typ.String())
		if c.mayGetClock {
			settings = blank
		} else if more != "" {
			settings = "{type: " + settings + more + "}"
		}
		p.line("      "+scalar(c.name)+": "+settings, c.comment)
	}
}

// advice says what only the user can know, because the sample does not show it.
func (d *draft) advice() []string {
	other := d.Options
	switch {
	case d.takes():
		return []string{"Before the first run, stop the application's own job for these keys. Otherwise both can write the same values."}
	case d.As != "" || findLibrary(d.chosen) != "":
		return nil
	case d.source == rows.List || d.source == rows.Stream:
		other.As = Queue
		return []string{"The rows are a copy of the " + d.source + ". If it is a queue that the flush should empty, run:\n" + other.commandLine()}
	case !slices.ContainsFunc(d.columns, func(c column) bool { return c.from != nil && d.isCounter(&c) }) || d.isJSON || len(d.key) == 0:
		return nil
	}
	other.As = Increments
	return []string{"A number in Redis replaces the one in its column, and stays in Redis. That is right for a total. " +
		"If Redis counts only what is not yet in the table, use the file of this command instead:\n" + other.commandLine()}
}
