package flushcmd

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/internal/operate"
)

func nowCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "now -f FILE",
		Short: "Ask the active process for a pass at once",
		Long: `Ask the active process for a pass at once, for a job with a long interval. It begins
within a second; flush drain waits for its end.`,
		Example: `  lockkeeper flush now -f players.yaml`,
		RunE: func(c *cobra.Command, _ []string) error {
			return onConsole(a, c, func(ctx context.Context, c *console) error { return c.say(c.operated().Now(ctx)) })
		},
	}
}

// operated returns the operations that this command shares with the web page.
func (c *console) operated() *operate.Flush {
	return &operate.Flush{
		Engine: c.engine, Locks: c.Locks, Hints: operate.Hints{Command: c.Command, Explain: c.explain},
		Job: c.Job, Look: c.status, NamesOf: c.NamesOf,
	}
}

// say prints the result of a request.
func (c *console) say(done string, err error) error {
	if err != nil {
		return err
	}
	return c.Printf("%s\n", done)
}

func pauseCommand(a *cli.App) *cobra.Command {
	var p flush.Pause
	c := &cobra.Command{
		Use:   "pause -f FILE --reason TEXT",
		Short: "Stop flushing until resume, and say why",
		Long: `Stop the flushing of the job, or with --table of one mapping, until flush resume. The
batch that is on its way is finished; the active process stays active. Changes are kept
in Redis, and need memory there. flush status shows the reason, and the name of the user.`,
		Example: `  lockkeeper flush pause -f players.yaml --reason "migration of the table player"
  lockkeeper flush pause -f players.yaml --reason "too large rows" --table player`,
		RunE: func(c *cobra.Command, _ []string) error {
			return onConsole(a, c, func(ctx context.Context, c *console) error { return c.pause(ctx, p) })
		},
	}
	c.Flags().StringVar(&p.Reason, "reason", "", "`text` that says why (required)")
	addTableFlag(c, &p.Table, "pause only the mappings with this name or `table`")
	c.Flags().StringVar(&p.By, "by", "", "`name` to show with the pause (default user@host)")
	return c
}

func (c *console) pause(ctx context.Context, p flush.Pause) error {
	if err := cli.CheckReason(p.Reason); err != nil {
		return err
	}
	if err := c.CheckTable(p.Table); err != nil {
		return err
	}
	if p.By == "" {
		p.By = c.User()
	}
	return c.say(c.operated().Pause(ctx, p))
}

func resumeCommand(a *cli.App) *cobra.Command {
	var table string
	var accepted operate.Acceptance
	c := &cobra.Command{
		Use:   "resume -f FILE",
		Short: "Go on after a pause",
		Long: `End the pause of the job, or with --table that of one mapping, also if another user has
paused it. A mapping that Lockkeeper has paused by itself is tried again. If it was paused
because it changes what its keys mean, resume accepts the change that flush status describes.

If Redis has lost the job's data, or has started from an older snapshot, the job halts, and
resume alone exits with 1. flush load fills Redis from the rows. --accept-empty goes on without
that: a counter that starts again at 1 then replaces the value in its row.

If Redis or the database has gone back in time, for example to a backup, mappings with take
halt, and resume alone exits with 1. With --accept-restored they go on: entries that are
back in Redis are written a second time, and those that the database has lost stay lost.
flush status says how much each way on discards.

A restart from a snapshot can cause both halts. You can pass both flags together.`,
		Example: `  lockkeeper flush resume -f players.yaml
  lockkeeper flush resume -f players.yaml --table player`,
		RunE: func(c *cobra.Command, _ []string) error {
			return onConsole(a, c, func(ctx context.Context, c *console) error { return c.resume(ctx, table, accepted) })
		},
	}
	addTableFlag(c, &table, "resume only the mappings with this name or `table`")
	c.Flags().BoolVar(&accepted.Empty, "accept-empty", false, "go on although Redis has lost the job's data, and let new keys replace their rows")
	c.Flags().BoolVar(&accepted.Restored, "accept-restored", false, "take again after a restore, although entries may be written twice or stay lost")
	return c
}

func (c *console) resume(ctx context.Context, table string, accepted operate.Acceptance) error {
	switch {
	case accepted.Restored && table != "":
		return cli.Usagef("--accept-restored is for the whole job: leave out --table")
	case accepted.Empty && table != "":
		return cli.Usagef("--accept-empty is for the whole job: first load the tables that you need with %s, then leave out --table", c.Command("load --table TABLE"))
	case accepted.Empty || accepted.Restored:
		return c.say(c.operated().Accept(ctx, accepted))
	}
	if unknown := c.CheckTable(table); unknown != nil { // a table can be paused, and then removed from the file
		if s, _, err := c.status(ctx); err != nil || operate.PauseOf(s, table) == nil {
			return unknown
		}
	}
	return c.say(c.operated().Resume(ctx, table))
}

func stepDownCommand(a *cli.App) *cobra.Command {
	var wait bool
	var timeout time.Duration
	c := &cobra.Command{
		Use:   "step-down -f FILE",
		Short: "Hand over to a standby",
		Long: `Ask the active process to hand over to a standby, and wait until it has. It finishes the
batch that is on its way, gives the lock to the next process, and stands by. If it is the
only process, it is active again after some seconds.

Exits with 75 if it has not stepped down within --timeout; it may still do so.`,
		Example: `  lockkeeper flush step-down -f players.yaml
  lockkeeper flush step-down -f players.yaml --wait=false`,
		RunE: func(c *cobra.Command, _ []string) error {
			return onConsole(a, c, func(ctx context.Context, c *console) error { return c.stepDown(ctx, wait, timeout) })
		},
	}
	c.Flags().BoolVar(&wait, "wait", true, "wait until a standby is active, or there is none")
	c.Flags().DurationVar(&timeout, "timeout", 30*time.Second, "how long to wait")
	return c
}

func (c *console) stepDown(ctx context.Context, wait bool, timeout time.Duration) error {
	if timeout <= 0 {
		return cli.Usagef("a timeout of %s: it must be more than 0; --wait=false does not wait", timeout)
	}
	asked, err := c.operated().StepDown(ctx, 0)
	if err != nil {
		return err
	}
	if !wait {
		return c.Printf("%s is asked to step down (epoch %d)\n", asked.Who, asked.Epoch)
	}
	waiting, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	done, err := asked.Wait(waiting, cli.PollInterval)
	switch {
	case ctx.Err() != nil:
		return fmt.Errorf("interrupted: %s is asked to step down, and may still do so", asked.Who)
	case err != nil && cli.TimedOut(waiting):
		return cli.TooLate(fmt.Errorf("%s has not stepped down within %s, and may still do so: see %s", asked.Who, timeout, c.Command("status")))
	}
	return c.say(done, err)
}
