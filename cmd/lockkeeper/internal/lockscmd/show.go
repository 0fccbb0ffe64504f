package lockscmd

import (
	"context"
	"fmt"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/internal/monitor"
	"github.com/lockkeeper/lockkeeper/internal/text"
)

func showCommand(a *cli.App) *cobra.Command {
	var asJSON, check bool
	var limit int
	c := &cobra.Command{
		Use:   "show NAME",
		Short: "Show who has a lock, and which processes wait for it",
		Long: `Show all that Redis knows of one lock: its holder, since when, with which fence, when it is
free unless its holder renews it, and the processes that wait for it, the next one first. It
is no error if the lock is free.

With --check nothing is printed, and the exit code says whether the lock is held: 0 if it is,
1 if it is free, and any other code if that is not known.`,
		Example: `  lockkeeper show nightly-report
  lockkeeper show nightly-report --json | jq .holder.label
  lockkeeper show nightly-report --check && echo "it still runs"`,
		Args:              oneName,
		ValidArgsFunction: completeLock(a),
		RunE: func(c *cobra.Command, args []string) error {
			switch {
			case check && asJSON:
				return cli.Usagef("--check or --json, not both")
			case check:
				return onConsole(a, c, func(ctx context.Context, c *console) error { return c.check(ctx, args[0]) })
			}
			return onConsole(a, c, func(ctx context.Context, c *console) error { return c.show(ctx, args[0], limit, asJSON) })
		},
	}
	c.Flags().IntVar(&limit, "limit", 100, "how many waiting processes to show; 1000 at most")
	c.Flags().BoolVar(&check, "check", false, "print nothing; exit with 0 if the lock is held, and with 1 if it is free")
	cli.AddJSONFlag(c, &asJSON)
	return c
}

// check sets the exit code for a lock that is held or free. No error may look like a free lock.
func (c *console) check(ctx context.Context, name string) error {
	q, err := c.Locks.Queue(ctx, name, 0)
	switch {
	case err != nil:
		return cli.Unavailable(c.explain(ctx, err))
	case !monitor.CheckLock(&q, true).OK:
		return cli.Exit(cli.ExitFailed, nil)
	}
	return nil
}

func (c *console) show(ctx context.Context, name string, limit int, asJSON bool) error {
	q, err := c.Locks.Queue(ctx, name, limit)
	if err != nil {
		return c.explain(ctx, err)
	}
	if asJSON {
		return cli.PrintJSON(c.Stdout, monitor.NewQueue(&q))
	}
	lines := queueLines(&q)
	if meant := c.meantLock(ctx, &q); meant != "" {
		lines = append(lines, "", "ls prints another lock like that, which is held: "+c.CommandLine("show", meant))
	}
	return cli.PrintLines(c.Stdout, lines)
}

// queueLines describes one lock for people.
func queueLines(q *lockkeeper.Queue) []string {
	lines := []string{"name     " + text.QuoteName(q.Name)}
	switch h := q.Holder; {
	case !q.Held:
		lines = append(lines, "holder   none: the lock is free")
	case h.Foreign:
		lines = append(lines, "holder   another program: the value of its key is not Lockkeeper's")
	default:
		lines = append(lines,
			"holder   "+monitor.HolderName(h),
			"since    "+cli.FormatTime(h.Since)+", for "+text.Duration(monitor.HeldFor(q)),
			"fence    "+h.Fence.String(),
			"owner    "+text.Line(h.Owner))
	}
	switch {
	case q.Held && q.Left < 0:
		lines = append(lines, "left     for ever: it has no TTL")
	case q.Held:
		lines = append(lines, "left     "+text.Duration(q.Left)+", unless it is renewed")
	}
	lines = append(lines, "waiting  "+text.Count(q.Length, "process", "processes"))
	if len(q.Waiters) == 0 {
		return lines
	}
	lines = append(lines, cli.TableLines(func(row func(cells ...string)) {
		row("NEXT", "WAITS", "FOR", "SAYS")
		for i, w := range q.Waiters {
			says := "-"
			if w.Left == 0 {
				says = "silent: it is passed over unless it asks again"
			}
			row(strconv.Itoa(i+1), text.OrDash(text.Line(w.Label)), text.Duration(monitor.WaitsFor(q, w)), says)
		}
	})...)
	if more := q.Length - len(q.Waiters); more > 0 {
		lines = append(lines, fmt.Sprintf("and %d more; --limit shows up to 1000", more))
	}
	return lines
}
