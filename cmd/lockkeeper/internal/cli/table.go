package cli

import (
	"slices"
	"strings"
	"unicode"

	"golang.org/x/text/width"

	"github.com/lockkeeper/lockkeeper/internal/text"
)

// TableLines formats the rows added by fill as a table, preceded by an empty line.
func TableLines(fill func(row func(cells ...string))) []string {
	var rows [][]string
	fill(func(cells ...string) { rows = append(rows, slices.Clone(cells)) })
	return append([]string{""}, new(Table).Lines(rows)...)
}

// A Table aligns cells in columns. The first batch of rows determines the column widths.
type Table struct{ widths []int }

// Lines formats the next batch of rows.
func (t *Table) Lines(rows [][]string) []string {
	for _, cells := range rows {
		for i := range cells {
			cells[i] = text.Line(cells[i])
		}
	}

	if t.widths == nil {
		t.widths = Widths(rows)
	}

	lines := make([]string, len(rows))
	for i, cells := range rows {
		var line strings.Builder
		over := 0 // accumulated overflow, in terminal columns
		for j, cell := range cells {
			gap := t.widths[j] + 2 - TextWidth(cell) - over
			over = max(0, 1-gap)
			line.WriteString(cell + strings.Repeat(" ", max(1, gap)))
		}

		lines[i] = strings.TrimRight(line.String(), " ")
	}

	return lines
}

// Widths returns the width of the widest cell in each column.
func Widths(rows [][]string) (widths []int) {
	for _, cells := range rows {
		for i, cell := range cells {
			if i == len(widths) {
				widths = append(widths, 0)
			}

			widths[i] = max(widths[i], TextWidth(cell))
		}
	}

	return widths
}

// wrapRow wraps a table row that is wider than the terminal. Continuation lines are aligned with the last column that
// starts within the first two thirds of the width. Other lines are returned unchanged.
func wrapRow(row string, width int) []string {
	var lines []string
	last := strings.LastIndex(cutEnd(row, 2*width/3), "  ")
	if last < 0 || strings.TrimLeft(row[:last], " ") == "" {
		return []string{row}
	}

	indent := strings.Repeat(" ", TextWidth(row[:last])+2)
	for least := last + 2; TextWidth(row) > width; least = len(indent) {
		end := strings.LastIndexByte(cutEnd(row, width+1), ' ')
		if end <= least { // a word that is too long for any line
			break
		}

		lines = append(lines, strings.TrimRight(row[:end], " "))
		row = indent + strings.TrimLeft(row[end:], " ")
	}

	return append(lines, row)
}

// TextWidth returns the width of a text in terminal columns.
func TextWidth(text string) int {
	columns := 0
	for _, r := range text {
		columns += runeWidth(r)
	}

	return columns
}

func runeWidth(r rune) int {
	switch {
	case r < 0x300:
		return 1
	case unicode.In(r, unicode.Mn, unicode.Me, unicode.Cf), r >= 0x1160 && r <= 0x11ff: // accents, joiners, and the rest of a Korean syllable
		return 0
	}

	switch width.LookupRune(r).Kind() {
	case width.EastAsianWide, width.EastAsianFullwidth:
		return 2
	}

	return 1
}

// cutEnd returns the longest prefix of text that fits in the given number of columns.
func cutEnd(text string, columns int) string {
	for i, r := range text {
		if columns -= runeWidth(r); columns < 0 {
			return text[:i]
		}
	}

	return text
}

// cutBegin returns the longest suffix of text that fits in the given number of columns.
func cutBegin(text string, columns int) string {
	over := TextWidth(text) - columns
	for i, r := range text {
		if over <= 0 && runeWidth(r) > 0 { // an accent stays with its letter
			return text[i:]
		}

		over -= runeWidth(r)
	}

	return ""
}

// CutMiddle shortens text to the given width by eliding its middle, because names often differ at the end.
func CutMiddle(text string, columns int) string {
	const gap = "..."
	if TextWidth(text) <= columns {
		return text
	}

	head := (columns - len(gap) + 1) / 2
	return cutEnd(text, head) + gap + cutBegin(text, columns-len(gap)-head)
}
