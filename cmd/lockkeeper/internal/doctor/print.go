package doctor

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/internal/text"
)

// labels is the width of the first column.
const labels = 9

// colours of the levels on a terminal.
var colours = map[Level]string{Serious: "\x1b[1;31m", Warning: "\x1b[33m", Note: "\x1b[36m", OK: "\x1b[32m"}

// Print writes the report as text. It wraps lines at the width, except commands, so that users can paste
// them.
func (r *Report) Print(w io.Writer, width int, colour bool) error {
	p := &printer{width: max(width, 40), colour: colour}
	p.wrap("", r.title())
	var fine []string
	changes := false
	for i := range r.Findings {
		f := &r.Findings[i]
		if f.Level == OK {
			fine = append(fine, strings.TrimSpace(f.Check+" "+f.brief))
			continue
		}

		p.finding(f)
		changes = changes || slices.ContainsFunc(f.Commands, func(c string) bool {
			return strings.HasPrefix(c, "CONFIG SET") || strings.HasPrefix(c, "ACL SETUSER")
		})
	}

	p.line("", "")
	if len(fine) > 0 {
		p.wrap(p.paint(OK, "ok"), strings.Join(fine, ", "))
	}

	if changes {
		p.wrap("hint", "changes made with CONFIG SET and ACL SETUSER are lost on restart; persist them with CONFIG REWRITE (or ACL SAVE)")
	}

	p.wrap(p.paint(r.Verdict, "verdict"), r.verdict())
	_, err := io.WriteString(w, p.text.String())
	return err
}

func (r *Report) title() string {
	if r.Database == "" {
		return r.Server + " at " + r.Redis
	}

	return r.Server + " at " + r.Redis + ", and " + r.Database
}

// verdict sums up the findings in a line.
func (r *Report) verdict() string {
	var counts []string
	for _, c := range []struct {
		level     Level
		one, many string
	}{{Serious, "serious", "serious"}, {Warning, "warning", "warnings"}, {Note, "note", "notes"}} {
		if n := r.count(c.level); n > 0 {
			counts = append(counts, plural(int64(n), c.one, c.many))
		}
	}

	all := strings.Join(counts, ", ")
	switch r.Verdict {
	case Serious:
		return all + ": fix the serious problems first"
	case Warning:
		return all + ": no serious problems found"
	case Note:
		return "no problems found; " + all
	}

	return "no problems found"
}

// A printer collects lines.
type printer struct {
	text   strings.Builder
	width  int
	colour bool
}

func (p *printer) finding(f *Finding) {
	label := string(f.Level)
	if f.Level != Note {
		label = strings.ToUpper(label)
	}

	p.line("", "")
	p.wrap(p.paint(f.Level, label), f.Check+": "+f.What)
	if f.Why != "" {
		p.wrap("  why", f.Why)
	}

	next := "  fix"
	if f.Fix != "" {
		p.wrap(next, f.Fix)
		next = ""
	}

	for _, command := range f.Commands {
		p.line(next, command)
		next = ""
	}
}

// paint colours a label, and pads it to the width of its column.
func (p *printer) paint(l Level, label string) string {
	label = fmt.Sprintf("%-*s", labels, label)
	if !p.colour {
		return label
	}

	return colours[l] + label + "\x1b[0m"
}

// line adds a line without wrapping it.
func (p *printer) line(label, value string) {
	if value = text.Line(value); value != "" {
		value = fmt.Sprintf("%-*s", labels, label) + value
	}

	p.text.WriteString(value + "\n")
}

// wrap adds a text, wrapped at the width. A text without a label begins at the margin.
func (p *printer) wrap(label, value string) {
	indent := labels
	if label == "" {
		indent = 0
	}

	room := p.width - indent
	for rest := text.Line(value); rest != ""; {
		part := rest
		if len([]rune(part)) > room {
			part = cut(part, room)
		}

		rest = strings.TrimPrefix(rest[len(part):], " ")
		p.text.WriteString(fmt.Sprintf("%-*s", indent, label) + part + "\n")
		label = ""
	}
}

// cut returns as many words as fit into the room, and at least one.
func cut(text string, room int) string {
	end := strings.IndexByte(text, ' ')
	if end < 0 {
		return text
	}

	for {
		next := strings.IndexByte(text[end+1:], ' ')
		if next < 0 || len([]rune(text[:end+1+next])) > room {
			return text[:end]
		}

		end += 1 + next
	}
}
