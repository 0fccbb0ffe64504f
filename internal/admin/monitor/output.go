package monitor

import (
	"context"
	"strings"

	"github.com/lockkeeper/lockkeeper/internal/text"
	"github.com/lockkeeper/lockkeeper/schedule"
)

// ExplainNoOutput says why Redis has no output of a run, as far as that is known.
func ExplainNoOutput(out schedule.Output) string {
	const none = "No output is stored for this run"
	switch {
	case out.Absence == schedule.OutputEmpty:
		return none + " because it printed nothing"
	case out.Absence == schedule.OutputDiscarded:
		return none + " because the job sets keep_output: false; check the log on " + out.Run.Who
	case out.Absence == schedule.OutputUnsupported:
		return none + " because " + out.Run.Who + " runs an older version of Lockkeeper; check that scheduler's log"
	case out.Absence == schedule.OutputGone:
		return none + ", although it printed some; check the log on " + out.Run.Who
	case out.Run.Outcome == "":
		return none + " yet: either it has printed nothing, or the job does not keep its output"
	}

	return none + " (reason unknown); check the log on " + out.Run.Who
}

// Output returns what a run has printed from an offset on, see schedule.Scheduler.Output. Each call asks Redis.
func (c *Collector) Output(ctx context.Context, name, job, run string, offset int64) (schedule.Output, error) {
	observer, err := schedule.NewObserver(c.locks, name, job)
	if err != nil {
		return schedule.Output{}, notFoundError{err}
	}

	return observer.Output(ctx, job, run, offset)
}

// PrintableOutput returns a run's output as text that no terminal obeys. Line breaks and tabs stay, a carriage
// return becomes a line break, and other control characters and bytes that are not UTF-8 are escaped.
func PrintableOutput(output string) string {
	var b strings.Builder
	output = strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(output)
	for {
		i := strings.IndexAny(output, "\n\t")
		if i < 0 {
			return b.String() + text.Line(output)
		}

		b.WriteString(text.Line(output[:i]))
		b.WriteByte(output[i])
		output = output[i+1:]
	}
}
