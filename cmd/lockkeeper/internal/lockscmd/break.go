package lockscmd

import (
	"context"
	"errors"
	"fmt"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/internal/operate"
	"github.com/lockkeeper/lockkeeper/internal/text"
)

func breakCommand(a *cli.App) *cobra.Command {
	var fence string
	c := &cobra.Command{
		Use:   "break NAME --fence N",
		Short: "Take a lock away from its holder",
		Long: `Take a lock away from its holder, and give it to the next process that waits. The fence says
which hold to end, as lockkeeper show NAME has shown it, so that a later hold is never ended
by mistake. Without --fence nothing is touched, and the command with today's fence is printed.

The old holder notices at its next renewal, within a third of its TTL. Until then it may go
on working beside the new one, and only a database that checks the fence refuses its writes.
So break the lock of a process that hangs, not of one that works. A key that another program
has set is never deleted.`,
		Example: `  lockkeeper show nightly-report
  lockkeeper break nightly-report --fence 1797487834173525`,
		Args:              oneName,
		ValidArgsFunction: completeLock(a),
		RunE: func(c *cobra.Command, args []string) error {
			n, err := strconv.ParseUint(fence, 10, 64)
			if c.Flags().Changed("fence") && (err != nil || n == 0) {
				return cli.Usagef("a fence of %q: it is a number, which lockkeeper show NAME tells", fence)
			}
			return onConsole(a, c, func(ctx context.Context, c *console) error { return c.breakLock(ctx, args[0], lockkeeper.Fence(n)) })
		},
	}
	c.Flags().StringVar(&fence, "fence", "", "the `number` of the hold to end, as show tells it")
	return c
}

func (c *console) breakLock(ctx context.Context, name string, fence lockkeeper.Fence) error {
	done, err := operate.Break(ctx, c.Locks, name, fence)
	var refusal *operate.Refusal
	var unsure *operate.UnsureError
	switch {
	case err == nil:
		return c.Printf("%s\n", done)
	case errors.As(err, &refusal):
		return c.refused(ctx, refusal, fence)
	case errors.As(err, new(*operate.UnconfirmedError)):
		return err
	case errors.As(err, &unsure):
		return fmt.Errorf("%w; it may be broken all the same: see %s", c.explain(ctx, unsure.Err), c.CommandLine("show", name))
	}
	return c.explain(ctx, err)
}

// refused adds the remedy to the refusal to break a lock.
func (c *console) refused(ctx context.Context, r *operate.Refusal, fence lockkeeper.Fence) error {
	q := r.Lock
	again := c.CommandLine("break", q.Name, "--fence", q.Holder.Fence.String())
	switch {
	case !q.Held:
		if meant := c.meantLock(ctx, q); meant != "" {
			return fmt.Errorf("%s is free, but ls prints another lock like that, which is held: %s", text.QuoteName(q.Name), c.CommandLine("break", meant))
		}
		return r
	case q.Holder.Foreign:
		return c.foreignHolder(r)
	case !fence.Valid():
		return cli.Usagef("%w; if that is the one to break: %s", r, again)
	case q.Holder.Fence != fence:
		return fmt.Errorf("%w; if that is the hold to break: %s", r, again)
	}
	return r
}

// foreignHolder returns the error for a key that another program has set, with the commands that help.
func (c *console) foreignHolder(r *operate.Refusal) error {
	left := "has no TTL, and stays until it is deleted"
	if r.Lock.Left >= 0 {
		left = "ends by itself in " + text.Duration(r.Lock.Left)
	}
	key := c.Prefix + r.Lock.Name
	return fmt.Errorf("%w, which %s. Find out which program it is: %s; if the key is not needed: %s",
		r, left, c.Server.CLILine("GET", key), c.Server.CLILine("DEL", key))
}
