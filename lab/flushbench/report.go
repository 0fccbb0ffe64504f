package main

import (
	"fmt"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/lab/rig"
)

// cells are the measurements of a trial, one for each round.
type cells []cell

func (all cells) each(f func(cell) float64) []float64 {
	values := make([]float64, len(all))
	for i, c := range all {
		values[i] = f(c)
	}

	return values
}

func (all cells) median(f func(cell) float64) float64 { return rig.Median(all.each(f)) }

// rate returns the median of the rows per second.
func (all cells) rate() string { return rig.Thousands(all.median(cell.perSecond)) }

// steadyRate is rate without the first batch.
func (all cells) steadyRate() string { return rig.Thousands(all.median(cell.steadyRate)) }

// cpuPerRow returns the medians of the CPU time of the worker, Redis and the database, in µs.
func (all cells) cpuPerRow() string {
	return fmt.Sprintf("%.1f + %.1f + %.1f", all.median(func(c cell) float64 { return c.perRow(c.CPU) }),
		all.median(func(c cell) float64 { return c.perRow(c.redis) }), all.median(func(c cell) float64 { return c.perRow(c.database) }))
}

// dividedBy divides the rates of each round.
func (all cells) dividedBy(others cells, rate func(cell) float64) []float64 {
	ratios := all.each(rate)
	for i := range ratios {
		ratios[i] /= rate(others[i])
	}

	return ratios
}

// headOfComparison begins a table for the texts of compare.
func (b *bench) headOfComparison(one, other string, before ...string) {
	titles := append(before, "entries", one+"/s", other+"/s", "ratio", "rounds", "starts, ms", "ratio with the starts",
		one+": CPU µs of worker + Redis + database", other+": the same")
	b.head(strings.Repeat("l", len(before))+strings.Repeat("r", len(titles)-len(before)), titles...)
}

// compare notes the ratio of two trials for the summary, and returns the texts of a line, after some others.
func (b *bench) compare(work string, one, other cells, before ...string) []string {
	ratios := one.dividedBy(other, cell.steadyRate)
	ratio := rig.Median(ratios)
	start := func(c cell) float64 { return 1000 * c.First.Took.Seconds() }
	return append(before, rig.Thousands(one[0].Rows), one.steadyRate(), other.steadyRate(), b.noteRatio(work, ratio),
		fmt.Sprintf("%.2f–%.2f", slices.Min(ratios), slices.Max(ratios)), fmt.Sprintf("%.0f and %.0f", one.median(start), other.median(start)),
		rig.FormatNumber(rig.Median(one.dividedBy(other, cell.perSecond)), 2), one.cpuPerRow(), other.cpuPerRow())
}

// noteRatio keeps a ratio for the summary, and returns its text. work says what was divided by what.
func (b *bench) noteRatio(work string, ratio float64) string {
	if b.ratios[work] == nil {
		b.compared = append(b.compared, work)
	}

	b.ratios[work] = append(b.ratios[work], ratio)
	return rig.FormatNumber(ratio, 2)
}

// printRatios prints the summary: the median and the range of each kind of ratio.
func (b *bench) printRatios() {
	if len(b.compared) == 0 {
		return
	}

	b.section("Ratios", "Each line sums up the cells of a table above. The loop is the flush's peer, and the database alone is the limit of a mirror.")
	b.head("lrrr", "rates", "median", "lowest", "highest")
	for _, work := range b.compared {
		ratios := b.ratios[work]
		b.row(work, rig.FormatNumber(rig.Median(ratios), 2), rig.FormatNumber(slices.Min(ratios), 2), rig.FormatNumber(slices.Max(ratios), 2))
	}
}

// section prints a heading and a paragraph.
func (b *bench) section(title, format string, args ...any) {
	fmt.Fprintf(b.out, "\n## %s\n", title)
	b.paragraph(format, args...)
}

func (b *bench) paragraph(format string, args ...any) { fmt.Fprintf(b.out, "\n"+format+"\n", args...) }

// head begins a table. align has an l or an r for each title.
func (b *bench) head(align string, titles ...string) {
	fmt.Fprint(b.out, "\n", rig.TableHead(align, titles...))
}

func (b *bench) row(texts ...string) { fmt.Fprint(b.out, rig.TableRow(texts...)) }
