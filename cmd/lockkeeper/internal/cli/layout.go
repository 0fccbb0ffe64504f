package cli

import (
	"cmp"
	"io"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/internal/admin/monitor"
	"github.com/lockkeeper/lockkeeper/internal/text"
)

const (
	// minColumnWidth is the narrowest column in which wrapped text is still readable.
	minColumnWidth = 24

	// codeIndent starts a line that is never wrapped, such as SQL or YAML. Markdown has the same rule.
	codeIndent = "    "
)

// A Layout fits text and tables to a terminal, without truncating them. The zero value is the layout of pipes and
// files, which scripts read: it never wraps a line.
type Layout struct{ Width, Height int }

// LayoutOf returns the layout of an output.
func LayoutOf(w io.Writer) Layout {
	if async, ok := w.(*AsyncWriter); ok {
		w = async.out
	}

	if !isTerminal(w) {
		return Layout{}
	}

	width, height := terminalSize(w.(*os.File))
	return Layout{Width: width, Height: height}
}

// IsTerminal reports whether the output is read by a person rather than a script.
func (l Layout) IsTerminal() bool { return l.Width > 0 }

// Indented returns the layout for lines that the caller will indent by the given number of columns.
func (l Layout) Indented(columns int) Layout {
	if l.IsTerminal() {
		l.Width = max(1, l.Width-columns)
	}

	return l
}

func (l Layout) fits(lines ...string) bool {
	return !l.IsTerminal() || !slices.ContainsFunc(lines, func(line string) bool { return TextWidth(line) > l.Width })
}

// fieldLabel matches a label of up to three words, with its indentation and at least two spaces of padding.
var fieldLabel = regexp.MustCompile(`^ *\S+(?: \S+){0,2}  +`)

// Fit sanitizes lines, which may contain line breaks, and wraps them:
//
//   - Prose keeps its indentation, and a command that it suggests gets a line to itself.
//   - In "label  value", the value wraps within its column.
//   - An indented command or shell comment stays whole, as does any line that is indented by four or more spaces.
func (l Layout) Fit(lines ...string) (fitted []string) {
	for line := range strings.SplitSeq(strings.Join(lines, "\n"), "\n") {
		fitted = append(fitted, l.fitLine(text.Line(line))...)
	}

	return fitted
}

func (l Layout) fitLine(line string) []string {
	if !l.IsTerminal() {
		return []string{line}
	}

	indent, body := cutIndent(line)
	isShell := indent != "" && (commandLength(body) > 0 || strings.HasPrefix(body, "# "))
	isCode := isShell || len(indent) >= len(codeIndent)
	isAligned := strings.Contains(body, columnGap) && l.fits(line)
	if isCode || isAligned {
		return []string{line}
	}

	label := cmp.Or(fieldLabel.FindString(line), indent)
	return l.Field(label, line[len(label):])
}

// Field formats a value after its label, which includes any padding. The value wraps within its own column.
func (l Layout) Field(label, value string) []string {
	if !l.IsTerminal() {
		return []string{label + value}
	}

	return l.labeled(label, text.Line(value), wrapProse)
}

// CodeField is like Field for a value that must stay on one line, such as a shell command.
func (l Layout) CodeField(label, code string) []string {
	if l.fits(label + code) {
		return []string{label + code}
	}

	return []string{strings.TrimRight(label, " "), codeIndent + code}
}

// Quote indents and wraps text from another source, such as the output of a failed command. A terminal gets it
// without color codes. Other control sequences are shown as text.
func (l Layout) Quote(output string) (lines []string) {
	if l.IsTerminal() {
		output = monitor.StripColors(output)
	}

	for line := range strings.Lines(output) {
		line = codeIndent + text.Line(strings.TrimRight(line, "\n"))
		if l.fits(line) {
			lines = append(lines, line)
			continue
		}

		indent, body := cutIndent(line)
		lines = append(lines, l.labeled(indent, body, Wrap)...)
	}

	return lines
}

// labeled wraps a value next to its label, or below it if the label leaves too little room.
func (l Layout) labeled(label, value string, wrap func(string, int) []string) []string {
	room := l.Width - TextWidth(label)
	indent, name := cutIndent(strings.TrimRight(label, " "))
	if room >= min(minColumnWidth, TextWidth(value)) || name == "" {
		return Hang(label, wrap(value, room))
	}

	below := indent + "  "
	return append([]string{indent + name}, Hang(below, wrap(value, l.Width-len(below)))...)
}

// countRows returns the number of terminal rows that lines occupy. The terminal itself wraps a line that is too wide.
func (l Layout) countRows(lines ...string) int {
	rows := len(lines)
	for _, line := range lines {
		column := 0
		for _, r := range line {
			column += runeWidth(r)
			if column > l.Width {
				rows++
				column = runeWidth(r)
			}
		}
	}

	return rows
}

// Hang puts a label before the first line, and indents the other lines to match.
func Hang(label string, lines []string) []string {
	indent := strings.Repeat(" ", TextWidth(label))
	hung := make([]string, len(lines))
	for i, line := range lines {
		hung[i] = label + line
		label = indent
	}

	return hung
}

func cutIndent(line string) (indent, body string) {
	body = strings.TrimLeft(line, " ")
	return line[:len(line)-len(body)], body
}
