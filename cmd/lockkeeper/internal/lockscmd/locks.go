package lockscmd

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/internal/admin/foreign"
	"github.com/lockkeeper/lockkeeper/internal/admin/monitor"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

// Commands returns the ls, show, watch and break commands.
func Commands() []cli.Command {
	return []cli.Command{lsCommand, showCommand, watchCommand, breakCommand}
}

// A console holds the state of a command that inspects or breaks locks.
type console struct {
	*cli.Console
	foreign   *foreign.Reader
	isForeign bool // --foreign is set
}

// onConsole connects to Redis and calls run. A signal closes the connection, which aborts in-flight requests.
func onConsole(a *cli.App, c *cobra.Command, run func(context.Context, *console) error) error {
	return a.OnConsole(0, func(k *cli.Console) error {
		stop := context.AfterFunc(c.Context(), k.Server.Close)
		defer stop()

		isForeign, _ := c.Flags().GetBool(foreignFlag) // not every command has it
		return run(c.Context(), &console{k, foreign.NewReader(k.Locks), isForeign})
	})
}

// queue reads a lock and up to maxWaiters of its waiters.
func (c *console) queue(ctx context.Context, name string, maxWaiters int) (lockkeeper.Queue, error) {
	if c.isForeign {
		return c.foreign.Queue(ctx, name, maxWaiters)
	}

	return monitor.ReadQueue(ctx, c.Locks, name, maxWaiters)
}

// completeLock suggests the names of held locks. If the server is slow or unreachable, it suggests
// nothing.
func completeLock(a *cli.App) cli.Completer {
	return func(c *cobra.Command, args []string, begun string) (names []string, _ cobra.ShellCompDirective) {
		ctx, cancel := context.WithTimeout(c.Context(), cli.CompletionTimeout)
		defer cancel()

		c.SetContext(ctx)
		pattern := begun + "*"
		if strings.ContainsAny(begun, `*?[\`) {
			pattern = "*"
		}

		if len(args) == 0 && a.SetUpCompletion(c) == nil {
			_ = onConsole(a, c, func(ctx context.Context, c *console) error {
				locks := monitor.HeldLocks(ctx, c.Locks, pattern)
				if c.isForeign {
					locks = c.foreign.List(ctx, newSearch(pattern))
				}

				return c.each(ctx, locks, func(q lockkeeper.Queue) error { names = append(names, q.Name); return nil })
			})
		}

		return names, cobra.ShellCompDirectiveNoFileComp
	}
}

// explain converts a Redis error to a user-facing one, naming any missing key permissions.
func (c *console) explain(ctx context.Context, err error) error {
	if what, ok := errors.AsType[*lockkeeper.UnavailableError](err); ok {
		err = what.Err // the user already knows which operation failed
	}

	switch {
	case err == nil:
		return nil
	case ctx.Err() != nil:
		return errors.New("interrupted")
	case script.DeniesKey(script.ErrorText(err)):
		if c.isForeign {
			return cli.Unavailable(fmt.Errorf("%w; grant the Redis user access to the library's keys, such as ~job-lock:*", c.Server.Explain(err)))
		}

		return cli.Unavailable(fmt.Errorf("%w; grant the Redis user ~%s* and ~{%s*", c.Server.Explain(err), c.Prefix, c.Prefix))
	}

	return c.Server.Explain(err)
}

// each calls do for each lock, until do returns an error.
func (c *console) each(ctx context.Context, locks iter.Seq2[lockkeeper.Queue, error], do func(lockkeeper.Queue) error) error {
	for q, err := range locks {
		if err != nil {
			return c.explain(ctx, err)
		}

		if err := do(q); err != nil {
			return err
		}
	}

	return nil
}

// intendedLock handles names copied from ls, which escapes special characters. If q is free and its name, with or
// without quotes, unescapes to that of a held lock, it returns that name. Otherwise it returns "".
func (c *console) intendedLock(ctx context.Context, q *lockkeeper.Queue) string {
	if q.Held {
		return ""
	}

	for _, printed := range []string{q.Name, `"` + q.Name + `"`} {
		name, err := strconv.Unquote(printed)
		if err != nil || name == q.Name {
			continue
		}

		if meant, err := c.queue(ctx, name, 0); err == nil && meant.Held {
			return name
		}
	}

	return ""
}

// onePattern checks the argument of ls and watch.
func onePattern(c *cobra.Command, args []string) error {
	if len(args) > 1 {
		return cli.Usagef("%s takes one pattern, but got %d arguments; quote the pattern, as in %s 'order*'", c.CommandPath(), len(args), c.CommandPath())
	}

	return nil
}

// oneName checks the argument of show and break.
func oneName(c *cobra.Command, args []string) error {
	switch len(args) {
	case 0:
		return cli.Usagef("missing lock name; usage: %s NAME (lockkeeper ls lists held locks)", c.CommandPath())
	case 1:
		return nil
	}

	return cli.Usagef("%s takes one lock name, but got %d", c.CommandPath(), len(args))
}

// patternOf returns the pattern for ls and watch.
func patternOf(args []string) string {
	if len(args) == 0 {
		return "*"
	}

	return args[0]
}
