package monitor

import (
	"context"
	"strings"

	"github.com/lockkeeper/lockkeeper/internal/text"
	"github.com/lockkeeper/lockkeeper/schedule"
)

// NoOutput explains why Redis may have no output of a run.
const NoOutput = "Redis has no output of this run: it has printed nothing, its output is not kept (keep_output: false, " +
	"or an older version of Lockkeeper), or newer output has replaced it"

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
