package main

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/lockkeeper/lockkeeper/lab/rig"
)

// A report is the result of a run.
type report struct {
	Head       head         `json:"head"`
	Tables     []*table     `json:"tables"`
	Ratios     []comparison `json:"ratios"`
	Violations int64        `json:"violations"`
	Failed     int          `json:"failed"` // cells
}

// sum fills in the fields that summarize all tables.
func (r *report) sum() {
	var others []float64
	for _, t := range r.Tables {
		r.Ratios = append(r.Ratios, t.comparisons()...)
		for _, row := range t.Rows {
			r.Violations += row.Violations
			for _, s := range row.Samples {
				others = append(others, s.Others)
				if s.Error != "" {
					r.Failed++
				}
			}
		}
	}

	if len(others) > 0 {
		r.Head.OthersMedian, r.Head.OthersWorst = rig.Median(others), slices.Max(others)
	}
}

// markdown writes the report as Markdown.
func (r *report) markdown(w io.Writer) error {
	var b strings.Builder
	r.Head.markdown(&b)
	b.WriteString("## Systems\n\n" + rig.TableHead("ll", "System", "Setting"))
	for _, sys := range allSystems() {
		if slices.ContainsFunc(r.Tables, func(t *table) bool { return t.row(sys.name) != nil }) {
			b.WriteString(rig.TableRow(sys.name, sys.setting))
		}
	}

	b.WriteString("\n" + howToRead + "\n")
	for _, t := range r.Tables {
		t.markdown(&b)
	}

	comparisonsMarkdown(&b, r.Ratios)
	fmt.Fprintf(&b, "\nViolations of mutual exclusion: %d. Cells that failed: %d.\n", r.Violations, r.Failed)
	_, err := io.WriteString(w, b.String())
	return err
}

const howToRead = `Each cell has its own redis-server and client processes. Only in S2, S13 and S14 do the systems share a server, on which
they take turns of 8 to 100 ms, and cycles/s is the mean of the turns. The figures are medians of the
repetitions. Compare within one run: a busy machine shows other microseconds than an idle one. Requests are commands on the wire,
without the commands inside of scripts. "× raw" compares a system with the raw commands of the same client: in S1 and S1try cycle
by cycle in turns, elsewhere within the same repetition. This ratio and min–max are those of the first column, but of cycles/s in S2, S13 and S14,
and of the requests with most waiters in S4w. "Added µs" is the difference between the two medians in the same turns. The raw
loops renew nothing. Stuck is a call on a free lock that took over 0.5 s (S5: 2 s) and was cancelled. Violations are more holders
at a time than the lock allows, lost updates of the data that the lock protects, locks that another client got although their holder
knew of no loss, and, for Lockkeeper, contexts that had not yet ended after a pause.
`

func (h head) markdown(b *strings.Builder) {
	fmt.Fprintf(b, "# Lockkeeper beside other locks on Redis\n\n")
	fmt.Fprintf(b, "* %s, took %s: `%s`\n", h.Date, h.Took, h.Command)
	fmt.Fprintf(b, "* %d CPUs, %s; %s; %s; redis-server %s\n", h.CPUs, h.CPU, h.Kernel, h.Go, h.Redis)
	var libraries []string
	for _, module := range measured() {
		libraries = append(libraries, strings.TrimPrefix(module, "github.com/")+" "+cmp.Or(h.Versions[module], "of unknown version"))
	}

	fmt.Fprintf(b, "* %s\n", strings.Join(libraries, ", "))
	fmt.Fprintf(b, "* %s\n\n", rig.DescribeOthers(h.OthersMedian, h.OthersWorst))
}

func (t *table) markdown(b *strings.Builder) {
	columns := t.Columns
	if slices.ContainsFunc(t.Rows, func(r *row) bool { _, ok := r.Medians[ratioKey]; return ok }) {
		columns = append(slices.Clone(columns), column{ratioKey, "× raw", 2})
	}

	repeated := slices.ContainsFunc(t.Rows, func(r *row) bool { return len(r.Samples) > 1 })
	titles := []string{"System"}
	for _, c := range columns {
		titles = append(titles, c.Title)
	}

	if repeated {
		titles = append(titles, "min–max")
	}

	titles = append(titles, "violations")
	fmt.Fprintf(b, "## %s: %s\n\n%s", t.Name, t.Title, rig.TableHead("l"+strings.Repeat("r", len(titles)-1), titles...))
	for _, r := range t.Rows {
		cells := []string{r.System}
		for _, c := range columns {
			cells = append(cells, figure(r.Medians, c))
		}

		if repeated {
			cells = append(cells, r.spread(t.mainColumn()))
		}

		cells = append(cells, strconv.FormatInt(r.Violations, 10))
		b.WriteString(rig.TableRow(cells...))
	}

	b.WriteString(t.remarks())
}

func (t *table) mainColumn() column {
	i := slices.IndexFunc(t.Columns, func(c column) bool { return c.Key == t.Main })
	return t.Columns[i]
}

func (r *row) spread(c column) string {
	if _, ok := r.Medians[c.Key]; !ok {
		return "–"
	}

	return rig.FormatNumber(r.Min, c.digits) + "–" + rig.FormatNumber(r.Max, c.digits)
}

// figure returns one value of a table, or a dash.
func figure(values map[string]float64, c column) string {
	value, ok := values[c.Key]
	if !ok {
		return "–"
	}

	return rig.FormatNumber(value, c.digits)
}

// remarks returns the notes and errors of the samples, and the load of other programs.
func (t *table) remarks() string {
	var b strings.Builder
	var others []float64
	var remarks []string
	for _, r := range t.Rows {
		for _, s := range r.Samples {
			others = append(others, s.Others)
			for _, text := range s.Notes {
				remarks = append(remarks, fmt.Sprintf("* %s: %s\n", r.System, text))
			}

			if s.Error != "" {
				remarks = append(remarks, fmt.Sprintf("* %s FAILED: %s\n", r.System, s.Error))
			}
		}
	}

	b.WriteString("\n")
	seen := map[string]bool{}
	for _, text := range remarks {
		if !seen[text] {
			seen[text] = true
			b.WriteString(strings.ReplaceAll(strings.TrimSuffix(text, "\n"), "\n", "; ") + "\n")
		}
	}

	if len(remarks) > 0 {
		b.WriteString("\n")
	}

	if len(others) > 0 {
		fmt.Fprintf(&b, "%s\n\n", rig.DescribeOthers(rig.Median(others), slices.Max(others)))
	}

	return b.String()
}
