package web

import (
	"fmt"
	"html/template"
	"slices"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/monitor"
	"github.com/lockkeeper/lockkeeper/internal/text"
	"github.com/lockkeeper/lockkeeper/schedule"
)

// A plot shows a value over the last hour, or since the server was started.
type plot struct {
	Title, Now, Most, Window string
	SVG                      template.HTML
}

const (
	plotEvery  = 15 * time.Second // the time that one point covers, with several samples
	plotHeight = 100
)

// plotsOf draws two plots of a flush: the age of the oldest change, and the rate.
func plotsOf(samples []monitor.Sample, now time.Time) []plot {
	age := func(s monitor.Sample) float64 { return s.Oldest.Seconds() }
	out := func(s monitor.Sample) float64 { return s.Out }
	return []plot{
		newPlot("Oldest change", samples, now, age, func(v float64) string { return span(text.FromSeconds(v)) }),
		newPlot("Keys flushed", samples, now, out, func(v float64) string { return rate(v) + "/s" }),
	}
}

func newPlot(title string, samples []monitor.Sample, now time.Time, value func(monitor.Sample) float64, show func(float64) string) plot {
	window := 2 * time.Minute
	if len(samples) > 0 {
		window = max(window, now.Sub(samples[0].At))
	}
	points := make([]float64, 1+window/plotEvery) // the highest value of each part
	for i := range points {
		points[i] = -1
	}
	most := 0.0
	for _, s := range samples {
		if i := len(points) - 1 - int(now.Sub(s.At)/plotEvery); i >= 0 && i < len(points) {
			points[i] = max(points[i], value(s))
			most = max(most, value(s))
		}
	}
	p := plot{Title: title, Most: show(most), Window: span(window.Round(time.Minute))}
	if len(samples) > 0 {
		p.Now = show(value(samples[len(samples)-1]))
	}
	line, area := paths(points, max(most, 1)) // a few milliseconds must not look like a peak
	p.SVG = template.HTML(fmt.Sprintf(`<svg viewBox="0 0 %d %d" preserveAspectRatio="none" role="img" aria-label="%s in the last %s: %s at most"><path class="area" d="%s"/><path class="line" d="%s"/></svg>`,
		len(points)-1, plotHeight, title, p.Window, p.Most, area, line)) //nolint:gosec // it contains no foreign text
	return p
}

// paths draws points, with gaps where there are none.
func paths(points []float64, most float64) (line, area string) {
	var lines, areas strings.Builder
	for i := 0; i < len(points); i++ {
		if points[i] < 0 {
			continue
		}
		from := i
		verb := byte('M')
		fmt.Fprintf(&areas, "M%d %d", from, plotHeight)
		for ; i < len(points) && points[i] >= 0; i++ {
			y := float64(plotHeight)
			if most > 0 {
				y -= points[i] / most * (plotHeight - 4)
			}
			fmt.Fprintf(&lines, "%c%d %.1f", verb, i, y)
			fmt.Fprintf(&areas, "L%d %.1f", i, y)
			verb = 'L'
		}
		fmt.Fprintf(&areas, "V%dZ", plotHeight)
	}
	return lines.String(), areas.String()
}

// maxRuns is how many runs a page shows.
const maxRuns = 100

// knownDuration returns how long a run took, or 0 if that is unknown.
func knownDuration(run *schedule.Run) time.Duration {
	if !run.IsEndKnown() {
		return 0
	}
	return max(0, run.Ended.Sub(run.Started))
}

// strip draws a bar for each run, the latest one last. A longer run has a higher bar, and a
// failed run has a coloured background.
func strip(runs []schedule.Run) template.HTML {
	most, failed := time.Second, 0
	for i := range runs {
		most = max(most, knownDuration(&runs[i]))
		if runs[i].Outcome != schedule.OK {
			failed++
		}
	}
	var b strings.Builder
	fmt.Fprintf(&b, `<svg class="strip" viewBox="0 0 %d 100" preserveAspectRatio="none" role="img" aria-label="%d of the last %s not ok">`,
		maxRuns, failed, text.Count(len(runs), "run was", "runs were"))
	for i, run := range slices.Backward(runs) {
		x, kind := len(runs)-1-i, markOfRun(run.Outcome)
		height := max(6, float64(knownDuration(&run))/float64(most)*100)
		if kind == "bad" {
			fmt.Fprintf(&b, `<rect class="ground" x="%d" width=".8" height="100"/>`, x)
		}
		fmt.Fprintf(&b, `<rect class="%s" x="%d" y="%.1f" width=".8" height="%.1f"/>`, kind, x, 100-height, height)
	}
	b.WriteString("</svg>")
	return template.HTML(b.String()) //nolint:gosec // it contains no foreign text
}
