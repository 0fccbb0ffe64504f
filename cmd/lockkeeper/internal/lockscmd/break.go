package lockscmd

import (
	"context"
	"errors"
	"fmt"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/internal/monitor"
	"github.com/lockkeeper/lockkeeper/internal/operate"
	"github.com/lockkeeper/lockkeeper/internal/text"
)

func breakCommand(a *cli.App) *cobra.Command {
	var fence string
	var all bool
	c := &cobra.Command{
		Use:   "break NAME --fence N",
		Short: "Take a lock away from its holder",
		Long: `Take a lock away from its holder, and give it to the next process that waits. The fence says
which hold to end, as lockkeeper show NAME has shown it, so that a later hold is never ended
by mistake. Without --fence nothing is touched, and the command with today's fence is printed.

A semaphore and a lock of readers have a fence for each holder, and break ends only that
holder's hold. To end all of them, give --all and the fence of their group, which
lockkeeper break NAME --all prints.

The old holder notices at its next renewal, within a third of its TTL. Until then it may go
on working beside the new one, and only a database that checks the fence refuses its writes.
So break the lock of a process that hangs, not of one that works. A key that another program
has set is never deleted, also with --foreign: break prints the commands to look at it and to
delete it.`,
		Example: `  lockkeeper show nightly-report
  lockkeeper break nightly-report --fence 1797487834173525
  lockkeeper break exports --all     # prints the command that ends all holds`,
		Args:              oneName,
		ValidArgsFunction: completeLock(a),
		RunE: func(c *cobra.Command, args []string) error {
			n, err := strconv.ParseUint(fence, 10, 64)
			if c.Flags().Changed("fence") && (err != nil || n == 0) {
				return cli.Usagef("a fence of %q: it is a number, which lockkeeper show NAME tells", fence)
			}
			return onConsole(a, c, func(ctx context.Context, c *console) error {
				if c.isForeign {
					return c.refuseForeignBreak(ctx, args[0])
				}
				return c.breakLock(ctx, args[0], lockkeeper.Fence(n), all)
			})
		},
	}
	c.Flags().StringVar(&fence, "fence", "", "the `number` of the hold to end, as show tells it")
	c.Flags().BoolVar(&all, "all", false, "end the holds of all readers or of all slots; --fence is then that of their group")
	addForeignFlag(c)
	return c
}

func (c *console) breakLock(ctx context.Context, name string, fence lockkeeper.Fence, all bool) error {
	breakHolds := operate.Break
	if all {
		breakHolds = operate.BreakAll
	}
	done, err := breakHolds(ctx, c.Locks, name, fence)
	var refusal *operate.Refusal
	var unsure *operate.UnsureError
	switch {
	case err == nil:
		return c.Printf("%s\n", done)
	case errors.As(err, &refusal):
		return c.refused(ctx, refusal, fence, all)
	case errors.As(err, new(*operate.UnconfirmedError)):
		return err
	case errors.As(err, &unsure):
		return fmt.Errorf("%w; it may be broken all the same: see %s", c.explain(ctx, unsure.Err), c.lockCommand("show", name))
	}
	return c.explain(ctx, err)
}

// refused adds the remedy to the refusal to break a lock.
func (c *console) refused(ctx context.Context, r *operate.Refusal, fence lockkeeper.Fence, all bool) error {
	q := r.Lock
	switch {
	case !q.Held:
		if meant := c.meantLock(ctx, q); meant != "" {
			return fmt.Errorf("%s is free, but ls prints another lock like that, which is held: %s", text.QuoteName(q.Name), c.commandFor("break", meant))
		}
		if hint := c.foreignNamesake(ctx, q); hint != "" {
			return fmt.Errorf("%w; %s", r, hint)
		}
		return r
	case q.Holder.Foreign:
		return c.foreignHolder(ctx, r)
	}
	remedy := c.remedy(q, fence, all)
	switch {
	case !fence.Valid():
		return cli.Usagef("%w; %s", r, remedy)
	case remedy != "":
		return fmt.Errorf("%w; %s", r, remedy)
	}
	return r
}

// remedy returns the command to use in place of one with a missing or wrong fence. It returns "" if the fence was right.
func (c *console) remedy(q *lockkeeper.Queue, fence lockkeeper.Fence, all bool) string {
	holds := monitor.Holds(q)
	_, found := monitor.FindHold(q, fence)
	isOfGroup := q.Holder.Group > 0 && q.Holder.Fence == fence
	switch {
	case all && isOfGroup:
		return ""
	case q.Holder.Group > 0 && (all || isOfGroup):
		return "to break all holds: " + c.lockCommand("break", q.Name, "--all", "--fence", q.Holder.Fence.String())
	case found:
		return ""
	case len(holds) > 1 || holds[0].Holder.Group > 0:
		return "give the --fence of one holder, or --all; to see the fences: " + c.lockCommand("show", q.Name)
	case fence.Valid():
		return "if that is the hold to break: " + c.lockCommand("break", q.Name, "--fence", holds[0].Holder.Fence.String())
	}
	return "if that is the one to break: " + c.lockCommand("break", q.Name, "--fence", holds[0].Holder.Fence.String())
}
