package schedulecmd

import (
	"context"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/child"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/metrics"
	"github.com/lockkeeper/lockkeeper/schedule"
)

const runHelp = `Run the jobs of a schedule at their times. Start as many processes as you like, on as many
machines: one of them runs each tick.

A command has ` + child.EnvName + `, ` + child.EnvFence + ` and ` + child.EnvOwner + ` in its
environment, as under lockkeeper run, and ` + envScheduled + `, the time for which it runs.
Its output is printed line by line, with the name of its job in front; with --log-format json
each line is a record of the log. Redis keeps the output for schedule logs, and the history has
the last lines of a command that failed. --keep-output=false keeps both out of Redis.

A run is over when the command has ended. Processes that it has left in the background are
ended half a second later, because another machine may run the job by then; the history says
so, and so does lockkeeper status. If they have to go on, let the command wait for them, or
start them with setsid: then they run without the lock. The background tasks of a crontab's
line go on without the lock, as under cron.

After SIGINT, SIGTERM or SIGHUP no run begins, and the running commands are ended: each gets
SIGTERM, and SIGKILL after its grace. --finish gives them some more time before that. Other
processes take over at once, and repeat the runs of leader jobs that were cut short. While
Redis can't be reached no run begins, and running commands are ended before another machine
can run their jobs.

With --reload, the scheduler applies changes to the file within ten seconds, and SIGHUP reloads
it immediately instead of stopping the scheduler. Runs in progress finish with their old
definition. A missing, empty or invalid file leaves the old jobs running. Changing the schedule,
ttl or history setting requires a restart.`

func runCommand(a *cli.App) *cobra.Command {
	var o runOptions
	c := &cobra.Command{
		Use:   "run -f FILE",
		Short: "Run the jobs of a schedule, and share them with other machines",
		Long:  runHelp,
		Example: `  lockkeeper schedule run -f nightly.yaml
  lockkeeper schedule run -f nightly.yaml --finish 10m --reload
  lockkeeper schedule run --crontab /etc/lockkeeper/reports.crontab --crontab-users
  lockkeeper schedule run -f nightly.yaml --redis rediss://redis.example.com:6380/2 --log-format json`,
		RunE: func(c *cobra.Command, _ []string) error {
			if o.finish < 0 {
				return cli.Usagef("--finish %s: it can't be negative", o.finish)
			}
			src, err := readSource(a, c)
			if err != nil {
				return err
			}
			t, err := src.load(src.text)
			if err != nil {
				return err
			}
			if o.reloads {
				if o.watcher, err = newWatcher(src); err != nil {
					return err
				}
				defer o.watcher.close()
			}
			return runSchedule(c.Context(), a, t, o)
		},
	}
	c.Flags().DurationVar(&o.finish, "finish", 0, "after a signal to stop, let running commands go on for so long")
	c.Flags().BoolVar(&o.keepsOutput, "keep-output", true, "keep the output of commands in Redis; false overrides the file")
	c.Flags().BoolVar(&o.reloads, "reload", false, "reload the file when it changes, and on SIGHUP")
	metrics.AddFlag(c, &o.metrics)
	return c
}

type runOptions struct {
	finish  time.Duration
	metrics string // the address

	keepsOutput bool
	reloads     bool
	watcher     *watcher // nil without --reload
}

// runSchedule runs the jobs until ctx ends.
func runSchedule(ctx context.Context, a *cli.App, t timetable, o runOptions) error {
	server, err := a.Connect()
	if err != nil {
		return err
	}
	defer server.Close()
	conn := server.WatchOutages(a.Log)
	own, err := metrics.Listen(ctx, a.Log, o.metrics, conn, a.KeyPrefix(), a.StandaloneCommands())
	if err != nil {
		return err
	}
	defer own.Close()
	locks, err := lockkeeper.New(conn, a.LockConfig(conn, lockkeeper.Config{
		TTL:    t.TTL,
		Margin: t.TTL * 3 / 10, // a third of it is for SIGKILL, and for clocks that run at different speeds
		Logger: a.Log,
		Trace:  own.Trace(),
	}))
	if err != nil {
		return err
	}
	out := a.NewOutlet(a.Stdout)
	defer out.Close()
	crew := &crew{
		App: a, schedule: t.Name, out: out, stopping: ctx.Done(), finish: o.finish, lostGrace: t.TTL / 5,
		pings: newOutbox(), alarms: newOutbox(), metrics: own.Schedule(t.Name), background: child.NewBackground(),
	}
	jobs := &deployer{crew: crew, locks: locks, watcher: o.watcher, keepsOutput: o.keepsOutput}
	jobs.accept(t)
	a.Log.Info("started", "schedule", t.Name, "jobs", len(t.Jobs), "redis", server.Address)
	err = crew.runJobs(ctx, func() error { return jobs.run(ctx) })
	closing, cancel := context.WithTimeout(context.WithoutCancel(ctx), 5*time.Second)
	defer cancel()
	if err := locks.Close(closing); err != nil {
		a.Log.Warn("not everything has ended", "error", err)
	}
	crew.pings.close(pingsAtStop)
	if ctx.Err() != nil {
		a.Log.Info("stopped", "schedule", t.Name)
		return nil
	}
	return server.Explain(err)
}

// runJobs calls run, which ends with ctx, and then waits for on_failure, and for background tasks for the rest of --finish.
func (c *crew) runJobs(ctx context.Context, run func() error) error {
	running, stopped := context.WithCancel(ctx)
	finishing, finished := context.WithCancel(context.WithoutCancel(ctx))
	var helpers sync.WaitGroup
	helpers.Go(func() {
		<-running.Done()
		if ctx.Err() != nil {
			_ = cli.Sleep(finishing, c.finish) // ends early when no task is left
		}
		finished()
	})
	err := run()
	stopped()
	c.alarms.close(alarmsAtStop) // their commands can leave tasks too
	if left := c.background.Close(finishing); left > 0 {
		c.Log.Warn("background tasks are still running, and their output is dropped from now on; --finish waits for them", "schedule", c.schedule, "runs", left)
	}
	finished()
	helpers.Wait()
	return err
}

// leaderLocks returns the names of the locks that a leader keeps for as long as it lives.
func (t timetable) leaderLocks() (names []string) {
	for i := range t.Jobs {
		if t.Jobs[i].Leader {
			names = append(names, schedule.LockName(t.Name, t.Jobs[i].Name))
			if former := t.Jobs[i].FormerName; former != "" {
				names = append(names, schedule.LockName(t.Name, former))
			}
		}
	}
	return names
}
