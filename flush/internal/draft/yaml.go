package draft

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// blank is the placeholder for an answer. No command accepts a file that still contains it.
const blank = "FILL_IN"

const (
	commentColumn = 36
	lineWidth     = 110

	mappingIndent = "    "   // for the settings of a mapping
	columnIndent  = "      " // for the lines under "key", "columns" and "each"
)

// A yamlWriter accumulates YAML. User data must pass through scalar or quote first.
type yamlWriter struct {
	strings.Builder
	width     int      // of the terminal, or 0
	questions []string // the questions printed so far, which the command repeats in its error
}

// writeSetting prints a line as an enabled setting, a commented-out suggestion or a question, depending on its
// verdict. The best option comes first in l.options. An option's when field is the comment printed next to it.
func (w *yamlWriter) writeSetting(indent, name string, l line[string]) {
	switch l.verdict {
	case active:
		winner := l.options[0]
		w.writeLine(indent+name+": "+winner.value, winner.when)
	case suggested:
		likeliest := l.options[0]
		w.writeLine(indent+"# "+name+": "+likeliest.value, likeliest.when)
	case asked, askedForName:
		w.writeLine(indent+name+": "+blank, "")
		w.writeQuestion(indent, blank, l)
	}
}

// writeQuestion records and prints a question, with the options that can replace its placeholder.
func (w *yamlWriter) writeQuestion(indent, placeholder string, l line[string]) {
	w.questions = append(w.questions, l.question)
	w.writeComment(indent, "Question: "+l.question)
	if len(l.options) == 0 {
		return
	}

	instruction := "Replace " + placeholder + " with one of these:"
	if l.verdict == askedForName {
		instruction = "The sample doesn't show which is correct, if any. " +
			"Check your application's code and enter the name:"
	}
	w.writeLine(indent+"# "+instruction, "")
	for _, o := range l.options {
		w.writeLine(indent+"#   "+o.value, o.when)
	}
}

// writeLine prints a setting, followed by an aligned comment if there is one.
func (w *yamlWriter) writeLine(setting, comment string) {
	if comment != "" {
		setting = fmt.Sprintf("%-*s  # %s", commentColumn-1, setting, comment)
	}
	w.WriteString(setting + "\n")
}

// writeComment prints a text as comment lines. Its first line is prose, which is wrapped. Any further lines are
// commands, which have to stay whole.
func (w *yamlWriter) writeComment(indent, text string) {
	prose, commands, _ := strings.Cut(text, "\n")
	w.writeWrapped(indent, prose)
	for command := range strings.Lines(commands) {
		w.writeLine(indent+"#     "+strings.TrimSpace(command), "")
	}
}

func (w *yamlWriter) writeWrapped(indent, prose string) {
	width := lineWidth
	if w.width > 0 {
		width = min(width, w.width-1)
	}

	current := indent + "#"
	for word := range strings.SplitSeq(prose, " ") {
		// Don't break after a colon, so that a setting such as "write: upsert" stays on one line.
		if len(current)+len(word) > width && !strings.HasSuffix(current, ":") {
			w.writeLine(current, "")
			current = indent + "#  "
		}
		current += " " + word
	}
	w.writeLine(current, "")
}

// formatLine converts the value of each option to YAML.
func formatLine[T any](l line[T], format func(T) string) line[string] {
	formatted := choice[string]{question: l.question}
	for _, o := range l.options {
		formatted.options = append(formatted.options, option[string]{
			value:    format(o.value),
			evidence: o.evidence,
			when:     o.when,
		})
	}
	return line[string]{choice: formatted, verdict: l.verdict}
}

// yamlKeywords are the words that a YAML parser may read as null or as booleans, unless they are quoted.
var yamlKeywords = []string{"null", "true", "false", "yes", "no", "on", "off", "y", "n"}

// scalar formats valid UTF-8 as a YAML string. YAML supports all of Go's escapes.
func scalar(text string) string {
	if plainName.MatchString(text) && !slices.Contains(yamlKeywords, strings.ToLower(text)) {
		return text
	}
	return strconv.Quote(text)
}
