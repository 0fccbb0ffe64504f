package rig

import (
	"cmp"
	"fmt"
	"math"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Median returns the middle value, or the mean of the two in the middle. It is NaN without values.
func Median(values []float64) float64 {
	if len(values) == 0 {
		return math.NaN()
	}

	sorted := slices.Sorted(slices.Values(values))
	return (sorted[(len(sorted)-1)/2] + sorted[len(sorted)/2]) / 2
}

// Percentile returns the value that has p per cent of the values below it. Unlike Median, it is always one of the
// values, of which there must be some.
func Percentile[T cmp.Ordered](values []T, p int) T {
	return slices.Sorted(slices.Values(values))[len(values)*p/100]
}

// PercentOfCores returns how much of all cores it takes to use so much CPU time in a period. The kernel counts in
// ticks, so a difference of its times can be slightly negative; that gives 0.
func PercentOfCores(used, period time.Duration) float64 {
	return max(0, 100*float64(used)/float64(period)/float64(runtime.NumCPU()))
}

// DescribeMachine returns the start of a report's head: the time, the CPUs and the kernel.
func DescribeMachine(at time.Time) string {
	return fmt.Sprintf("%s; %d CPUs, %s; %s", at.UTC().Format("2006-01-02 15:04 UTC"), runtime.NumCPU(), CPUModel(), Kernel())
}

// DescribeOthers returns the sentence of a report about the load of other programs, in per cent of the cores.
func DescribeOthers(median, worst float64) string {
	return fmt.Sprintf("Other programs used %.0f %% of the cores in the median cell, %.0f %% in the worst.", median, worst)
}

// FormatNumber writes a value with so many digits after the point, and a comma between groups of three digits.
func FormatNumber(value float64, digits int) string {
	text, isNegative := strings.CutPrefix(strconv.FormatFloat(value, 'f', digits, 64), "-")
	whole, _, _ := strings.Cut(text, ".")
	for i := len(whole) - 3; i > 0; i -= 3 {
		text = text[:i] + "," + text[i:]
	}

	if isNegative {
		return "-" + text
	}

	return text
}

// Thousands writes a value as a whole number with commas.
func Thousands[T int | float64](value T) string { return FormatNumber(float64(value), 0) }

// TableHead returns the first two lines of a table in Markdown. align has an l or an r for each title.
func TableHead(align string, titles ...string) string {
	return TableRow(titles...) + "|" + strings.NewReplacer("l", "---|", "r", "---:|").Replace(align) + "\n"
}

// TableRow returns a line of a table in Markdown.
func TableRow(cells ...string) string { return "| " + strings.Join(cells, " | ") + " |\n" }
