package cli

import (
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/internal/admin/monitor"
)

// markColors has the colors of the dashboard's icons.
var markColors = map[monitor.Mark]string{
	monitor.MarkGood: Green,
	monitor.MarkRun:  Green,
	monitor.MarkNote: Yellow,
	monitor.MarkBad:  Red,
}

// paintStatuses returns a copy of lines in which the status words are colored: the name of a state that starts a line,
// and the status of a job in the lines that rows has. The lines must be fitted already, because Layout.Fit would escape
// the color codes.
func (s *Screen) paintStatuses(lines []string, states []monitor.State, rows map[string]monitor.Status) []string {
	painted := slices.Clone(lines)
	for i, line := range lines {
		if status, isRow := rows[line]; isRow {
			at := indexOfCell(line, status.Word)
			painted[i] = line[:at] + s.Paint(markColors[status.Mark], status.Word) + line[at+len(status.Word):]
			continue
		}

		if n := slices.IndexFunc(states, func(state monitor.State) bool { return state.Starts(line) }); n >= 0 {
			painted[i] = s.Paint(markColors[states[n].Mark()], states[n].Name) + line[len(states[n].Name):]
		}
	}

	return painted
}

// indexOfCell returns the position of a cell in a line of a table, or -1. It ignores the first column.
func indexOfCell(line, cell string) int {
	i := strings.Index(line+columnGap, columnGap+cell+columnGap)
	if i < 0 {
		return -1
	}

	return i + len(columnGap)
}
