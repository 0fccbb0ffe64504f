package flushcmd

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/internal/admin/operate"
)

func nowCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "now -f FILE",
		Short: "Flush without waiting for the next interval",
		Long: `Ask the active worker to flush without waiting for the next interval. The pass starts within a
second. To wait until the changes are written, use flush drain.`,
		Example: `  lockkeeper flush now -f players.yaml`,
		RunE:    runOnFile(a, func(ctx context.Context, c *console) error { return c.PrintResult(c.operations().Now(ctx)) }),
	}
}

// operations returns the flush operations that the CLI shares with the dashboard.
func (c *console) operations() *operate.Flush {
	return &operate.Flush{
		Engine: c.engine, Locks: c.Locks, Command: c.Command, Explain: c.explain,
		Job: c.Job, Inspect: c.status, NamesOf: c.NamesOf, IsObserver: c.isByName,
	}
}

func pauseCommand(a *cli.App) *cobra.Command {
	var p flush.Pause
	c := &cobra.Command{
		Use:   "pause (JOB | -f FILE) --reason TEXT",
		Short: "Pause a flush job or mapping",
		Long: `Pause a flush job, or one mapping with --table, until you run flush resume. Pending changes
accumulate in Redis and use memory there.

The active worker finishes its current batch and keeps the lock. flush status shows who paused
the job and why.` + byNameHelp,
		Example: `  lockkeeper flush pause -f players.yaml --reason "schema migration"
  lockkeeper flush pause players --reason "oversized rows" --table player`,
		Args: cobra.ArbitraryArgs,
		RunE: runOnJob(a, func(ctx context.Context, c *console) error { return c.pause(ctx, p) }),
	}

	c.Flags().StringVar(&p.Reason, "reason", "", "`text` explaining the pause (required)")
	c.Flags().StringVar(&p.Table, "table", "", "pause only the mappings with this name or `table`")
	c.Flags().StringVar(&p.By, "by", "", "`name` of the person pausing the job (default user@host)")
	return c
}

func (c *console) pause(ctx context.Context, p flush.Pause) error {
	if err := cli.CheckReason(p.Reason); err != nil {
		return err
	}

	if err := c.CheckTable(p.Table); err != nil {
		return err
	}

	p.By = cmp.Or(p.By, c.User())
	return c.PrintResult(c.operations().Pause(ctx, p))
}

func resumeCommand(a *cli.App) *cobra.Command {
	var table string
	var accepted operate.Acceptance
	c := &cobra.Command{
		Use:   "resume (JOB | -f FILE)",
		Short: "Resume a paused or halted flush job",
		Long: `Resume a paused flush job, or one mapping with --table, regardless of who paused it.

Resuming an automatically paused mapping retries it. If the mapping was paused because it changes
how its Redis keys are interpreted, resuming confirms the change shown by flush status.

A halted job needs a recovery option, and resume exits with 1 without one. Run flush status first
to see how much data each option discards.

  --accept-empty     if Redis lost the job's data or started from an older snapshot, continue
                     without repopulating it with flush load. A counter that restarted at 1
                     then overwrites the total in its row.
  --accept-restored  if Redis or the database was restored to an earlier state, resume the take
                     mappings. Entries that reappeared in Redis are written twice, and entries
                     missing from the database stay lost.

A restart from a snapshot can cause both halts. You can pass both flags together.` + byNameHelp,
		Example: `  lockkeeper flush resume -f players.yaml
  lockkeeper flush resume players --table player`,
		Args: cobra.ArbitraryArgs,
		RunE: runOnJob(a, func(ctx context.Context, c *console) error { return c.resume(ctx, table, accepted) }),
	}

	c.Flags().StringVar(&table, "table", "", "resume only the mappings with this name or `table`")
	c.Flags().BoolVar(&accepted.Empty, "accept-empty", false, "resume after Redis lost data, letting new keys overwrite their rows")
	c.Flags().BoolVar(&accepted.Restored, "accept-restored", false, "resume after a restore, accepting duplicate or lost entries")
	return c
}

func (c *console) resume(ctx context.Context, table string, accepted operate.Acceptance) error {
	switch {
	case accepted.Restored && table != "":
		return cli.Usagef("--accept-restored applies to the whole job; remove --table")
	case accepted.Empty && table != "":
		return cli.Usagef("--accept-empty applies to the whole job; remove --table, after loading any tables you need with %s", c.Command("load --table TABLE"))
	case accepted.Empty || accepted.Restored:
		return c.PrintResult(c.operations().Accept(ctx, accepted))
	}

	if unknown := c.CheckTable(table); unknown != nil { // a table can be paused, and then removed from the file
		if s, _, err := c.status(ctx); err != nil || operate.PauseOf(s, table) == nil {
			return unknown
		}
	}

	return c.PrintResult(c.operations().Resume(ctx, table))
}

func stepDownCommand(a *cli.App) *cobra.Command {
	var wait bool
	var timeout time.Duration
	c := &cobra.Command{
		Use:   "step-down -f FILE",
		Short: "Fail over to a standby worker",
		Long: `Ask the active worker to hand over to a standby, and wait for the handoff. The worker finishes its
current batch, releases the lock and becomes a standby. If it is the only worker, it becomes
active again after a few seconds.

Exits with 75 if --timeout expires. The worker may still step down afterward.`,
		Example: `  lockkeeper flush step-down -f players.yaml
  lockkeeper flush step-down -f players.yaml --wait=false`,
		RunE: runOnFile(a, func(ctx context.Context, c *console) error { return c.stepDown(ctx, wait, timeout) }),
	}

	c.Flags().BoolVar(&wait, "wait", true, "wait until a standby takes over, if there is one")
	c.Flags().DurationVar(&timeout, "timeout", 30*time.Second, "maximum time to wait")
	return c
}

func (c *console) stepDown(ctx context.Context, wait bool, timeout time.Duration) error {
	if timeout <= 0 {
		return cli.Usagef("--timeout %s: must be positive; to skip waiting, use --wait=false", timeout)
	}

	asked, err := c.operations().StepDown(ctx, 0)
	if err != nil {
		return err
	}

	if !wait {
		return c.Printf("%s was asked to step down (epoch %d)\n", asked.Who, asked.Epoch)
	}

	waiting, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()

	done, err := asked.Wait(waiting, cli.PollInterval)
	switch {
	case ctx.Err() != nil:
		return fmt.Errorf("interrupted: %s was asked to step down and may still do so", asked.Who)
	case err != nil && cli.TimedOut(waiting):
		return cli.Timeout(fmt.Errorf("%s did not step down within %s, but may still do so; see %s", asked.Who, timeout, c.Command("status")))
	}

	return c.PrintResult(done, err)
}
