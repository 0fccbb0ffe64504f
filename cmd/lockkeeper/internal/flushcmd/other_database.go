package flushcmd

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/flushfile"
	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/internal/admin/monitor"
)

// previewTimeout is how long an unresponsive Redis can delay a command that doesn't require it.
const previewTimeout = 2 * time.Second

// butRefused is the end of a command's verdict if a worker would refuse the database.
const butRefused = ", but a worker will refuse this database"

// previewRefusal returns why a worker would refuse the database, with the recovery options. It returns nil if a worker
// wouldn't, or if it can't tell.
func (c *console) previewRefusal(ctx context.Context, s *flushfile.Sink) *monitor.DecisionError {
	refusal := c.engine.PreviewDatabase(ctx, s.SQL)
	if !errors.Is(refusal, flush.ErrOtherDatabase) {
		return nil
	}

	status, lock, _ := c.status(ctx) // on error, the options are only less specific
	job := newJobStatus(c.Definition, status, lock, time.Now())
	return &monitor.DecisionError{
		Message: "a worker will refuse " + c.Target.String() + ": " + monitor.DescribeRefusal(refusal),
		Choices: job.ListChoicesOfRefusal(refusal),
	}
}

// noteRefusal prints the result of previewRefusal for a command that doesn't require Redis, and reports whether there
// was one.
func noteRefusal(ctx context.Context, a *cli.App, j *flushfile.Definition, s *flushfile.Sink) (isRefused bool) {
	ctx, cancel := context.WithTimeout(ctx, previewTimeout)
	defer cancel()

	quiet := *a
	quiet.Log = slog.New(slog.DiscardHandler)
	_ = onConsoleOf(&quiet, j, noSink{}, func(c *console) error { // without Redis, there is nothing to compare with
		if refusal := c.previewRefusal(ctx, s); refusal != nil {
			a.Notef("lockkeeper: %s\n\n", refusal)
			isRefused = true
		}

		return nil
	})
	return isRefused
}
