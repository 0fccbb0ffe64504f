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
	questions []string // the questions printed so far, which the command repeats in its error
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

// scalar formats valid UTF-8 as a YAML string. YAML supports all of Go's escapes.
func scalar(text string) string {
	// Without quotes, a YAML parser may read these words as null or as booleans.
	if plainName.MatchString(text) && !slices.Contains([]string{"null", "true", "false", "yes", "no", "on", "off", "y", "n"}, strings.ToLower(text)) {
		return text
	}
	return strconv.Quote(text)
}
