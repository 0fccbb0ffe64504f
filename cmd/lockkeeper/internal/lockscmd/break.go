package lockscmd

import (
	"context"
	"errors"
	"fmt"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/internal/admin/monitor"
	"github.com/lockkeeper/lockkeeper/internal/admin/operate"
	"github.com/lockkeeper/lockkeeper/internal/text"
)

func breakCommand(a *cli.App) *cobra.Command {
	var fence string
	var all bool
	c := &cobra.Command{
		Use:        "break NAME --fence N",
		Short:      "Forcibly release a lock",
		SuggestFor: []string{"unlock", "release"},
		Long: `Forcibly release a lock and hand it to the next waiter. Pass the fencing token from
lockkeeper show NAME as --fence, so that you can't break a newer lease by mistake. Without --fence,
break changes nothing, and prints the complete command for the current lease.

Each holder of a semaphore or shared lock has its own fencing token, and break removes only that
holder. To remove them all, run lockkeeper break NAME --all, then run the command that it prints.

Break a lock only if its holder is hung. The old holder notices at its next renewal, within a third
of its TTL. Until then, it may keep working alongside the new holder, and only a database that
checks fencing tokens will reject its writes.

break never deletes a Redis key set by another program, even with --foreign. Instead, it prints a
command to inspect the key.`,
		Example: `  lockkeeper show nightly-report
  lockkeeper break nightly-report --fence 1797487834173525
  lockkeeper break exports --all     # prints the command that removes all holders`,
		Args:              oneName,
		ValidArgsFunction: completeLock(a),
		RunE: func(c *cobra.Command, args []string) error {
			n, err := strconv.ParseUint(fence, 10, 64)
			if c.Flags().Changed("fence") && (err != nil || n == 0) {
				return cli.Usagef("--fence %q: must be a fencing token, the number printed by lockkeeper show NAME", fence)
			}

			return onConsole(a, c, func(ctx context.Context, c *console) error {
				if c.isForeign {
					return c.refuseForeignBreak(ctx, args[0])
				}

				return c.breakLock(ctx, args[0], lockkeeper.Fence(n), all)
			})
		},
	}
	c.Flags().StringVar(&fence, "fence", "", "fencing `token` of the lease to break (see lockkeeper show)")
	c.Flags().BoolVar(&all, "all", false, "remove all holders of a semaphore or shared lock; --fence is then the group's token")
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
	var unknown *operate.UnknownOutcomeError
	switch {
	case err == nil:
		return c.Printf("%s\n", done)
	case errors.As(err, &refusal):
		return c.explainRefusal(ctx, refusal, fence, all)
	case errors.As(err, new(*operate.UnconfirmedError)):
		return err
	case errors.As(err, &unknown):
		return fmt.Errorf("%w; the lock may have been broken anyway; check with %s", c.explain(ctx, unknown.Err), c.lockCommand("show", name))
	}

	return c.explain(ctx, err)
}

// explainRefusal adds a suggested fix to the error for a lock that was not broken.
func (c *console) explainRefusal(ctx context.Context, r *operate.Refusal, fence lockkeeper.Fence, all bool) error {
	q := r.Lock
	switch {
	case q.LostFence.Valid() && q.LostFence != fence:
		return fmt.Errorf("%w; if that holder has stopped, run %s", r, c.lockCommand("break", q.Name, "--fence", q.LostFence.String()))
	case !q.Held:
		if meant := c.intendedLock(ctx, q); meant != "" {
			return fmt.Errorf("%s is free, but a lock that ls displays under that name is held: %s", text.QuoteName(q.Name), c.commandFor("break", meant))
		}

		if hint := c.foreignKeyHint(ctx, q); hint != "" {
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

// remedy suggests the correct command if the fencing token was missing or wrong, and otherwise returns "".
func (c *console) remedy(q *lockkeeper.Queue, fence lockkeeper.Fence, all bool) string {
	holds := monitor.Holds(q)
	_, found := monitor.FindHold(q, fence)
	isOfGroup := q.Holder.Group > 0 && q.Holder.Fence == fence
	switch {
	case all && isOfGroup:
		return ""
	case q.Holder.Group > 0 && (all || isOfGroup):
		return "to remove all holders: " + c.lockCommand("break", q.Name, "--all", "--fence", q.Holder.Fence.String())
	case found:
		return ""
	case len(holds) > 1 || holds[0].Holder.Group > 0:
		return "specify one holder with --fence, or use --all; to list the fencing tokens: " + c.lockCommand("show", q.Name)
	case fence.Valid():
		return "to break the current lease: " + c.lockCommand("break", q.Name, "--fence", holds[0].Holder.Fence.String())
	}

	return "to break this lease: " + c.lockCommand("break", q.Name, "--fence", holds[0].Holder.Fence.String())
}
