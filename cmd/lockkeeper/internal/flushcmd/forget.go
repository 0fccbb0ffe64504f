package flushcmd

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/flushfile"
	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/internal/flushstate"
	"github.com/lockkeeper/lockkeeper/internal/text"
)

func forgetCommand(a *cli.App) *cobra.Command {
	var yes bool
	c := &cobra.Command{
		Use:   "forget JOB | -f FILE",
		Short: "Delete a retired flush job from Redis",
		Long: `Delete the state of a retired or renamed flush job from Redis, including its dirty marks, parked
keys and pauses. The job then disappears from lockkeeper status and the dashboard, and a later job
can reuse its name. Your application's Redis keys and the database are left untouched.

Drain the job and stop its workers first. You can't delete a job that is running or halted, or that
has consumed entries which are unwritten or parked. The command asks for confirmation, and requires
--yes when there is no terminal.`,
		Example: `  lockkeeper flush forget views
  lockkeeper flush forget -f views.yaml --yes`,
		RunE: func(c *cobra.Command, args []string) error {
			job, err := jobToForget(a, c, args)
			if err != nil {
				return err
			}

			return a.OnConsole(0, func(k *cli.Console) error { return forget(c.Context(), k, job, yes) })
		},
	}
	cli.AddFileFlag(c, "flush")
	c.Flags().BoolVar(&yes, "yes", false, "skip the confirmation prompt")
	return c
}

func jobToForget(a *cli.App, c *cobra.Command, args []string) (string, error) {
	hasFile := c.Flags().Changed(cli.FileFlag)
	switch {
	case len(args) == 1 && !hasFile:
		return args[0], nil
	case len(args) > 0 || !hasFile:
		return "", cli.Usagef("%s takes either one job name or -f FILE (lockkeeper status lists the names)", c.CommandPath())
	}

	j, err := flushfile.Load(a, c)
	if err != nil {
		return "", err
	}

	return j.Job, nil
}

func forget(ctx context.Context, k *cli.Console, job string, yes bool) error {
	engine, err := flush.NewObserver(&taggedConn{k.Server.Conn.Conn}, k.KeyPrefix(), job)
	if err != nil {
		return cli.Usagef("%w", err)
	}

	status, err := engine.Status(ctx)
	if err != nil {
		return k.Server.Explain(err)
	}

	if status.Epoch == 0 && status.Dirty == 0 && len(status.Members) == 0 && status.Emptied == nil {
		return cli.Usagef("flush job %s not found in Redis; to list all jobs, run %s", cli.QuoteArg(job), k.CommandLine("status"))
	}

	if k.Server.IsClusterNode(ctx, k.Prefix) {
		return cli.Usagef("%s is one node of a Redis Cluster, and the others may have unwritten entries; use a redis-cluster:// URL", k.Server.Address)
	}

	if k.Server.Topology() == cli.Cluster && flushstate.IsAmbiguousPrefix(k.Prefix) {
		k.Notef("warning: %s\n", flushstate.AmbiguousPrefixWarning)
	}

	unflushed := ""
	if keys := status.Dirty + status.Parked; keys > 0 {
		unflushed = ", leaving " + text.Count(keys, "dirty or parked key", "dirty or parked keys") + " unflushed"
	}

	if !yes {
		if err := k.Confirm(ctx, fmt.Sprintf("Forget %s? This deletes its state from Redis%s.", job, unflushed), "--yes"); err != nil {
			return err
		}
	}

	err = engine.Forget(ctx, k.Locks)
	if errors.As(err, new(redisError)) || errors.Is(err, lockkeeper.ErrUnavailable) {
		return k.Server.Explain(err)
	}

	if err != nil {
		return err
	}

	return cli.PrintLines(k.Stdout, []string{"deleted flush job " + job + unflushed})
}
