package flushcmd

import (
	"context"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/internal/admin/monitor"
)

const (
	watchEvery = time.Second     // on a terminal
	blockEvery = 2 * time.Second // elsewhere
)

// watchStatus refreshes the status until ctx is canceled. A Redis outage is displayed rather than returned as an error.
func (c *console) watchStatus(ctx context.Context, asJSON bool) error {
	s := c.NewScreen(c.Stdout)
	every := blockEvery
	if s.Live && !asJSON {
		every = watchEvery
	}

	ticker := time.NewTicker(every)
	defer ticker.Stop()

	m := &monitor.Meter{}
	for {
		status, err := c.snapshot(ctx)
		switch {
		case ctx.Err() != nil:
			return nil
		case cli.IsUnavailable(err):
			status = &jobStatus{monitor.UnreachableFlush(c.Origin(), c.Job, err)}
		case err != nil:
			return err
		default:
			m.Add(status.Flush)
		}

		if err := showStatus(c.App, s, status, asJSON); err != nil {
			return err
		}

		select {
		case <-ctx.Done():
			return nil
		case <-ticker.C:
		}
	}
}

// showStatus displays one status update. It prints a line of JSON if asJSON is set, redraws in place on a terminal, and
// otherwise appends a block of text.
func showStatus(a *cli.App, s *cli.Screen, status *jobStatus, asJSON bool) error {
	if asJSON {
		return cli.NewJSONEncoder(a.Stdout).Encode(status)
	}

	lines := []string{status.States[0].Line()}
	if status.State != monitor.StateUnreachable {
		lines = status.lines(cli.LayoutOf(a.Stdout), time.Now())
	}

	if s.Live {
		s.DrawWrapped(lines, status.Summary()...)
		return nil
	}

	return a.Printf("%s\n%s\n\n", status.At.Format(time.RFC3339), strings.Join(lines, "\n"))
}
