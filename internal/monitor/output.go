package monitor

import (
	"context"
	"strings"

	"github.com/lockkeeper/lockkeeper/internal/text"
	"github.com/lockkeeper/lockkeeper/schedule"
)

// ExplainNoOutput says why Redis has no output of a run, as far as that is known.
func ExplainNoOutput(out schedule.Output) string {
	const none = "Redis has no output of this run"
	switch {
	case out.Absence == schedule.OutputEmpty:
		return none + ", because it has printed nothing"
	case out.Absence == schedule.OutputDiscarded:
		return none + ", because the job does not keep it (keep_output: false); it is in the log of " + out.Run.Who
	case out.Absence == schedule.OutputUnsupported:
		return none + ", because " + out.Run.Who + " has an older version of Lockkeeper; it is in the log of that process"
	case out.Absence == schedule.OutputGone:
		return none + ", although it has printed something; that is in the log of " + out.Run.Who
	case out.Run.Outcome == "":
		return none + " so far: it has printed nothing yet, or the job does not keep its output"
	}
	return none + ", and can't tell why; if the run has printed something, that is in the log of " + out.Run.Who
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
