package flushcmd

import (
	"context"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/flushfile"
	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/internal/admin/monitor"
)

// Commands that need only Redis accept a job's name instead of its config file, which a Go job doesn't have.

// byNameHelp ends the help of those commands.
const byNameHelp = `

Identify the job by its config file or by its name, which lockkeeper status lists. A job that runs
in a Go program has only a name. If its lock client has a prefix, pass that with --prefix.`

// addJobCompletion makes the shell offer job names for each command below group whose usage has a JOB argument.
func addJobCompletion(a *cli.App, group *cobra.Command) {
	for _, c := range cli.Tree(group) {
		if strings.Contains(c.Use, "JOB") {
			c.ValidArgsFunction = a.CompleteFromRedis(listJobNames)
		}
	}
}

func listJobNames(ctx context.Context, c *monitor.Collector) (names []string) {
	for _, f := range c.Flushes(ctx).Value {
		names = append(names, f.Job)
	}

	return names
}

// splitJob splits a command's arguments into the job's name and the rest. The name is "" if there is a config file.
func splitJob(c *cobra.Command, args []string) (job string, rest []string, err error) {
	if c.Flags().Lookup(cli.FileFlag).Value.String() != "" {
		return "", args, nil
	}

	if len(args) == 0 || args[0] == "" {
		return "", nil, cli.Usagef("no flush job specified; use %[1]s JOB or %[1]s -f FILE; "+
			"to list the jobs, run lockkeeper status", c.CommandPath())
	}

	if extension := filepath.Ext(args[0]); extension == ".yaml" || extension == ".yml" {
		return "", nil, cli.Usagef("%s looks like a config file, not a job name; specify the file with -f", cli.QuoteArg(args[0]))
	}

	return args[0], args[1:], nil
}

// onlyJob is like splitJob, for a command without other arguments.
func onlyJob(c *cobra.Command, args []string) (job string, err error) {
	job, rest, err := splitJob(c, args)
	if err == nil && len(rest) > 0 {
		return "", cli.Usagef("unexpected argument %s; %s takes either one job name or -f FILE", cli.QuoteArg(rest[0]), c.CommandPath())
	}

	return job, err
}

// onJob is like onConsole, but doesn't need a config file if job is set. The job may be unknown to Redis.
func onJob(a *cli.App, c *cobra.Command, job string, run func(context.Context, *console) error) error {
	if job == "" {
		return onConsole(a, c, run)
	}

	return a.OnConsole(0, func(k *cli.Console) error {
		observing := &console{Console: k, isByName: true}
		if err := observing.observe(job, flush.Status{}); err != nil {
			return err
		}

		return run(c.Context(), observing)
	})
}

// onExistingJob is like onJob, but rejects a name that Redis doesn't know, so that a typo can't look like success.
func onExistingJob(a *cli.App, c *cobra.Command, job string, run func(context.Context, *console) error) error {
	return onJob(a, c, job, func(ctx context.Context, c *console) error {
		if !c.isByName {
			return run(ctx, c)
		}

		s, lock, err := c.status(ctx)
		if err != nil {
			return err
		}

		if !monitor.FlushExists(s, lock) && len(s.Pauses) == 0 {
			return cli.Usagef("flush job %s not found in Redis at %s; check --redis and --prefix, or list all jobs with %s", cli.QuoteArg(job), c.Server.Address, c.CommandLine("status"))
		}

		return run(ctx, c)
	})
}

// runOnJob returns the RunE of a command whose only argument is an existing job, unless it has a config file.
func runOnJob(a *cli.App, run func(context.Context, *console) error) func(*cobra.Command, []string) error {
	return func(c *cobra.Command, args []string) error {
		job, err := onlyJob(c, args)
		if err != nil {
			return err
		}

		return onExistingJob(a, c, job, run)
	}
}

// observe sets the console's definition and engine from a job's status.
func (c *console) observe(job string, s flush.Status) error {
	definition := flushfile.FromStatus(c.App, job, s)
	engine, err := flush.NewObserver(&taggedConn{c.Server.Conn.Conn}, c.KeyPrefix(), job, definition.NamesOf("")...)
	if err != nil {
		return cli.Usagef("%w", err)
	}

	c.Definition, c.engine = definition, engine
	return nil
}

// rediscover updates a console without a config file from the status s that it has just read. If that reveals other
// mappings, it reads the status again, because an observer counts held-back keys only for the mappings that it knows.
func (c *console) rediscover(ctx context.Context, s flush.Status) (flush.Status, error) {
	known := c.NamesOf("")
	if err := c.observe(c.Job, s); err != nil {
		return s, err
	}

	if slices.Equal(known, c.NamesOf("")) {
		return s, nil
	}

	return c.engine.Status(ctx)
}
