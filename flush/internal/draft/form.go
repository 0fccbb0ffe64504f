package draft

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"
)

// blank is the placeholder for an answer. No command accepts a file that still contains it.
const blank = "FILL_IN"

const (
	commentColumn = 36
	lineWidth     = 100

	mappingIndent = "    "   // for the settings of a mapping
	columnIndent  = "      " // for the lines under "key" and "columns"
)

// A question explains one blank.
type question struct {
	text    string
	choices []choice
}

// A choice is a text that can replace a blank.
type choice struct {
	answer string
	when   string // a comment, or ""
}

// A form accumulates YAML. User data must pass through scalar or quote first.
type form struct {
	strings.Builder
	width     int // of the terminal, or 0
	indent    string
	questions []question
}

// set prints a setting, followed by an aligned comment if there is one.
func (f *form) set(setting, comment string) {
	line := f.indent + setting
	if comment != "" {
		line = fmt.Sprintf("%-*s  # %s", commentColumn-1, line, comment)
	}
	f.WriteString(line + "\n")
}

// ask prints a setting below the questions for its blanks. It doesn't repeat a question.
func (f *form) ask(setting string, questions ...question) {
	for _, q := range questions {
		isSame := func(asked question) bool { return asked.text == q.text && slices.Equal(asked.choices, q.choices) }
		if slices.ContainsFunc(f.questions, isSame) {
			continue
		}
		f.questions = append(f.questions, q)

		f.comment(q.text, "#")
		widest := 0
		for _, c := range q.choices {
			widest = max(widest, utf8.RuneCountInString(c.answer))
		}
		for _, c := range q.choices {
			line := fmt.Sprintf("#   %-*s  # %s", widest, c.answer, c.when)
			f.set(strings.TrimRight(line, " #"), "")
		}
	}
	f.set(setting, "")
}

// confirm prints a line that the user deletes to agree.
func (f *form) confirm(text string) {
	f.ask(blank+": delete this line to confirm", question{text: text})
}

// warn prints a warning, which the command repeats on standard error.
func (f *form) warn(format string, args ...any) {
	f.comment("WARNING: "+fmt.Sprintf(format, args...), "#  ")
}

// comment prints wrapped prose. Each line after the first starts with continuation.
func (f *form) comment(prose, continuation string) {
	width := lineWidth
	if f.width > 0 {
		width = min(width, f.width-1)
	}

	line := "#"
	for word := range strings.SplitSeq(prose, " ") {
		// Don't break after a colon, so that a setting such as "write: upsert" stays on one line.
		if len(f.indent)+len(line)+len(word) >= width && !strings.HasSuffix(line, ":") {
			f.set(line, "")
			line = continuation
		}
		line += " " + word
	}
	f.set(line, "")
}

// err returns an error that lists the first sentence of each question, or nil if there are none.
func (f *form) err() error {
	if len(f.questions) == 0 {
		return nil
	}
	lines := []string{"the config file has open questions:"}
	for _, q := range f.questions {
		summary, _, _ := strings.Cut(q.text, "? ")
		lines = append(lines, "  "+strings.TrimSuffix(summary, "?")+"?")
	}
	return refuse("%s", strings.Join(slices.Compact(lines), "\n"))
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
