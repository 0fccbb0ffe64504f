package schedulecmd

import (
	"context"
	"errors"
	"time"

	"github.com/spf13/cobra"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/child"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/config"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/metrics"
	"github.com/lockkeeper/lockkeeper/internal/backoff"
	"github.com/lockkeeper/lockkeeper/schedule"
)

const runHelp = `Start a scheduler for the jobs in a config file or crontab. You can run any number of schedulers
on any number of hosts. Each scheduled time of a job, called a tick, runs on one of them.

The host with the earliest clock gets nearly every tick. To share the load, start all schedulers
with --spread 200ms. This doesn't move leader jobs, one-off jobs or triggered runs.

Commands receive ` + child.EnvName + `, ` + child.EnvFence + ` and ` + child.EnvOwner + ` in their
environment, as with lockkeeper run, and the scheduled time in ` + envScheduled + `. A job with a
semaphore also receives its slot number in ` + child.EnvSlot + `.

Each line of output is prefixed with the job name, or becomes a log record with --log-format json.
Redis stores the output for schedule logs, and the last lines of a failed run for schedule history.
Use --keep-output=false to store neither.

A run ends when its command exits. Because another host may then run the job, any background
processes are terminated half a second later, and reported in the history and in lockkeeper status.
To let them finish, make the command wait for them. Processes started with setsid keep running
without the lock, as do the background processes of a crontab entry.

On SIGINT, SIGTERM, SIGQUIT or SIGHUP, the scheduler stops starting runs. Running commands receive
SIGTERM, followed by SIGKILL after their grace period. Use --finish to give them time to complete
first. Other schedulers take over immediately, and rerun interrupted leader jobs.

While Redis is unreachable, no runs start, and running commands are terminated before another
host can take over their jobs.

With --reload, the scheduler applies changes to the file within ten seconds, and SIGHUP reloads
it immediately instead of stopping the scheduler. Runs in progress finish with their old
definition. A missing, empty or invalid file leaves the old jobs running. Changing the schedule,
ttl or history setting requires a restart.`

func runCommand(a *cli.App) *cobra.Command {
	var o runOptions
	c := &cobra.Command{
		Use:   "run -f FILE",
		Short: "Start a scheduler on this host",
		Long:  runHelp,
		Example: `  lockkeeper schedule run -f nightly.yaml
  lockkeeper schedule run -f nightly.yaml --finish 10m --reload
  lockkeeper schedule run --crontab /etc/lockkeeper/reports.crontab --crontab-users
  lockkeeper schedule run -f nightly.yaml --redis rediss://redis.example.com:6380/2 --log-format json`,
		RunE: func(c *cobra.Command, _ []string) error {
			cli.SurviveClosedPipes()
			a.StopOnQuit()
			if o.finish < 0 {
				return cli.Usagef("--finish %s: must not be negative", o.finish)
			}

			if o.spread < 0 {
				return cli.Usagef("--spread %s: must not be negative", o.spread)
			}

			src, err := readSourceToRun(a, c)
			if err != nil {
				return err
			}

			if o.reloads {
				if o.watcher, err = newWatcher(src); err != nil {
					return err
				}
				defer o.watcher.close()
			}

			t, err := loadAtStartup(c.Context(), a, src)
			if err == nil {
				checkUserCrontab(c.Context(), t.Schedule, src.text)
			}

			if c.Context().Err() != nil { // a shutdown is not a failure
				return nil
			}

			if err != nil {
				return err
			}

			return runSchedule(c.Context(), a, t, o)
		},
	}
	c.Flags().DurationVar(&o.finish, "finish", 0, "how long to wait for running commands to finish on shutdown")
	c.Flags().DurationVar(&o.spread, "spread", 0, "share ticks between hosts by delaying each by up to this time")
	c.Flags().BoolVar(&o.keepsOutput, "keep-output", true, "store job output in Redis; false overrides the config file")
	c.Flags().BoolVar(&o.reloads, "reload", false, "reload the file when it changes, and on SIGHUP")
	metrics.AddFlag(c, &o.metrics)
	return c
}

type runOptions struct {
	finish  time.Duration
	spread  time.Duration
	metrics string // the address

	keepsOutput bool
	reloads     bool
	watcher     *watcher // nil without --reload
}

