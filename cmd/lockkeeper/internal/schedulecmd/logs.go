package schedulecmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/config"
	"github.com/lockkeeper/lockkeeper/internal/admin/monitor"
	"github.com/lockkeeper/lockkeeper/internal/text"
	"github.com/lockkeeper/lockkeeper/schedule"
)

type logsOptions struct {
	run         string
	follow, raw bool
}

func logsCommand(a *cli.App) *cobra.Command {
	var o logsOptions
	c := &cobra.Command{
		Use:   "logs SCHEDULE/JOB",
		Short: "Show the output of a job's current or last run",
		Long: `Show the output of a job's current run, or of its last run if the job is idle. This works from any
host. Output appears within two seconds. The job's standard output and standard error are merged,
but the order between the two streams isn't kept; to keep it, add 2>&1 to the shell command.
Control characters are escaped. Status messages about the run go to standard error.

For each job, Redis stores the last 64 KiB of the 10 most recent runs that produced output, up to
16 MiB per schedule. Nothing is stored for a job with keep_output: false.

--follow streams new output until the run and its retries finish, even across a Redis restart or
failover. If a triggered run is waiting for a host, --follow waits for that run.`,
		Example: `  lockkeeper schedule logs nightly/report --follow
  lockkeeper schedule logs -f nightly.yaml report --run 1796078002000123`,
		RunE: func(c *cobra.Command, _ []string) error {
			if err := checkRunFlag(c, o.run); err != nil {
				return err
			}

			return onConsole(a, c, func(ctx context.Context, c *console, job *config.Command) error {
				if job.DropsOutput {
					return fmt.Errorf("%s has keep_output: false, so its output is only in the log of the scheduler that ran it", job.Name)
				}

				if err := c.showLogs(ctx, job.Name, o); ctx.Err() == nil || !o.follow { // Ctrl-C is the normal way to exit --follow
					return err
				}

				return nil
			})
		},
	}
	c.Flags().BoolVar(&o.follow, "follow", false, "stream new output until the run finishes")
	c.Flags().StringVar(&o.run, runFlag, "", "show the run with this `ID` (see schedule history)")
	c.Flags().BoolVar(&o.raw, "raw", false, "print the output without escaping control characters")
	return c
}

const runFlag = "run"

// checkRunFlag validates --run. It rejects "", so that an unset variable in a script doesn't select the current
// run.
func checkRunFlag(c *cobra.Command, id string) error {
	if _, err := strconv.ParseUint(id, 10, 64); err != nil && c.Flags().Changed(runFlag) {
		return cli.Usagef("--run %s: must be a run ID from the RUN column of schedule history", cli.QuoteArg(id))
	}

	return nil
}

func (c *console) showLogs(ctx context.Context, job string, o logsOptions) error {
	if o.follow {
		if _, err := c.fetchStatus(ctx); err != nil { // fail fast if Redis is unreachable from the start
			return err
		}

		c.beginWait()
	}

	if o.follow && o.run == "" {
		if err := c.awaitTriggeredRun(ctx, job); err != nil {
			return err
		}
	}

	for id := o.run; ; {
		run, err := c.printAttempt(ctx, job, id, o)
		switch {
		case errors.Is(err, schedule.ErrNoRun) && id == "":
			c.Remark("%s has not run yet", job)
			return nil
		case errors.Is(err, schedule.ErrNoRun):
			return fmt.Errorf("run %s not found in the recent history of %s; see %s", id, job, c.command("history", job))
		case err != nil || !o.follow:
			return err
		}

		if id, err = c.awaitNextAttempt(ctx, job, run); id == "" {
			return err
		}
	}
}

// readOutput is Scheduler.Output with explained errors.
func (c *console) readOutput(ctx context.Context, job, id string, offset int64) (schedule.Output, error) {
	return c.read(ctx, func() (schedule.Output, error) {
		out, err := c.scheduler.Output(ctx, job, id, offset)
		if errors.Is(err, schedule.ErrNoRun) {
			return out, err
		}

		return out, c.Server.Explain(err)
	})
}

