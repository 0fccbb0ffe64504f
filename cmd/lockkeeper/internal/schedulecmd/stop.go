package schedulecmd

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/config"
	"github.com/lockkeeper/lockkeeper/internal/text"
	"github.com/lockkeeper/lockkeeper/schedule"
)

type stopOptions struct {
	schedule.Stop
	run     string
	wait    bool
	timeout time.Duration
}

func stopCommand(a *cli.App) *cobra.Command {
	var o stopOptions
	c := &cobra.Command{
		Use:   "stop SCHEDULE/JOB",
		Short: "Stop a job's current run on any host",
		Long: `Stop a job's current run, whichever host it is on. The job's command receives SIGTERM, followed by
SIGKILL after its grace period. For a Go job, the context is canceled. An on_failure command is not
part of the run, and is not stopped.

A stopped run is neither retried nor rerun by another leader. The history records who stopped it
and why. Later ticks run as usual, and a tick that came due during the run starts as soon as it
ends. To prevent that, run schedule pause first.

The command waits for the run to end, even across a Redis restart or failover. Exit codes:
  0   the scheduler confirmed that the run has ended
  1   there is no such run, the scheduler's version doesn't support stop requests, or the
      scheduler crashed or froze before confirming
  75  --timeout expired; the stop request remains in effect`,
		Example: `  lockkeeper schedule stop nightly/report --reason "it hangs on the NFS mount"
  lockkeeper schedule stop -f nightly.yaml report --run 1796078002000123`,
		RunE: func(c *cobra.Command, _ []string) error {
			switch {
			case o.timeout < 0:
				return cli.Usagef("--timeout %s: must not be negative", o.timeout)
			case len(o.Reason)+len(o.By) > maxStopText:
				return cli.Usagef("--reason and --by total %d bytes; the limit is %d", len(o.Reason)+len(o.By), maxStopText)
			}

			if err := checkRunFlag(c, o.run); err != nil {
				return err
			}

			return onConsole(a, c, func(ctx context.Context, c *console, job *config.Command) error { return c.stopRun(ctx, job.Name, o) })
		},
	}

	c.Flags().StringVar(&o.Reason, "reason", "", "`text` explaining why the run is stopped, saved in the history")
	c.Flags().StringVar(&o.By, "by", "", "user `name` to record with the request (default user@host)")
	c.Flags().StringVar(&o.run, runFlag, "", "stop only the run with this `ID` (see schedule history)")
	c.Flags().BoolVar(&o.wait, "wait", true, "wait for the run to finish")
	c.Flags().DurationVar(&o.timeout, "timeout", time.Minute, "maximum time to wait; 0 means no limit")
	return c
}

// maxStopText limits the combined length of --reason and --by. It matches the limit for a pause reason.
const maxStopText = 10_000

func (c *console) stopRun(ctx context.Context, job string, o stopOptions) error {
	o.By = cmp.Or(o.By, c.User())
	message, run, err := c.operations().Stop(ctx, job, o.run, o.Stop)
	if err := c.PrintResult(message, err); err != nil || !o.wait {
		return err
	}

	waiting, cancel := cli.WithTimeoutFlag(ctx, o.timeout)
	defer cancel()

	c.beginWait()
	last, err := c.awaitStop(waiting, job, run)
	switch {
	case ctx.Err() != nil:
		return fmt.Errorf("interrupted: the request to stop %s remains in effect", job)
	case err != nil && cli.TimedOut(waiting):
		return c.timeoutError(job, o.timeout, fmt.Errorf("the run of %s did not finish within %s, but the stop request remains in effect; see %s", job, o.timeout, c.command("ls")))
	case err != nil:
		return err
	}

	who := text.Line(run.Who)
	reason, _, _ := strings.Cut(last.Error, "\n")
	if !last.IsEndKnown() {
		return fmt.Errorf("%s lost the lock of %s without confirming the stop; check that host, because the job may still be running "+
			"if the scheduler is only frozen. The run will not be retried", who, job)
	}

	switch last.Outcome {
	case schedule.Stopped:
		return c.Printf("%s is stopped\n    %s\n", job, text.Line(reason))
	case schedule.Lost:
		return c.Printf("%s ended because %s lost the lock; the run will not be retried\n", job, who)
	case schedule.Hanging:
		return fmt.Errorf("the run of %s could not be terminated, and %s has released the job; kill the run on that host", job, who)
	}

	return c.Printf("%s finished on its own (%s) and will not be retried\n", job, last.Outcome)
}

// awaitStop waits until no attempt of a run is in progress, and returns the last one.
func (c *console) awaitStop(ctx context.Context, job string, run *schedule.Run) (*schedule.Run, error) {
	for {
		s, err := c.poll(ctx)
		if err != nil {
			return nil, err
		}

		j := &s.Jobs[0] // the status has only this job
		if isSameRun(j.Interrupted, run) {
			return j.LastRun(), nil
		}

		if !isSameRun(j.Current(), run) {
			break
		}

		if err := cli.Sleep(ctx, cli.PollInterval); err != nil {
			return nil, err
		}
	}

	runs, err := c.pollHistory(ctx, job, maxPolledRuns)
	if err != nil {
		return nil, err
	}

	for i := range runs {
		if isSameRun(&runs[i], run) {
			return &runs[i], nil
		}
	}

	return nil, fmt.Errorf("the run of %s has ended, but its result is not in the history", job)
}

// isSameRun reports whether two attempts are for the same tick or trigger. The first one may be nil.
func isSameRun(a, b *schedule.Run) bool {
	return a != nil && a.Triggered == b.Triggered && a.Scheduled.Equal(b.Scheduled)
}
