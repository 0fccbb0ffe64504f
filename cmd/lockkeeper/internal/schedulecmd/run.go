package schedulecmd

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/child"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/config"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/metrics"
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
each line is a record of the log. The history has the last lines of a command that failed.

A run is over when the command has ended. Processes that it has left in the background are
ended half a second later, because another machine may run the job by then; the history says
so. If they have to go on, let the command wait for them, or start them with setsid: then
they run without the lock.

After SIGINT, SIGTERM or SIGHUP no run begins, and the running commands are ended: each gets
SIGTERM, and SIGKILL after its grace. --finish gives them some more time before that. Other
processes take over at once, and repeat the runs of leader jobs that were cut short. While
Redis can't be reached no run begins, and running commands are ended before another machine
can run their jobs.`,
		Example: `  lockkeeper schedule run -f nightly.yaml
  lockkeeper schedule run -f nightly.yaml --finish 10m
  lockkeeper schedule run --crontab /etc/cron.d/reports
  lockkeeper schedule run -f nightly.yaml --redis rediss://redis.example.com:6380/2 --log-format json`,
		RunE: func(c *cobra.Command, _ []string) error {
			if o.finish < 0 {
				return cli.Usagef("--finish %s: it can't be negative", o.finish)
			}
			t, err := loadSchedule(a, c)
			if err != nil {
				return err
			}
			return runSchedule(c.Context(), a, t, o)
		},
	}
	c.Flags().DurationVar(&o.finish, "finish", 0, "after a signal to stop, let running commands go on for so long")
	metrics.AddFlag(c, &o.metrics)
	return c
}

type runOptions struct {
	finish  time.Duration
	metrics string // the address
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
	crew := &crew{App: a, schedule: t.Name, out: out, stopping: ctx.Done(), finish: o.finish, lostGrace: t.TTL / 5, pings: newOutbox(), alarms: newOutbox(), count: own.Runs(t.Name, t.jobNames())}
	scheduler, err := newScheduler(a, locks, t, crew)
	if err != nil {
		return err
	}
	crew.checkAlarms(t)
	for _, note := range t.Notes {
		a.Log.Warn(note)
	}
	a.Log.Info("started", "schedule", t.Name, "jobs", len(t.Jobs), "redis", server.Address)
	err = scheduler.Run(ctx)
	closing, cancel := context.WithTimeout(context.WithoutCancel(ctx), 5*time.Second)
	defer cancel()
	if err := locks.Close(closing); err != nil {
		a.Log.Warn("not everything has ended", "error", err)
	}
	crew.pings.close(pingsAtStop)
	crew.alarms.close(alarmsAtStop)
	if ctx.Err() != nil {
		a.Log.Info("stopped", "schedule", t.Name)
		return nil
	}
	return server.Explain(err)
}

// leaderLocks returns the names of the locks that a leader keeps for as long as it lives.
func (t timetable) leaderLocks() (names []string) {
	for i := range t.Jobs {
		if t.Jobs[i].Leader {
			names = append(names, schedule.LockName(t.Name, t.Jobs[i].Name))
		}
	}
	return names
}

// envScheduled is the time for which a command runs. The other variables are those of run.
const envScheduled = "LOCKKEEPER_SCHEDULED"

// A crew runs the commands of a schedule.
type crew struct {
	*cli.App
	schedule string          // its name
	out      *cli.Outlet     // standard output
	stopping <-chan struct{} // closed when this process must stop

	// finish is how long commands may go on after that, before they are told to end.
	finish time.Duration

	// lostGrace is how long commands have to end after the lock is lost, before another process can get
	// it.
	lostGrace time.Duration

	pings, alarms *outbox // alarms are the commands of on_failure
	count         func(job string, outcome schedule.Outcome)
}

// run runs the command of a job for one tick. Its error has the reason of a failure, and the last lines
// of the output. A command that was told to end has failed, whatever its exit code.
func (c *crew) run(ctx context.Context, job *config.Command, tick schedule.Tick) error {
	if tick.Attempt == 1 {
		c.ping(job, "start", "")
	}
	job, err := atHome(job)
	if err != nil {
		return err
	}
	last := &tail{}
	stdout, stderr := newStream(c.App, c.out, job.Name, stdout, last), newStream(c.App, c.out, job.Name, stderr, last)
	kill := make(chan os.Signal, 1)
	command := child.Command{
		Args: job.Args, Env: c.jobEnv(job, tick), Mark: tick.Lease.Owner(), Dir: job.Dir, User: job.Account,
		Stdout: stdout, Stderr: stderr, Grace: job.Grace, Signals: kill,
	}
	if job.Stdin != "" {
		command.Stdin = strings.NewReader(job.Stdin)
	}
	left := ""
	command.Leftover = func(names []string) {
		left = "what it had left running was ended"
		if len(names) > 0 {
			left += ": " + strings.Join(names, ", ")
		}
	}
	work, tell := context.WithCancelCause(context.WithoutCancel(ctx))
	defer tell(nil)
	over, end := context.WithCancel(context.Background())
	var watch sync.WaitGroup
	watch.Go(func() {
		if !c.mustEnd(ctx, over, tick.Lease.Done()) {
			return
		}
		tell(context.Cause(ctx))
		select { // the full grace only applies while this process has the job's lock
		case <-tick.Lease.Done():
			if cli.Sleep(over, time.Until(tick.Lease.Deadline().Add(c.lostGrace))) == nil {
				kill <- os.Kill
			}
		case <-over.Done():
		}
	})
	code, err := command.Run(work)
	told := context.Cause(work)
	end()
	watch.Wait()
	stdout.close()
	stderr.close()
	if err != nil {
		return err
	}
	if told != nil {
		err = c.whyEnded(ctx, job, tick, code)
	}
	return resultOf(err, code, left, last.String())
}

