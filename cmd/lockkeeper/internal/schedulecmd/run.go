package schedulecmd

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/child"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/metrics"
	"github.com/lockkeeper/lockkeeper/internal/backoff"
	"github.com/lockkeeper/lockkeeper/schedule"
)

func runCommand(a *cli.App) *cobra.Command {
	var o runOptions
	c := &cobra.Command{
		Use:   "run -f FILE",
		Short: "Run the jobs of a schedule, and share them with other machines",
		Long: `Run the jobs of a schedule at their times. Start as many processes as you like, on as many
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
can run their jobs.`,
		Example: `  lockkeeper schedule run -f nightly.yaml
  lockkeeper schedule run -f nightly.yaml --finish 10m
  lockkeeper schedule run --crontab /etc/lockkeeper/reports.crontab --crontab-users
  lockkeeper schedule run -f nightly.yaml --redis rediss://redis.example.com:6380/2 --log-format json`,
		RunE: func(c *cobra.Command, _ []string) error {
			if o.finish < 0 {
				return cli.Usagef("--finish %s: it can't be negative", o.finish)
			}
			t, err := loadSchedule(a, c)
			if err != nil {
				return err
			}
			for i := range t.Jobs {
				t.Jobs[i].DropsOutput = t.Jobs[i].DropsOutput || !o.keepsOutput
			}
			return runSchedule(c.Context(), a, t, o)
		},
	}
	c.Flags().DurationVar(&o.finish, "finish", 0, "after a signal to stop, let running commands go on for so long")
	c.Flags().BoolVar(&o.keepsOutput, "keep-output", true, "keep the output of commands in Redis; false overrides the file")
	metrics.AddFlag(c, &o.metrics)
	return c
}

type runOptions struct {
	finish  time.Duration
	metrics string // the address

	keepsOutput bool
}

// runSchedule runs the jobs until ctx ends.
func runSchedule(ctx context.Context, a *cli.App, t timetable, o runOptions) error {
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
		Margin: t.TTL * 3 / 10, // a third of it is for SIGKILL, and for clocks that run at different speeds
		Logger: a.Log,
		Trace:  own.Trace(t.leaderLocks()...),
	}))
	if err != nil {
		return err
	}
	out := a.NewOutlet(a.Stdout)
	defer out.Close()
	crew := &crew{App: a, schedule: t.Name, out: out, stopping: ctx.Done(), finish: o.finish, lostGrace: t.TTL / 5, pings: newOutbox(), alarms: newOutbox(), count: own.Runs(t.Name, nil),
		background: child.NewBackground()}
	run := func(ctx context.Context, named timetable) error {
		own.Runs(t.Name, named.jobNames()) // so that the counters of these jobs begin with 0
		return crew.runScheduler(ctx, locks, named)
	}
	crew.checkAlarms(t)
	for _, note := range t.Notes {
		a.Log.Warn(note)
	}
	a.Log.Info("started", "schedule", t.Name, "jobs", len(t.Jobs), "redis", server.Address)
	err = crew.runJobs(ctx, func() error {
		if t.Crontab != nil {
			return crew.runCrontab(ctx, newRegistry(locks, t), run)
		}
		return run(ctx, t)
	})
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

// runScheduler runs the jobs of a timetable until ctx ends.
func (c *crew) runScheduler(ctx context.Context, locks *lockkeeper.Client, t timetable) error {
	scheduler, err := newScheduler(c.App, locks, t, c)
	if err != nil {
		return err
	}
	running, stopped := context.WithCancel(ctx)
	var deleting sync.WaitGroup
	deleting.Go(func() { deleteUnwantedOutput(running, scheduler, t) })
	err = scheduler.Run(ctx)
	stopped()
	deleting.Wait()
	return err
}

// registerEvery is how often a process compares the names of a crontab's jobs with the records on Redis.
const registerEvery = 5 * time.Second

// errRenamed ends a scheduler whose jobs have got other names. Its commands go on.
var errRenamed = errors.New("the jobs of the crontab have other names now")

// runCrontab calls run with the names that the jobs have on Redis, until ctx ends. It restores the records if Redis
// loses them. If the names change, because another process was faster with that or a release has joined, it ends that
// call and makes another one.
func (c *crew) runCrontab(ctx context.Context, names *registry, run func(context.Context, timetable) error) error {
	var runs sync.WaitGroup
	defer runs.Wait()
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	var retire context.CancelCauseFunc // ends the present call of run; nil before the first one
	for failures := 0; ; {
		named, isRenamed, err := names.register(ctx)
		pause := registerEvery
		var reply *lockkeeper.ReplyError
		switch {
		case retire == nil && errors.As(err, &reply) && !reply.Transient():
			return err
		case err != nil: // the connection logs outages
			c.Log.Debug("the names of the jobs wait for Redis", "schedule", c.schedule, "error", err)
			pause = min(pause, backoff.Delay(failures))
			failures++
		case isRenamed:
			if retire != nil {
				c.Log.Warn("jobs of equal lines get the names that other processes have for them", "schedule", c.schedule)
				retire(errRenamed)
			}
			present, cancel := context.WithCancelCause(ctx)
			retire = cancel
			runs.Go(func() {
				defer cancel(nil)
				err := run(present, named)
				if present.Err() == nil {
					fail(err)
				}
			})
		}
		if cli.Sleep(ctx, pause) != nil {
			return context.Cause(ctx)
		}
	}
}

// deleteUnwantedOutput deletes the output that Redis has from the time before a job got keep_output: false. It
// tries until it has succeeded, or ctx has ended.
func deleteUnwantedOutput(ctx context.Context, scheduler *schedule.Scheduler, t timetable) {
	for i := range t.Jobs {
		for t.Jobs[i].DropsOutput && scheduler.DeleteOutput(ctx, t.Jobs[i].Name) != nil {
			if cli.Sleep(ctx, 5*time.Second) != nil {
				return
			}
		}
	}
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
