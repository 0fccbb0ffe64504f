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
	titles := append(before, "entries", one+"/s", other+"/s", "ratio", "target", "rounds", "starts, ms", "ratio with the starts",
		one+": CPU µs of worker + Redis + database", other+": the same")
	b.head(strings.Repeat("l", len(before))+strings.Repeat("r", len(titles)-len(before)), titles...)
}

// compare judges the ratio of two trials, and returns it with the texts of a line, after some others.
func (b *bench) compare(g goal, one, other cells, before ...string) (ratio float64, texts []string) {
	ratios := one.dividedBy(other, cell.steadyRate)
	ratio = rig.Median(ratios)
	start := func(c cell) float64 { return 1000 * c.First.Took.Seconds() }
	return ratio, append(before, rig.Thousands(one[0].Rows), one.steadyRate(), other.steadyRate(), b.judge(g, ratio), g.String(),
		fmt.Sprintf("%.2f–%.2f", slices.Min(ratios), slices.Max(ratios)), fmt.Sprintf("%.0f and %.0f", one.median(start), other.median(start)),
		rig.FormatNumber(rig.Median(one.dividedBy(other, cell.perSecond)), 2), one.cpuPerRow(), other.cpuPerRow())
}

// A goal is a limit for the figures of some work.
type goal struct {
	work      string
	limit     float64
	isMinimum bool
	digits    int // after the point
}

func atLeast(limit float64, work string) goal { return goal{work, limit, true, 2} }

func atMost(limit float64, digits int, work string) goal { return goal{work, limit, false, digits} }

func (g goal) String() string {
	return fmt.Sprint(map[bool]string{true: "at least ", false: "at most "}[g.isMinimum], g.limit)
}

func (g goal) isMetBy(figure float64) bool {
	if g.isMinimum {
		return figure >= g.limit
	}
	return figure <= g.limit
}

// judge notes a figure for the table of targets, and returns its text.
func (b *bench) judge(g goal, figure float64) string {
	if b.figures[g] == nil {
		b.goals = append(b.goals, g)
	}
	b.figures[g] = append(b.figures[g], figure)
	if !g.isMetBy(figure) {
		return rig.FormatNumber(figure, g.digits) + " (missed)"
	}
	return rig.FormatNumber(figure, g.digits)
}

// printTargets prints the range of the figures of each goal.
func (b *bench) printTargets() {
	if len(b.goals) == 0 {
		return
	}
	b.section("Targets", "Each line sums up the cells of the tables above.")
	b.head("lrrl", "work", "measured", "target", "verdict")
	for _, g := range b.goals {
		figures := b.figures[g]
		measured := rig.FormatNumber(slices.Min(figures), g.digits)
		if most := rig.FormatNumber(slices.Max(figures), g.digits); most != measured {
			measured += " to " + most
		}
		verdict := "met"
		if missed := slices.DeleteFunc(slices.Clone(figures), g.isMetBy); len(missed) > 0 {
			verdict = fmt.Sprintf("MISSED in %d of %d", len(missed), len(figures))
		}
		b.row(g.work, measured, g.String(), verdict)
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
