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
	"github.com/lockkeeper/lockkeeper/internal/monitor"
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
		Short: "Show what the current or the last run of a job has printed",
		Long: `Show what the current run of a job has printed, or else the last run, from any machine. Standard
output and standard error of the job come mixed, less than two seconds after it has printed them.
Remarks about the run go to standard error. Control characters are shown as escapes.

Redis keeps the last 64 KiB of the last 10 runs of each job that printed something, and at most
16 MiB for a schedule. A job with keep_output: false has no output there.

--follow prints new output until the run and its retries have ended. If a trigger waits for a
machine, it waits for that run. It goes on through a restart or a failover of Redis.`,
		Example: `  lockkeeper schedule logs nightly/report --follow
  lockkeeper schedule logs -f nightly.yaml report --run 1796078002000123`,
		RunE: func(c *cobra.Command, _ []string) error {
			if err := checkRunFlag(c, o.run); err != nil {
				return err
			}
			return onConsole(a, c, func(ctx context.Context, c *console, job *config.Command) error {
				if job.DropsOutput {
					return fmt.Errorf("%s has keep_output: false, so its output is only in the log of the machine that ran it", job.Name)
				}
				if err := c.showLogs(ctx, job.Name, o); ctx.Err() == nil || !o.follow { // Ctrl-C is the usual end of --follow
					return err
				}
				return nil
			})
		},
	}
	c.Flags().BoolVar(&o.follow, "follow", false, "print new output until the run has ended")
	c.Flags().StringVar(&o.run, runFlag, "", "show the run with this `ID`, which schedule history shows")
	c.Flags().BoolVar(&o.raw, "raw", false, "print the bytes as they are, also control characters")
	return c
}

const runFlag = "run"

// checkRunFlag refuses what can't be the ID of a run. An empty variable in a script must not mean the current run.
func checkRunFlag(c *cobra.Command, id string) error {
	if _, err := strconv.ParseUint(id, 10, 64); err != nil && c.Flags().Changed(runFlag) {
		return cli.Usagef("--run %s: the ID of a run belongs here, from the column RUN of schedule history", cli.QuoteArg(id))
	}
	return nil
}

func (c *console) showLogs(ctx context.Context, job string, o logsOptions) error {
	if o.follow {
		if _, err := c.look(ctx); err != nil { // only a Redis that has answered is waited for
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
			return fmt.Errorf("%s is not among the latest runs of %s; see %s", id, job, c.command("history", job))
		case err != nil || !o.follow:
			return err
		}
		if id, err = c.awaitNextAttempt(ctx, job, run); id == "" {
			return err
		}
	}
}

// readOutput is Scheduler.Output with explained errors.
func (c *console) readOutput(ctx context.Context, job, id string, offset int64) (out schedule.Output, err error) {
	err = c.read(ctx, func() (err error) {
		out, err = c.scheduler.Output(ctx, job, id, offset)
		if errors.Is(err, schedule.ErrNoRun) {
			return err
		}
		return c.Server.Explain(err)
	})
	return out, err
}

// explainVanished replaces the error for a run that Redis has known before, and knows no more.
func explainVanished(err error, job string, run *schedule.Run) error {
	if errors.Is(err, schedule.ErrNoRun) {
		return fmt.Errorf("the run %s of %s is gone from Redis, which may have lost data; the rest of its output is in the log of %s", run.ID, job, text.Line(run.Who))
	}
	return err
}

// printAttempt prints the output of one attempt, with --follow until it has ended. It returns that attempt.
func (c *console) printAttempt(ctx context.Context, job, id string, o logsOptions) (*schedule.Run, error) {
	out, err := c.readOutput(ctx, job, id, 0)
	if err != nil {
		return nil, err
	}
	began := text.Moment(out.Run.Started.In(c.zone(job)), c.Clock())
	c.Remark("the run %s of %s began at %s on %s", out.Run.ID, job, began, out.Run.Who)
	isMidLine := false
	endLine := func() { // so that a remark on the same terminal has its own line
		if isMidLine && !o.raw {
			_, _ = io.WriteString(c.Stdout, "\n")
		}
		isMidLine = false
	}
	for offset := int64(0); ; {
		if out.Offset > offset {
			endLine()
			c.Remark("%s bytes are left out, since Redis keeps only the last 64 KiB", text.Thousands(int(out.Offset-offset)))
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
		// After an outage, the last output of a run can reach Redis later than its end.
		if !o.follow || out.Run.Outcome != "" && !c.retrier.IsRecovering() {
			endLine()
			c.remarkOnEnd(&out)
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

// remarkOnEnd says how far a run has come, after the last output that is printed of it.
func (c *console) remarkOnEnd(last *schedule.Output) {
	if last.Next == 0 {
		c.Remark("%s", monitor.ExplainNoOutput(*last))
	}
	run := &last.Run
	switch reason, _, _ := strings.Cut(run.Error, "\n"); {
	case run.Outcome == "":
		c.Remark("the run is still in progress; --follow prints further output")
	case !run.IsEndKnown():
		c.Remark("%s died or lost the lock during the run", run.Who)
	default:
		took := text.Duration(max(0, run.Ended.Sub(run.Started)))
		c.Remark("the run ended after %s: %s", took, strings.TrimSuffix(string(run.Outcome)+": "+reason, ": "))
	}
}

// awaitTriggeredRun waits while a job is idle and has a trigger that a process is going to take.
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

// awaitNextAttempt returns the ID of the attempt that repeats one that has ended, or "" if none follows.
func (c *console) awaitNextAttempt(ctx context.Context, job string, ended *schedule.Run) (id string, err error) {
	for {
		s, err := c.poll(ctx) // first, so that an attempt that begins now is not missing in both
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
