package runcmd

import (
	"cmp"
	"errors"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/child"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/config"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/metrics"
)

// shortestWait is the shortest wait that flags accept.
const shortestWait = 100 * time.Millisecond

// lockedFlags are the flags of run.
type lockedFlags struct {
	ttl, wait, minHold, maxHold, grace time.Duration

	slots    int // 0 unless the lock is a semaphore
	shared   bool
	onLost   string
	conflict int
	shell    string
	quiet    bool
	metrics  string
}

const runExample = `lockkeeper run nightly-report -- ./report.sh --all`

// Command returns the command run.
func Command(a *cli.App) *cobra.Command {
	var f lockedFlags
	c := &cobra.Command{
		Use:                   "run [flags] NAME -- COMMAND [ARG...]",
		DisableFlagsInUseLine: true,
		Short:                 "Run a command under a lock, on one of many machines at a time",
		Long: `Wait for the lock NAME, and run a command while holding it. The machines get the lock in the
order in which they asked for it.

With --slots N, up to N commands hold the lock at a time. With --shared, any number of readers
do. A run with neither flag waits for all of them, and has the lock alone.

The command ends before another machine can have the lock. If the lock is lost, as when Redis
can't be reached for most of the TTL, the command and all processes that it has started get
SIGTERM, and SIGKILL after the grace. Signals to lockkeeper are passed on to them, and the
lock is kept until they have ended.

The command has the environment of lockkeeper, and these variables:
  ` + child.EnvName + `    the name of the lock
  ` + child.EnvFence + `   a number that is larger than that of every hold before: send it along with
                     each write, and let the database refuse smaller ones
  ` + child.EnvOwner + `   the token of this hold
  ` + envSlot + `    only with --slots: a number from 0 to N-1 that no other holder has. Compare
                     only the fences of one slot with each other

The exit code is the command's own, or 76 if the lock was lost while it ran. If it has not
run: 75 when the lock was not obtained in time, 69 when Redis gave no answer, 126 when the
command can't be started, and 127 when it was not found.`,
		Example: `  ` + runExample + `
  lockkeeper run --wait 0 --min-hold 30s nightly-report -- ./report.sh     # in the crontab of each machine
  lockkeeper run --slots 4 exports -- ./export.sh                          # four at a time
  lockkeeper run --shared dataset -- ./report.sh                           # beside other readers
  lockkeeper run --wait 10m --shell 'make release && ./publish' release`,
		RunE: func(c *cobra.Command, args []string) error {
			r, err := newLockedRun(a, c, args, &f)
			if err != nil {
				return err
			}
			err = r.run(c.Context())
			if cli.ExitCode(err) == child.CodeInterrupted {
				child.Interrupt()
			}
			return err
		},
	}
	c.SetFlagErrorFunc(func(c *cobra.Command, err error) error {
		if errors.As(err, new(*pflag.InvalidValueError)) { // the flag is one of run's own
			return c.Root().FlagErrorFunc()(c, err)
		}
		return cli.Usagef("%w; the command and its own flags come after --, as in: %s", err, runExample)
	})
	f.addTo(c)
	return c
}

func (f *lockedFlags) addTo(c *cobra.Command) {
	flags := c.Flags()
	flags.SortFlags = false
	flags.IntVar(&f.slots, "slots", 0, "let this `number` of commands hold the lock at a time")
	flags.BoolVar(&f.shared, "shared", false, "hold the lock as a reader, together with other readers")
	flags.DurationVar(&f.wait, "wait", 0, "how long to wait for the lock; 0 does not wait (default: for ever)")
	flags.DurationVar(&f.ttl, "ttl", cli.DefaultRunTTL, "how long the lock outlives this process if it is killed")
	flags.DurationVar(&f.grace, "grace", 0, "between SIGTERM and SIGKILL; at most a sixth of the TTL, which is the default")
	flags.DurationVar(&f.minHold, "min-hold", 0, "keep the lock for so long, even if the command ends sooner")
	flags.DurationVar(&f.maxHold, "max-hold", 0, "end the command when it has run for so long")
	flags.StringVar(&f.onLost, "on-lost", "terminate", "`what` to do with the command if the lock is lost: terminate, ignore")
	flags.IntVar(&f.conflict, "conflict-exit-code", cli.ExitTimeout, "exit `code` when the lock was not obtained in time")
	flags.StringVar(&f.shell, "shell", "", "`text` for sh -c, in place of a command")
	metrics.AddFlag(c, &f.metrics)
	flags.BoolVarP(&f.quiet, "quiet", "q", false, "say nothing about waiting, nor when the lock was not obtained in time")
}