// resultOf returns the error of a command that has ended, or nil. told is the reason if it was told to
// end, left names the processes that it left behind, and said has its last lines of output.
func resultOf(told error, code int, left, said string) error {
	err := told
	switch {
	case told != nil:
	case code != 0:
		err = fmt.Errorf("exit code %d", code)
	case left != "":
		return fmt.Errorf("%w, but %s", schedule.ErrDone, left)
	default:
		return nil
	}
	if left != "" {
		err = fmt.Errorf("%w; %s", err, left)
	}
	if said != "" {
		err = fmt.Errorf("%w\n%s", err, said)
	}
	return &commandError{err, code}
}

// A commandError is the error of a command that has ended.
type commandError struct {
	error
	code int // its exit code
}

func (e *commandError) Unwrap() error { return e.error }

// whyEnded returns the reason why a command was told to end, and how it ended. ctx is the context of the
// run.
func (c *crew) whyEnded(ctx context.Context, job *config.Command, tick schedule.Tick, code int) error {
	how := fmt.Sprintf("ended with exit code %d", code)
	if code == codeKilled {
		how = "killed, since it did not end when it was told to"
	}
	switch lost := tick.Lease.Err(); {
	case errors.Is(ctx.Err(), context.DeadlineExceeded):
		return fmt.Errorf("it took longer than its timeout of %s: %s", job.Timeout, how)
	case lost != nil:
		return fmt.Errorf("its lock was lost: %s: %w", how, lost)
	}
	return fmt.Errorf("the process that ran it was stopped: %s", how)
}

// codeKilled is the exit code of a command that SIGKILL has ended.
const codeKilled = 128 + 9

// findProgramOf returns an error if this machine can't run the command of a job.
func findProgramOf(job *config.Command) error {
	job, err := atHome(job)
	if err != nil {
		return err
	}
	return findProgram(job.Args[0], job.Dir)
}

// findProgram returns an error if this machine can't run a program in a folder, which may be "".
func findProgram(program, dir string) error {
	if dir != "" {
		if _, err := os.Stat(dir); err != nil {
			return fmt.Errorf("the folder to run in: %w", err)
		}
		if strings.Contains(program, "/") && !filepath.IsAbs(program) {
			program = dir + "/" + program
		}
	}
	_, err := exec.LookPath(program)
	var missing *fs.PathError
	var failed *exec.Error
	switch {
	case errors.As(err, &missing):
		return fmt.Errorf("%s: %w", program, missing.Err)
	case errors.As(err, &failed):
		return fmt.Errorf("%s: %w", program, failed.Err)
	}
	return err
}

// mustEnd waits until a command has to be told to end, or is over. ctx is the context of the run.
func (c *crew) mustEnd(ctx, over context.Context, lost <-chan struct{}) bool {
	select {
	case <-ctx.Done():
	case <-over.Done():
		return false
	}
	select {
	case <-c.stopping:
	default:
		return true
	}
	left := c.finish
	if timeout, ok := ctx.Deadline(); ok {
		left = min(left, time.Until(timeout))
	}
	timer := time.NewTimer(left)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-lost:
	case <-over.Done():
		return false
	}
	return true
}

// commonEnv returns the environment that all commands of a job share. The environment of this process may
// have secrets, which are not for other users.
func (c *crew) commonEnv(job *config.Command) []string {
	env := make([]string, 0, len(c.Env)+len(job.Env)+10)
	for name, value := range c.Env {
		if job.Account == nil || slices.Contains([]string{"PATH", "LANG", "TZ"}, name) {
			env = append(env, name+"="+value)
		}
	}
	slices.Sort(env)
	return append(env, job.Env...)
}

// jobEnv returns the environment of a command. Lockkeeper's variables about the run come last, and win.
func (c *crew) jobEnv(job *config.Command, tick schedule.Tick) []string {
	return append(c.commonEnv(job),
		child.EnvName+"="+tick.Lease.Name(),
		child.EnvFence+"="+tick.Lease.Fence().String(),
		child.EnvOwner+"="+tick.Lease.Owner(),
		envScheduled+"="+tick.Scheduled.UTC().Format(time.RFC3339Nano),
	)
}
