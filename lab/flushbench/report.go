package main

import (
	"fmt"
	"slices"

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

// startMillis returns the median of the time that a flush has needed until its term began.
func (all cells) startMillis() string {
	return rig.Thousands(all.median(func(c cell) float64 { return 1000 * c.Start.Seconds() }))
}

// cpuPerRow returns the medians of the CPU time of the worker, Redis and the database, in µs.
func (all cells) cpuPerRow() string {
	return fmt.Sprintf("%.1f + %.1f + %.1f", all.median(func(c cell) float64 { return c.perRow(c.CPU) }),
		all.median(func(c cell) float64 { return c.perRow(c.redis) }), all.median(func(c cell) float64 { return c.perRow(c.database) }))
}

// dividedBy divides the rates of each round. It returns the median of these ratios, and their range.
func (all cells) dividedBy(others cells) (ratio float64, span string) {
	ratios := all.each(cell.perSecond)
	for i := range ratios {
		ratios[i] /= others[i].perSecond()
	}
	return rig.Median(ratios), fmt.Sprintf("%.2f–%.2f", slices.Min(ratios), slices.Max(ratios))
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
