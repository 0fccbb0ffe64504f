package cli

import "slices"

// JobTable formats scheduled jobs under the headings from monitor.JobColumns. NEXT and IN give the same time, so a
// terminal that is too narrow for both gets only one.
func (l Layout) JobTable(headings []string, jobs [][]string) []string {
	rows := [][]string{headings}
	for _, cells := range jobs {
		rows = append(rows, cells[:len(headings)])
	}

	next := slices.Index(headings, "NEXT")
	in := slices.Index(headings, "IN")
	absolute := withoutColumn(rows, in)
	relative := withoutColumn(rows, in)
	for i, row := range relative[1:] {
		switch wait := jobs[i][in]; wait {
		case "-": // NEXT has a state, such as "paused"
		case "now":
			row[next] = wait
		default:
			row[next] = "in " + wait
		}
	}

	return l.CompactTable("NOW", rows, absolute, relative)
}
