package cli

import (
	"slices"

	"github.com/lockkeeper/lockkeeper/internal/admin/monitor"
)

// statusHeading names the column that only a terminal gets, because scripts depend on the columns of piped tables.
const statusHeading = "STATUS"

// A JobRow is a scheduled job or a flush job in a table.
type JobRow struct {
	Cells  []string // starting with the job's name
	Status monitor.Status

	// These identify the job, as the fields of monitor.State do.
	Kind, Of, Job string
}

// shows reports whether the row's status stands for the state.
func (row *JobRow) shows(state monitor.State) bool {
	isOfJob := state.Kind == row.Kind && state.Of == row.Of && (state.Job == "" || state.Job == row.Job)
	return isOfJob && state.Name == row.Status.State && state.Name != monitor.StateOK
}

// AddScheduledJobs adds a table with the headings from monitor.JobColumns. NEXT and IN give the same time, so a terminal
// that is too narrow for both gets only one.
func (r *Report) AddScheduledJobs(headings []string, jobs []JobRow) {
	rows := cellsOf(headings, jobs)
	next := slices.Index(headings, "NEXT")
	in := slices.Index(headings, "IN")
	absolute := withoutColumn(rows, in)
	relative := withoutColumn(rows, in)
	for i, row := range relative[1:] {
		switch wait := jobs[i].Cells[in]; wait {
		case "-": // NEXT has a state, such as "paused"
		case "now":
			row[next] = wait
		default:
			row[next] = "in " + wait
		}
	}

	r.addTable(jobs, r.jobLines(jobs, "NOW", rows, absolute, relative))
}

// AddFlushJobs adds a table of flush jobs. One of its headings must be ACTIVE.
func (r *Report) AddFlushJobs(headings []string, jobs []JobRow) {
	r.addTable(jobs, r.jobLines(jobs, "ACTIVE", cellsOf(headings, jobs)))
}

func cellsOf(headings []string, jobs []JobRow) [][]string {
	rows := [][]string{headings}
	for i := range jobs {
		rows = append(rows, jobs[i].Cells[:len(headings)])
	}

	return rows
}

// jobLines returns the lines of the headings and of each job. See compactRows for movable and variants. If the table fits
// only without a STATUS column, the jobs that need attention get their status on a line below.
func (l Layout) jobLines(jobs []JobRow, movable string, variants ...[][]string) [][]string {
	withStatus := variants
	if l.IsTerminal() {
		withStatus = nil
		for _, rows := range variants {
			withStatus = append(withStatus, withStatusColumn(rows, jobs))
		}
	}

	if lines, ok := l.compactRows(movable, withStatus); ok {
		return lines
	}

	lines, ok := l.compactRows(movable, variants)
	if !ok {
		return l.records(l.prepare(withStatus[0]))
	}

	for i := range jobs {
		if status := jobs[i].Status; status.Mark.NeedsAttention() {
			lines[i+1] = append(lines[i+1], l.belowRow(statusHeading, status.Word)...)
		}
	}

	return lines
}

// withStatusColumn returns a copy of rows with each job's status after its name.
func withStatusColumn(rows [][]string, jobs []JobRow) [][]string {
	wider := [][]string{slices.Insert(slices.Clone(rows[0]), 1, statusHeading)}
	for i, row := range rows[1:] {
		wider = append(wider, slices.Insert(slices.Clone(row), 1, jobs[i].Status.Word))
	}

	return wider
}