// explainVanished rewrites ErrNoRun for a run that has disappeared from Redis.
func explainVanished(err error, job string, run *schedule.Run) error {
	if errors.Is(err, schedule.ErrNoRun) {
		return fmt.Errorf("run %s of %s is gone from Redis, which may have lost data; the rest of its output is in the log of %s", run.ID, job, text.Line(run.Who))
	}

	return err
}

// printAttempt prints an attempt's output and returns the attempt. With --follow, it streams until the attempt
// finishes.
func (c *console) printAttempt(ctx context.Context, job, id string, o logsOptions) (*schedule.Run, error) {
	out, err := c.readOutput(ctx, job, id, 0)
	if err != nil {
		return nil, err
	}

	began := text.Moment(out.Run.Started.In(c.zone(job)), c.Clock())
	c.Remark("run %s of %s started at %s on %s", out.Run.ID, job, began, out.Run.Who)
	isMidLine := false
	endLine := func() { // starts status messages on a new line
		if isMidLine && !o.raw {
			_, _ = io.WriteString(c.Stdout, "\n")
		}

		isMidLine = false
	}
	for offset := int64(0); ; {
		if out.Offset > offset {
			endLine()
			c.Remark("%s bytes omitted: Redis stores only the last 64 KiB", text.Thousands(int(out.Offset-offset)))
		}

		if !o.raw {
			out.Text = monitor.PrintableOutput(out.Text)
		}

		if _, err := io.WriteString(c.Stdout, out.Text); err != nil {
			return nil, err
		}

		if out.Text != "" {
			isMidLine = !strings.HasSuffix(out.Text, "\n")
		}

		offset = out.Next
		// After an outage, a run's final output can reach Redis after its result.
		if !o.follow || out.Run.Outcome != "" && !c.retrier.IsRecovering() {
			endLine()
			c.printRunState(&out)
			return &out.Run, nil
		}

		if err := cli.Sleep(ctx, cli.PollInterval); err != nil {
			return nil, err
		}

		run := out.Run
		if out, err = c.readOutput(ctx, job, run.ID, offset); err != nil {
			endLine()
			return nil, explainVanished(err, job, &run)
		}
	}
}

// printRunState reports the state of a run after its output has been printed.
func (c *console) printRunState(last *schedule.Output) {
	if last.Next == 0 {
		c.Remark("%s", monitor.ExplainNoOutput(*last))
	}

	run := &last.Run
	switch reason, _, _ := strings.Cut(run.Error, "\n"); {
	case run.Outcome == "":
		c.Remark("the run is still in progress; use --follow to stream its output")
	case !run.IsEndKnown():
		c.Remark("%s died or lost the lock during the run", run.Who)
	default:
		took := text.Duration(max(0, run.Ended.Sub(run.Started)))
		c.Remark("the run ended after %s: %s", took, strings.TrimSuffix(string(run.Outcome)+": "+reason, ": "))
	}
}

// awaitTriggeredRun waits while the job is idle and has a pending trigger that a scheduler can run.
func (c *console) awaitTriggeredRun(ctx context.Context, job string) error {
	for {
		s, err := c.poll(ctx)
		if err != nil {
			return err
		}

		hasNoProcess := len(s.Processes) == 0 && !c.retrier.IsRecovering()
		if j := &s.Jobs[0]; j.Request == nil || j.Current() != nil || hasNoProcess || s.NoneCanRun(job) {
			return nil
		}

		if err := cli.Sleep(ctx, cli.PollInterval); err != nil {
			return err
		}
	}
}

// awaitNextAttempt returns the ID of the retry that follows a finished attempt, or "" if there is none.
func (c *console) awaitNextAttempt(ctx context.Context, job string, ended *schedule.Run) (id string, err error) {
	for {
		s, err := c.poll(ctx) // read the status first, so that an attempt that starts in between isn't missed
		if err != nil {
			return "", err
		}

		latest, err := c.readOutput(ctx, job, "", math.MaxInt64)
		switch {
		case err != nil:
			return "", explainVanished(err, job, ended)
		case latest.Run.ID != ended.ID && isSameRun(&latest.Run, ended):
			return latest.Run.ID, nil
		case !isSameRun(s.Jobs[0].Current(), ended):
			return "", nil
		}

		if err := cli.Sleep(ctx, cli.PollInterval); err != nil {
			return "", err
		}
	}
}
