package schedulecmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/internal/admin/monitor"
	"github.com/lockkeeper/lockkeeper/internal/text"
	"github.com/lockkeeper/lockkeeper/schedule"
)

func forgetCommand(a *cli.App) *cobra.Command {
	var yes bool
	c := &cobra.Command{
		Use:   "forget SCHEDULE | SCHEDULE/JOB",
		Short: "Delete a retired schedule or job from Redis",
		Long: `Delete the state of a retired or renamed schedule from Redis, including its jobs' history, output,
pause state and pending requests. The schedule then disappears from lockkeeper status and the
dashboard. No config file is required.

Use SCHEDULE/JOB to delete a single job that you have removed from the config file, or to
recover from CLOCK WENT BACK.

You can't delete a schedule or job that a running scheduler still uses. The command asks for
confirmation, and requires --yes when there is no terminal.`,
		Example: `  lockkeeper schedule forget nightly
  lockkeeper schedule forget nightly/report --yes`,
		Args: func(c *cobra.Command, args []string) error {
			switch len(args) {
			case 0:
				return cli.Usagef("missing schedule name; usage: %s SCHEDULE (lockkeeper status lists the names)", c.CommandPath())
			case 1:
				return nil
			}

			return cli.Usagef("%s takes one schedule or job; unexpected argument %s", c.CommandPath(), cli.QuoteArg(args[1]))
		},
		ValidArgsFunction: cobra.NoFileCompletions,
		RunE: func(c *cobra.Command, args []string) error {
			return a.OnConsole(0, func(k *cli.Console) error { return forget(c.Context(), k, args[0], yes) })
		},
	}
	c.Flags().BoolVar(&yes, "yes", false, "skip the confirmation prompt")
	return c
}

// forget deletes a schedule, or one job of it, from Redis.
func forget(ctx context.Context, k *cli.Console, what string, yes bool) error {
	collector := k.NewCollector()
	defer collector.Close()

	jobs, err := unusedJobs(ctx, k, collector, what)
	if err != nil {
		return err
	}

	if !yes {
		question := fmt.Sprintf("Forget %s? This deletes the history and pause state of %s.", what, text.Count(len(jobs), "job", "jobs"))
		if err := k.Confirm(ctx, question, "--yes"); err != nil {
			return err
		}

		if jobs, err = unusedJobs(ctx, k, collector, what); err != nil { // a scheduler may have started during the prompt
			return err
		}
	}

	name, _, _ := strings.Cut(what, "/")
	scheduler, err := schedule.NewObserver(k.Locks, name, jobs...)
	if err != nil {
		return err
	}

	if name == what { // do this first, because a schedule without jobs can't be found again
		if err := forgetRecords(ctx, k.Locks, name); err != nil {
			return k.Server.Explain(err)
		}
	}

	if err := scheduler.Forget(ctx); err != nil {
		return k.Server.Explain(err)
	}

	lines := make([]string, len(jobs))
	for i, job := range jobs {
		lines[i] = fmt.Sprintf("deleted %s/%s and its history", name, job)
	}

	return cli.PrintLines(k.Stdout, lines)
}

// unusedJobs returns all jobs of a schedule, or the single job for a name like nightly/report. It fails if they are
// not in Redis or a scheduler still uses them.
func unusedJobs(ctx context.Context, k *cli.Console, c *monitor.Collector, what string) ([]string, error) {
	name, job, isJob := strings.Cut(what, "/")
	jobs, found := c.JobNames(ctx, name), c.Schedule(ctx, name)
	switch err := errors.Join(jobs.Err, found.Err); {
	case errors.Is(err, monitor.ErrNotFound), err == nil && (len(jobs.Value) == 0 || isJob && !slices.Contains(jobs.Value, job)):
		return nil, cli.Usagef("%s not found in Redis; to list all schedules, run %s", cli.QuoteArg(what), k.CommandLine("status"))
	case err != nil:
		return nil, k.Server.Explain(err)
	}

	s := found.Value
	var processes []string
	for i := range s.Processes {
		processes = append(processes, s.Processes[i].Label)
	}

	running := strings.Join(processes, " and ")
	switch {
	case len(s.Unconfirmed) > 0:
		return nil, fmt.Errorf("%s may still be running on %s, whose last report is ahead of the Redis clock; "+
			"stop its schedulers first or, if they were killed, start and stop one to remove the report", name, strings.Join(s.Unconfirmed, " and "))
	case running == "":
	case !isJob:
		return nil, fmt.Errorf("%s is still running on %s; stop its schedulers first, or wait 30s if they were killed", name, running)
	case slices.ContainsFunc(s.Jobs, func(j schedule.JobStatus) bool { return j.Name == job }):
		return nil, fmt.Errorf("%s runs %s, or did in the last few minutes; stop all schedulers first, or remove the job from the config file, reload or restart them, and retry in a minute", running, what)
	}

	if isJob {
		return []string{job}, nil
	}

	return jobs.Value, nil
}
