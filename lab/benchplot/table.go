package main

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// A table holds the cells of a Markdown table: its header, its alignment row, and then its data.
type table [][]string

// A figure is one measurement. Unless it is a range, low equals high.
type figure struct {
	label     string
	text      string
	low, high float64
}

// parseTables returns the first table under each heading.
func parseTables(page string) map[string]table {
	tables := make(map[string]table)
	var heading string
	for line := range strings.Lines(page) {
		line = strings.TrimSpace(line)
		switch {
		case strings.HasPrefix(line, "#"):
			heading = strings.TrimLeft(line, "# ")
		case strings.HasPrefix(line, "|") && heading != "":
			var row []string
			for cell := range strings.SplitSeq(strings.TrimSuffix(line[1:], "|"), "|") {
				row = append(row, strings.TrimSpace(strings.ReplaceAll(cell, "`", "")))
			}

			tables[heading] = append(tables[heading], row)
		case tables[heading] != nil:
			heading = "" // Skip the section's other tables.
		}
	}

	return tables
}

// column returns the figures in a column, skipping empty cells. The cells before the first right-aligned column form
// each label.
func (t table) column(name string) ([]figure, error) {
	if len(t) < 3 || !slices.Contains(t[0], name) {
		return nil, fmt.Errorf("no table with column %q", name)
	}

	index := slices.Index(t[0], name)
	labels := slices.IndexFunc(t[1], func(alignment string) bool { return strings.HasSuffix(alignment, ":") })
	if labels < 1 || labels > index {
		return nil, fmt.Errorf("column %q must be right-aligned and follow a column of labels", name)
	}

	var figures []figure
	for _, row := range t[2:] {
		if len(row) != len(t[0]) {
			return nil, fmt.Errorf("row %q has %d cells, want %d", row[0], len(row), len(t[0]))
		}

		text, _, _ := strings.Cut(row[index], " (") // A ratio can follow in parentheses.
		if text == "" {
			continue
		}

		low, high, ok := parseRange(text)
		if !ok {
			return nil, fmt.Errorf("row %q: %q is not a positive number or range", row[0], text)
		}

		figures = append(figures, figure{strings.Join(row[:labels], ", "), text, low, high})
	}

	if len(figures) == 0 {
		return nil, fmt.Errorf("column %q is empty", name)
	}

	return figures, nil
}

// parseRange parses a number such as "1,800", or a range such as "4.9–5.9".
func parseRange(text string) (low, high float64, ok bool) {
	from, to, isRange := strings.Cut(strings.ReplaceAll(text, ",", ""), "–")
	if !isRange {
		to = from
	}

	low, lowErr := strconv.ParseFloat(from, 64)
	high, highErr := strconv.ParseFloat(to, 64)
	return low, high, lowErr == nil && highErr == nil && 0 < low && low <= high
}
