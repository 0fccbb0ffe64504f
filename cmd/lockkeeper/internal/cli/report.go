package cli

import (
	"fmt"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/internal/admin/monitor"
	"github.com/lockkeeper/lockkeeper/internal/text"
)

// promptRows is the room that the shell's prompt takes after a report.
const promptRows = 1

// A Report is the output of a status command. It starts with the states, and continues with details such as tables.
type Report struct {
	Layout
	Lines []string

	rows     []placedRow
	statuses map[string]monitor.Status // by the line of a table that shows them
}

// A placedRow is a job's row in a report.
type placedRow struct {
	JobRow
	line int // the index of its first line
}

// Add appends lines to the report.
func (r *Report) Add(lines ...string) { r.Lines = append(r.Lines, lines...) }

// addTable appends an empty line and a table, given as the lines of its headings and of each job.
func (r *Report) addTable(jobs []JobRow, table [][]string) {
	r.Add("")
	r.Add(table[0]...)
	if r.statuses == nil {
		r.statuses = make(map[string]monitor.Status)
	}

	for i := range jobs {
		r.rows = append(r.rows, placedRow{jobs[i], len(r.Lines)})
		r.Add(table[i+1]...)
		for _, line := range table[i+1] {
			if indexOfCell(line, jobs[i].Status.Word) >= 0 {
				r.statuses[line] = jobs[i].Status
			}
		}
	}
}

// Print prints the report, which must start with the given states. On a terminal, a recap follows if the states scroll out
// of view, or if the first is a halt, whose last recovery options discard data. name is the job or schedule that the
// first state is about.
func (r *Report) Print(s *Screen, states []monitor.State, name string) error {
	if !r.IsTerminal() {
		return PrintLines(s.Out, r.Lines)
	}

	var recap []string
	states = monitor.ByUrgency(states) // as in Layout.States
	if states[0].IsHalt || r.firstVisibleLine(nil) > 0 {
		recap = r.recap(states, name)
	}

	lines := r.Fit(r.Lines...)
	if len(recap) > 0 {
		afterFirstState := r.Lines[len(states[0].Paragraph()):]
		lines = slices.Concat(r.Fit(append(states[0].BeforeRecap(), afterFirstState...)...), []string{""}, recap)
	}

	_, err := fmt.Fprintln(s.Out, strings.Join(s.paintStatuses(lines, states, r.statuses), "\n"))
	return err
}

// recap repeats the states that no row on the last screen shows. The recap itself pushes rows off that screen, so it is
// rebuilt until it hides no further rows.
func (r *Report) recap(states []monitor.State, name string) []string {
	top := r.firstVisibleLine(nil)
	for {
		lines := r.recapBelow(top, states, name)
		topAfterRecap := r.firstVisibleLine(lines)
		if topAfterRecap <= top {
			return lines
		}

		top = topAfterRecap
	}
}

// recapBelow is recap for a screen that starts at the given line. It has the first state with its fix, and one line for
// each other state. Those lines take up at most a third of the screen, and end with a count if that isn't enough.
// A one-line verdict comes last.
func (r *Report) recapBelow(top int, states []monitor.State, name string) []string {
	isShown := func(state monitor.State) bool {
		return slices.ContainsFunc(r.rows, func(row placedRow) bool { return row.line >= top && row.shows(state) })
	}

	var lines []string
	if states[0].Decision != nil || !isShown(states[0]) { // no row has the recovery options
		lines = r.Fit(states[0].Recap(name)...)
	}

	if states[0].Name == monitor.StateOK && len(lines) == 1 {
		return lines // it is a verdict already
	}

	verdict := r.shorten(verdictOn(states))
	freeRows := r.Height - promptRows - r.countRows(lines...) - r.countRows(verdict)
	maxRows := max(1, min(freeRows, r.Height/3))
	others := slices.DeleteFunc(monitor.WithoutImplied(states[1:]), isShown)
	listed := others
	if len(others) > maxRows {
		listed = others[:maxRows-1]
	}

	for _, state := range listed {
		lines = append(lines, r.shorten(state.Headline()))
	}

	if omitted := len(others) - len(listed); omitted > 0 {
		lines = append(lines, fmt.Sprintf("and %d more problems; see above", omitted))
	}

	return append(lines, verdict)
}

// shorten truncates a line to the terminal's width.
func (r *Report) shorten(line string) string {
	if r.fits(line) {
		return line
	}

	return cutEnd(line, r.Width-len("...")) + "..."
}

// verdictOn counts and names states, as in "verdict: 1 problem, 2 notices (RUN FAILED, JOB PAUSED)".
func verdictOn(states []monitor.State) string {
	if states[0].Name == monitor.StateOK {
		return "verdict: OK"
	}

	var problems, notices int
	var names []string
	for _, state := range monitor.WithoutImplied(states) {
		if state.Fails {
			problems++
		} else {
			notices++
		}

		if !slices.Contains(names, state.Name) {
			names = append(names, state.Name)
		}
	}

	counts := text.Count(problems, "problem", "problems")
	if notices > 0 {
		counts += ", " + text.Count(notices, "notice", "notices")
	}

	return fmt.Sprintf("verdict: %s (%s)", counts, strings.Join(names, ", "))
}

// firstVisibleLine returns the index of the first line that stays on the screen, above the recap and the prompt.
func (r *Report) firstVisibleLine(recap []string) int {
	freeRows := r.Height - promptRows
	if len(recap) > 0 {
		freeRows -= 1 + r.countRows(recap...) // it follows an empty line
	}

	for i, line := range slices.Backward(r.Lines) {
		freeRows -= r.countRows(r.Fit(line)...)
		if freeRows < 0 {
			return i + 1
		}
	}

	return 0
}