// loadAtStartup is like loadDeployed, but waits for Redis, because a scheduler must be able to start during an outage.
func loadAtStartup(ctx context.Context, a *cli.App, src *source) (scheduleFile, error) {
	for failures := 0; ; failures++ {
		t, err := src.loadDeployed(ctx)
		if !cli.IsTransient(err) {
			return t, err
		}

		if failures == 0 {
			a.Log.Warn("the crontab has no entries; waiting for Redis to tell whether they were commented out",
				"file", src.path, "error", err)
		}

		if err := cli.Sleep(ctx, min(syncEvery, backoff.Delay(failures))); err != nil {
			return scheduleFile{}, err
		}
	}
}

// runSchedule runs the jobs until ctx is canceled.
func runSchedule(ctx context.Context, a *cli.App, t scheduleFile, o runOptions) error {
	server, err := a.Connect()
	if err != nil {
		return err
	}
	defer server.Close()

	conn := server.WatchOutages(a.Log)
	own, err := metrics.Listen(ctx, a.Log, o.metrics, conn, a.KeyPrefix())
	if err != nil {
		return err
	}
	defer own.Close()

	locks, err := lockkeeper.New(conn, a.LockConfig(conn, lockkeeper.Config{
		TTL:    t.TTL,
		Margin: t.TTL * 3 / 10, // a third of the margin covers SIGKILL and clock drift
		Logger: a.Log,
		Trace:  own.Trace(),
	}))
	if err != nil {
		return err
	}

	out := a.NewAsyncWriter(a.Stdout)
	defer out.Close()

	suspender := child.NewSuspender()
	defer suspender.Close()

	runner := &jobRunner{
		App: a, schedule: t.Name, out: out, stopping: ctx.Done(), finish: o.finish, spread: o.spread, lostGrace: t.TTL / 5,
		pings: newOutbox(), failureHooks: newOutbox(), metrics: own.Schedule(t.Name), background: child.NewBackground(), throttle: child.NewThrottle(),
		suspender: suspender,
	}
	jobs := &deployer{jobRunner: runner, locks: locks, watcher: o.watcher, keepsOutput: o.keepsOutput}
	jobs.accept(t)
	a.Log.Info("started", "schedule", t.Name, "jobs", len(t.Jobs), "redis", server.Address)

	err = runner.runJobs(ctx, func() error { return jobs.run(ctx) })

	closing, cancel := context.WithTimeout(context.WithoutCancel(ctx), 5*time.Second)
	defer cancel()

	if err := locks.Close(closing); err != nil {
		a.Log.Warn("shutdown did not complete", "error", err)
	}

	runner.pings.close(pingDrainTimeout)
	if ctx.Err() != nil {
		a.Log.Info("stopped", "schedule", t.Name)
		return nil
	}

	if errors.As(err, new(*config.Errors)) {
		return err
	}

	return server.Explain(err)
}

// runJobs calls run, which must return when ctx is canceled. It then waits for on_failure commands, and gives
// background processes the remainder of --finish.
func (r *jobRunner) runJobs(ctx context.Context, run func() error) error {
	finishing, finished := context.WithCancel(context.WithoutCancel(ctx))
	defer finished()

	stop := context.AfterFunc(ctx, func() {
		_ = cli.Sleep(finishing, r.finish) // returns early once all background processes have exited
		finished()
	})
	defer stop()

	err := run()
	if ctx.Err() == nil { // --finish applies only to a shutdown
		finished()
	}

	r.failureHooks.close(onFailureDrainTimeout) // these can leave background processes too
	if left := r.background.Close(finishing); left > 0 {
		r.Log.Warn("background tasks are still running, and their output is dropped from now on; --finish waits for them", "schedule", r.schedule, "runs", left)
	}

	return err
}

// leaderLocks returns the lock names of the leader jobs, which stay held between runs. It omits one-off jobs,
// which have no leader once they have run.
func (f scheduleFile) leaderLocks() (names []string) {
	for i := range f.Jobs {
		if f.Jobs[i].Leader && !f.Jobs[i].IsOneOff {
			names = append(names, schedule.LockName(f.Name, f.Jobs[i].Name))
			if former := f.Jobs[i].FormerName; former != "" {
				names = append(names, schedule.LockName(f.Name, former))
			}
		}
	}

	return names
}