// newLockedRun checks the command line.
func newLockedRun(a *cli.App, c *cobra.Command, args []string, f *lockedFlags) (*lockedRun, error) {
	dash := c.ArgsLenAtDash()
	if dash < 0 {
		dash = len(args)
	}
	names, command := args[:dash], args[dash:]
	if f.shell != "" && len(command) == 0 {
		command = []string{"sh", "-c", f.shell}
	} else if f.shell != "" {
		return nil, cli.Usagef("--shell and a command after --: give one of them")
	}
	switch {
	case len(names) == 0:
		return nil, cli.Usagef("which lock? Name it before the --, as in: %s", runExample)
	case len(command) == 0 && len(names) == 1:
		return nil, cli.Usagef("no command: it comes after --, as in: %s", runExample)
	case len(names) > 1:
		return nil, cli.Usagef("one name, and then -- before the command, as in: %s", runExample)
	case command[0] == "":
		return nil, cli.Usagef("the command is empty")
	}
	if !c.Flags().Changed("grace") {
		f.grace = f.ttl / gracePart
	}
	if err := cmp.Or(f.check(), f.checkSharing(c.Flags().Changed("slots"), a.Locks.FailoverPause)); err != nil {
		return nil, err
	}
	r := &lockedRun{App: a, lockedFlags: f, name: names[0], command: command, waits: !c.Flags().Changed("wait") || f.wait > 0}
	return r, nil
}

// check refuses flags that run can't keep.
func (f *lockedFlags) check() error {
	for _, d := range []struct {
		flag string
		time time.Duration
	}{{"wait", f.wait}, {"grace", f.grace}, {"min-hold", f.minHold}, {"max-hold", f.maxHold}} {
		if d.time < 0 {
			return cli.Usagef("--%s %s: it can't be negative", d.flag, d.time)
		}
	}
	switch {
	case f.wait > 0 && f.wait < shortestWait:
		return cli.Usagef("--wait %s: 0, or at least %s, so that Redis has the time to answer", f.wait, shortestWait)
	case f.ttl < config.MinCommandTTL:
		return cli.Usagef("--ttl %s: at least %s, since it takes time to end a command", f.ttl, config.MinCommandTTL)
	case f.onLost != onLostTerminate && f.onLost != onLostIgnore:
		return cli.Usagef("--on-lost %q: %s or %s", f.onLost, onLostTerminate, onLostIgnore)
	case f.onLost == onLostTerminate && f.grace > f.ttl/gracePart:
		return cli.Usagef("--grace %s needs --ttl %s or more: the command must have ended before the lock can be another's", f.grace, gracePart*f.grace)
	case f.maxHold > 0 && f.minHold > f.maxHold:
		return cli.Usagef("--min-hold %s is longer than --max-hold %s", f.minHold, f.maxHold)
	case f.conflict < 0 || f.conflict > 255:
		return cli.Usagef("--conflict-exit-code %d: 0 to 255", f.conflict)
	}
	return nil
}

// checkSharing refuses what makes no sense with --slots or --shared.
func (f *lockedFlags) checkSharing(hasSlots bool, failoverPause time.Duration) error {
	switch {
	case hasSlots && (f.slots < 1 || f.slots > lockkeeper.MaxSlots):
		return cli.Usagef("--slots %d: 1 to %d", f.slots, lockkeeper.MaxSlots)
	case hasSlots && f.shared:
		return cli.Usagef("--slots or --shared, not both: --slots limits the number of holders, and --shared admits all readers")
	case f.isSharer() && failoverPause > 0 && f.minHold > failoverPause:
		return cli.Usagef("--min-hold %s is longer than --%s %s: with --slots or --shared, the pause must outlast the time for which the hold is kept",
			f.minHold, cli.FailoverPauseFlag, failoverPause)
	}
	return nil
}

// isSharer reports whether others may hold the lock at the same time.
func (f *lockedFlags) isSharer() bool { return f.slots > 0 || f.shared }

// gracePart is the part of the TTL that the grace can take: a sixth.
const gracePart = 6

const (
	onLostTerminate = "terminate"
	onLostIgnore    = "ignore"
)

// margin returns how long before its deadline the lock counts as lost: nearly a third of the TTL, the
// most that the library accepts. Half of the margin is for the grace. The other half is for SIGKILL,
// which takes a good part of a second on a busy machine, and for clocks that run at different speeds.
func (f *lockedFlags) margin() time.Duration { return f.ttl / 100 * 33 }
