package draft

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

const (
	maxNotes      = 30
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

func (p *page) comment(text string) {
	line := "    #"
	for word := range strings.SplitSeq(text, " ") {
		if len(line)+len(word) > lineWidth && !strings.HasSuffix(line, ":") {
			p.line(line, "")
			line = "    #  "
		}
		line += " " + word
	}
	p.line(line, "")
}

func (d *draft) print() string {
	var names []string
	for _, part := range d.parts {
		names = append(names, part.name)
	}
	keys := d.Keys.Text
	if d.isGlob {
		keys = joinPattern(d.Keys.Literals, names)
	}
	p := &page{}
	p.line("mappings:", "")
	p.line("  - keys: "+scalar(keys), fmt.Sprintf("such as %s; the sample has %d", show(d.keys[0].Name), len(d.keys)))
	p.line("    source: "+d.source, "")
	if d.eachNames != nil {
		p.line("    each: {"+d.eachSettings(names[len(d.Keys.Parts):])+"}", "a row for each field or member")
	}
	p.line("    follow: true", "the worker hears of changes from Redis")
	p.line("    table: "+scalar(d.Table), "")
	if d.isNew {
		p.line("    create: true", "init has found no such table, so flush migrate makes it")
		if d.eachNames == nil && d.source != rows.Stream && len(d.Keys.Parts) > 0 {
			p.line("    # scan: {deletes: 5%}", "without this, a key that is deleted or expires keeps its rows")
		}
	} else {
		p.line("    write: update", "no row is made or deleted; a value without a row is parked")
	}
	if !d.isNew && !d.hasOneValue() {
		p.line("    absent: keep", "a missing field leaves its column as it is")
	}
	d.printColumns(p, "key", d.key)
	d.printColumns(p, "columns", d.columns)
	if len(d.notes) > maxNotes {
		d.notes = append(d.notes[:maxNotes], fmt.Sprintf("There are %d more such notes.", len(d.notes)-maxNotes))
	}
	for _, text := range append(d.notes, d.advice()...) {
		p.comment(text)
	}
	return p.String()
}

func (d *draft) eachSettings(names []string) string {
	pattern := d.eachNames.Text
	if d.each == nil {
		pattern = joinPattern(d.eachNames.Literals, names)
	}
	if d.isJSON {
		return "name: " + scalar(pattern) + ", value: json"
	}
	return "name: " + scalar(pattern)
}

func (d *draft) printColumns(p *page, heading string, columns []column) {
	if len(columns) > 0 {
		p.line("    "+heading+":", "")
	}
	for _, c := range columns {
		var more string
		if c.from.name != c.name && !(d.source == rows.String && heading == "columns") {
			more += ", field: " + scalar(c.from.name)
		}
		if c.typ.Kind != value.Text && c.typ.Kind != value.Bytes && slices.Contains(c.from.values, "") {
			more += `, empty: "null"`
		}
		settings := scalar(c.typ.String())
		if more != "" {
			settings = "{type: " + settings + more + "}"
		}
		p.line("      "+scalar(c.name)+": "+settings, "")
	}
}

// advice names the settings that only the user can choose, because the sample does not show what the values mean.
func (d *draft) advice() []string {
	hasNumbers := slices.ContainsFunc(d.columns, func(c column) bool {
		return c.typ.Kind == value.Int64 || c.typ.Kind == value.Float64 || c.typ.Kind == value.Decimal
	})
	switch {
	case d.source == rows.List:
		return []string{"The rows are a copy of the list, by position. If it is a queue that only the flush should empty, " +
			"remove the key and the position from the mapping, if it has them, and add take: true and write: insert."}
	case !hasNumbers || d.isJSON || d.source == rows.Stream || d.source == rows.Set:
		return nil
	}
	return []string{
		"A number in Redis replaces the one in its column, and stays in Redis. That is right for a total; " +
			"merge: max on the column also protects it if its key expires and starts again.",
		"If Redis counts only what is not yet in the table, and the application never reads the number, " +
			"add take: true to the mapping and merge: add to the column before the first run.",
	}
}
