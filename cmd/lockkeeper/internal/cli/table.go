package cli

import (
	"fmt"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/internal/text"
)

// columnGap separates the columns of a table.
const columnGap = "  "

// Table formats the rows added by fill, preceded by an empty line. The first row has the headings. See [Layout.Rows].
func (l Layout) Table(fill func(row func(cells ...string))) []string {
	return append([]string{""}, slices.Concat(l.Rows(fill)...)...)
}

// GroupTable is like Table for rows that have much in common. A value that all of them share appears once, below the
// title, instead of in a column.
func (l Layout) GroupTable(title string, fill func(row func(cells ...string))) []string {
	var rows [][]string
	fill(func(cells ...string) { rows = append(rows, slices.Clone(cells)) })

	shared := [][]string{{""}, {""}}
	for column := len(rows[0]) - 1; column > 0; column-- {
		if !slices.ContainsFunc(rows[2:], func(row []string) bool { return row[column] != rows[1][column] }) {
			shared[0] = slices.Insert(shared[0], 1, rows[0][column])
			shared[1] = slices.Insert(shared[1], 1, text.Line(rows[1][column]))
			rows = withoutColumn(rows, column)
		}
	}

	fields := l.records(shared)[1][1:] // without the line for the name
	return slices.Concat([]string{"", title}, fields, slices.Concat(l.format(rows)...))
}

// Rows returns the lines of each row added by fill, starting with the headings. It uses the first form that fits:
//
//  1. One line per row
//  2. The same, without some columns that have only "-" or "0"
//  3. The same, with the widest column wrapped
//  4. Records: a block of labeled values for each row, and no lines for the headings
func (l Layout) Rows(fill func(row func(cells ...string))) [][]string {
	var rows [][]string
	fill(func(cells ...string) { rows = append(rows, slices.Clone(cells)) })
	return l.format(rows)
}

func (l Layout) format(rows [][]string) [][]string {
	if lines, ok := l.grid(rows); ok {
		return lines
	}

	return l.records(l.prepare(rows))
}

// compactRows is like Rows for a list that would be too long as records. Each variant has the same rows, with fewer or
// narrower columns than the one before. It uses the first variant that fits, if necessary with the values of the column
// named movable on lines of their own, below their rows. ok is false if none fits.
func (l Layout) compactRows(movable string, variants [][][]string) (lines [][]string, ok bool) {
	for _, rows := range variants {
		if lines, ok := l.grid(rows); ok {
			return lines, true
		}

		column := slices.Index(rows[0], movable)
		lines, ok := l.grid(withoutColumn(rows, column))
		if !ok {
			continue
		}

		for i, row := range rows {
			if i > 0 && !isBlank(row[column]) {
				lines[i] = append(lines[i], l.belowRow(movable, row[column])...)
			}
		}

		return lines, true
	}

	return nil, false
}

// belowRow formats a cell for which its row has no room.
func (l Layout) belowRow(heading, cell string) []string {
	return l.Field("  "+strings.ToLower(heading)+columnGap, cell)
}

// grid aligns rows in columns. ok is false if they don't fit, even with the widest column wrapped.
func (l Layout) grid(rows [][]string) (lines [][]string, ok bool) {
	rows = l.prepare(rows)
	if l.overflow(rows) > 0 {
		return l.wrapWidestColumn(rows)
	}

	return slices.Collect(slices.Chunk(new(Table).Lines(rows), 1)), true
}

// prepare returns a sanitized copy of a table. While it is too wide, columns that have only "-" or "0" are left out.
func (l Layout) prepare(table [][]string) [][]string {
	rows := make([][]string, len(table))
	for i, cells := range table {
		for _, cell := range cells {
			rows[i] = append(rows[i], text.Line(cell))
		}
	}

	for column := len(rows[0]) - 1; column > 0 && l.overflow(rows) > 0; column-- {
		hasValue := func(row []string) bool { return !isBlank(row[column]) && row[column] != "0" }
		if !slices.ContainsFunc(rows[1:], hasValue) {
			rows = withoutColumn(rows, column)
		}
	}

	return rows
}

// withoutColumn returns a copy of rows that lacks one column.
func withoutColumn(rows [][]string, column int) [][]string {
	narrower := make([][]string, len(rows))
	for i, row := range rows {
		narrower[i] = slices.Concat(row[:column], row[column+1:])
	}

	return narrower
}

func isBlank(cell string) bool { return cell == "" || cell == "-" }

// overflow returns by how many columns a table is wider than the terminal.
func (l Layout) overflow(rows [][]string) int {
	if !l.IsTerminal() {
		return 0
	}

	total := -len(columnGap)
	for _, width := range Widths(rows) {
		total += width + len(columnGap)
	}

	return total - l.Width
}

// wrapWidestColumn narrows a table to the terminal's width, unless that would make the column unreadable. It never
// wraps the first column, which names the row.
func (l Layout) wrapWidestColumn(rows [][]string) (lines [][]string, ok bool) {
	widths := Widths(rows)
	widest := slices.Index(widths, slices.Max(widths))
	widths[widest] -= l.overflow(rows)
	if widest == 0 || widths[widest] < minColumnWidth {
		return nil, false
	}

	table := Table{widths: widths}
	for _, row := range rows {
		var parts [][]string
		cells := slices.Clone(row)
		for _, part := range wrapProse(row[widest], widths[widest]) {
			if TextWidth(part) > widths[widest] {
				return nil, false
			}

			cells[widest] = part
			parts = append(parts, cells)
			cells = make([]string, len(row))
		}

		lines = append(lines, table.Lines(parts))
	}

	return lines, true
}

// records formats each row as a block, like the expanded display of psql.
func (l Layout) records(rows [][]string) [][]string {
	labels := slices.Clone(rows[0])
	width := 0
	for i := range labels {
		if i > 0 {
			labels[i] = "  " + strings.ToLower(labels[i])
		}

		width = max(width, len(labels[i])+len(columnGap))
	}

	blocks := make([][]string, 1, len(rows))
	for i, row := range rows[1:] {
		var block []string
		if i > 0 {
			block = append(block, "")
		}

		for column, cell := range row {
			label := fmt.Sprintf("%-*s", width, labels[column])
			switch {
			case column == 0: // the name is an argument of other commands
				block = append(block, l.CodeField(label, cell)...)
			case !isBlank(cell):
				block = append(block, l.Field(label, cell)...)
			}
		}

		blocks = append(blocks, block)
	}

	return blocks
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
			gap := t.widths[j] + len(columnGap) - TextWidth(cell) - over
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
