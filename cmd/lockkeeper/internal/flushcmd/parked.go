package flushcmd

import (
	"context"
	"fmt"
	"slices"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/internal/operate"
	"github.com/lockkeeper/lockkeeper/internal/text"
)

func parkedCommand(a *cli.App) *cobra.Command {
	c := cli.Group(&cobra.Command{
		Use:   "parked",
		Short: "Manage parked keys (the dead-letter queue)",
		Long: `List, inspect, retry and drop parked keys, which are the job's dead-letter queue. When a value
can't be written as a row, the worker parks it, records the reason and continues with the rest.

A parked Redis key is flushed as usual when it next changes, which unparks it. An entry consumed
by a take mapping has already been removed from Redis, so the lockkeeper_parked table stores it
until you retry or drop it.

NAME is a Redis key, or one of its fields, members, elements or entries, as in
'orders:7 entry 1526919030474-0'. A Redis key on its own selects all its parked entries. Names with
special characters are printed in quotes with escapes such as \n, and are accepted in that form.`,
		Example: `  lockkeeper flush parked ls    -f players.yaml
  lockkeeper flush parked show  -f players.yaml player:7
  lockkeeper flush parked retry -f players.yaml --table player
  lockkeeper flush parked drop  -f players.yaml player:7 --yes`,
	})
	for _, sub := range []*cobra.Command{parkedListCommand(a), parkedShowCommand(a), parkedRetryCommand(a), parkedDropCommand(a)} {
		cli.AddFileFlag(sub, "flush")
		c.AddCommand(sub)
	}
	return c
}

// A shownParked is a parked key with the name that retry and drop take.
type shownParked struct {
	Name string `json:"name"`
	flush.Parked
}

func newShownParked(p *flush.Parked) shownParked { return shownParked{text.QuoteName(p.Name()), *p} }

func parkedListCommand(a *cli.App) *cobra.Command {
	var table string
	var limit int
	var asJSON bool
	c := &cobra.Command{
		Use:   "ls -f FILE",
		Short: "List parked keys, oldest first",
		Long:  `List parked keys, oldest first, with their tables and the reasons they were parked.`,
		Example: `  lockkeeper flush parked ls -f players.yaml
  lockkeeper flush parked ls -f players.yaml --table player --limit 0 --json`,
		Args: cli.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			return onConsole(a, c, func(ctx context.Context, c *console) error { return c.listParked(ctx, table, limit, asJSON) })
		},
	}
	addTableFlag(c, &table, "list only the mappings with this name or `table`")
	c.Flags().IntVar(&limit, "limit", 100, "maximum number of keys to list; 0 lists all")
	cli.AddJSONFlag(c, &asJSON)
	return c
}

func (c *console) listParked(ctx context.Context, table string, limit int, asJSON bool) error {
	if limit < 0 {
		return cli.Usagef("--limit %d: must not be negative", limit)
	}
	list, err := c.allParked(ctx, table)
	if err != nil {
		return err
	}
	total := len(list)
	warning := operate.OverwriteWarning(list)
	if limit > 0 {
		list = list[:min(limit, total)]
	}
	shown := make([]shownParked, len(list))
	for i := range list {
		shown[i] = newShownParked(&list[i])
	}
	if asJSON {
		return cli.PrintJSON(c.Stdout, struct {
			Total  int           `json:"total"`
			Parked []shownParked `json:"parked"`
		}{total, shown})
	}
	if total == 0 {
		_, err := fmt.Fprintln(c.Stdout, "no parked keys")
		return err
	}
	lines := parkedTable(shown, total)
	if warning != "" {
		lines = append(lines, "warning: "+warning)
	}
	return cli.PrintLines(c.Stdout, lines)
}

// parkedTable formats the entries that are shown, out of total.
func parkedTable(shown []shownParked, total int) []string {
	isCut := false
	hasValues := slices.ContainsFunc(shown, func(p shownParked) bool { return p.Field != "" || p.Value != "" })
	lines := cli.TableLines(func(addRow func(cells ...string)) {
		row := func(cells ...string) {
			if !hasValues {
				cells = slices.Delete(cells, 1, 3)
			}
			addRow(cells...)
		}
		row("NAME", "FIELD", "VALUE", "TABLE", "COLUMN", "CODE", "ATTEMPTS", "LAST", "REASON")
		for i := range shown {
			p := &shown[i]
			name := cli.CutMiddle(p.Name, 80) // a longer one would make the table too wide
			isCut = isCut || name != p.Name
			row(name, text.OrDash(cli.CutMiddle(text.Line(p.Field), 40)), text.OrDash(cli.CutMiddle(text.Line(p.Value), 40)),
				text.OrDash(text.Line(p.Table)), text.OrDash(text.Line(p.Column)), text.OrDash(text.Line(p.Code)), strconv.Itoa(p.Attempts), cli.FormatTime(p.Last), text.Line(p.Reason))
		}
	})[1:]
	if left := total - len(shown); left > 0 {
		lines = append(lines, fmt.Sprintf("and %s; --limit 0 lists all", text.Count(left, "more", "more")))
	}
	if isCut {
		lines = append(lines, "--json shows long names in full")
	}
	return lines
}

// allParked returns all parked keys, or those of a table, in the order in which they were
// parked.
func (c *console) allParked(ctx context.Context, table string) ([]flush.Parked, error) {
	if err := c.CheckTable(table); err != nil {
		return nil, err
	}
	return c.operated().AllParked(ctx, table)
}

func parkedShowCommand(a *cli.App) *cobra.Command {
	var asJSON bool
	c := &cobra.Command{
		Use:   "show -f FILE NAME...",
		Short: "Show the details of parked keys",
		Long: `Show the details of parked keys: the table, the full reason, when each was parked and the number
of attempts. For an entry, also show the start of its value.`,
		Example: `  lockkeeper flush parked show -f players.yaml player:7
  lockkeeper flush parked show -f players.yaml player:7 player:8 --json`,
		RunE: func(c *cobra.Command, names []string) error {
			if len(names) == 0 {
				return cli.Usagef("missing key name; usage: %s -f FILE NAME...", c.CommandPath())
			}
			return onConsole(a, c, func(ctx context.Context, c *console) error { return c.showParked(ctx, names, asJSON) })
		},
	}
	cli.AddJSONFlag(c, &asJSON)
	return c
}

func (c *console) showParked(ctx context.Context, names []string, asJSON bool) error {
	list, err := c.parkedOf(ctx, names)
	if err != nil {
		return err
	}
	shown := make([]shownParked, len(list))
	for i := range list {
		shown[i] = newShownParked(&list[i])
	}
	if asJSON {
		return cli.PrintJSON(c.Stdout, shown)
	}
	for i := range shown {
		p := &shown[i]
		if i > 0 {
			fmt.Fprintln(c.Stdout)
		}
		_, err = fmt.Fprintf(c.Stdout, "name      %s\nkey       %s\nentry     %s\ntable     %s\ncolumn    %s\nreason    %s\ncode      %s\nversion   %s\nattempts  %d\nfirst     %s\nlast      %s\n",
			p.Name, text.QuoteName(p.Key), text.OrDash(text.Line(p.Entry)), text.OrDash(text.Line(p.Table)), text.OrDash(text.Line(p.Column)), text.Line(p.Reason),
			text.OrDash(text.Line(p.Code)), text.OrDash(text.Line(p.Version)), p.Attempts, cli.FormatTime(p.First), cli.FormatTime(p.Last))
		if p.Field != "" || p.Value != "" {
			fmt.Fprintf(c.Stdout, "field     %s\nvalue     %s\n", text.OrDash(text.Line(p.Field)), text.Line(p.Value))
		}
		if p.Taken {
			fmt.Fprintf(c.Stdout, "taken     removed from Redis; the only copy is in table lockkeeper_parked, with id %s\n", text.Line(p.Entry))
		}
		if p.MayOverwrite {
			fmt.Fprintln(c.Stdout, "warning   a retry may overwrite newer values in the database")
		}
	}
	return err
}

// parkedOf returns the parked keys of names, as they are or as they are shown. One that is
// not parked is an error.
func (c *console) parkedOf(ctx context.Context, names []string) ([]flush.Parked, error) {
	names = slices.Compact(slices.Sorted(slices.Values(names)))
	var list []flush.Parked
	isListed := make(map[string]bool) // an entry can be named beside its key
	for _, name := range names {
		found, err := c.operated().FindParked(ctx, name)
		if plain, quoted := unquoted(name); err == nil && len(found) == 0 && quoted {
			found, err = c.operated().FindParked(ctx, plain)
		}
		if err != nil {
			return nil, err
		}
		if len(found) == 0 {
			return nil, fmt.Errorf("%s is not parked, and may have been flushed already; see %s", text.QuoteName(name), c.Command("parked ls"))
		}
		for _, p := range found {
			if !isListed[p.Name()] {
				list, isListed[p.Name()] = append(list, p), true
			}
		}
	}
	return list, nil
}

// unquoted reads a name in the form in which names are shown, with its quotes or, as a
// shell has taken them off, without.
func unquoted(name string) (plain string, ok bool) {
	for _, text := range []string{name, `"` + name + `"`} {
		if plain, err := strconv.Unquote(text); err == nil && text[0] == '"' && plain != name {
			return plain, true
		}
	}
	return "", false
}

// A choice has the flags and names that select parked keys.
type choice struct {
	names   []string
	all     bool
	table   string
	inDoubt bool
}

func (ch *choice) flags(c *cobra.Command) {
	c.Flags().BoolVar(&ch.all, "all", false, "select all parked keys")
	addTableFlag(c, &ch.table, "select the parked keys of mappings with this name or `table`")
	c.Flags().BoolVar(&ch.inDoubt, "in-doubt", false, "select entries that were in flight during a restore and may already be written")
}

// check returns an error unless there is exactly one kind of selection.
func (ch *choice) check(c *cobra.Command) error {
	ways := 0
	for _, way := range []bool{len(ch.names) > 0, ch.all, ch.table != "", ch.inDoubt} {
		if way {
			ways++
		}
	}
	if ways != 1 {
		return cli.Usagef("%s requires exactly one of NAME..., --all, --table or --in-doubt", c.CommandPath())
	}
	return nil
}

// find returns the selected parked keys.
func (ch *choice) find(ctx context.Context, c *console) ([]flush.Parked, error) {
	if len(ch.names) > 0 {
		return c.parkedOf(ctx, ch.names)
	}
	list, err := c.allParked(ctx, ch.table)
	return slices.DeleteFunc(list, func(p flush.Parked) bool { return ch.inDoubt && !p.MayBeWritten }), err
}

func parkedRetryCommand(a *cli.App) *cobra.Command {
	var ch choice
	var yes bool
	c := &cobra.Command{
		Use:   "retry -f FILE NAME... | --all | --table TABLE | --in-doubt",
		Short: "Retry parked keys",
		Long: `Retry parked keys in the next pass, after you have fixed the value or the table. Each stays parked
until it is written. A Redis key is also retried automatically when the application changes it,
but a consumed entry is not.

--all and --table skip in-doubt entries, which were in flight during a restore and may already be
in the database. --in-doubt retries those entries, so some may be counted twice.

If an entry may overwrite newer values in its row, the command asks for confirmation.
With --yes or without a terminal, it prints a warning and proceeds.`,
		Example: `  lockkeeper flush parked retry -f players.yaml player:7
  lockkeeper flush parked retry -f players.yaml --table player`,
		RunE: func(c *cobra.Command, names []string) error {
			ch.names = names
			if err := ch.check(c); err != nil {
				return err
			}
			return onConsole(a, c, func(ctx context.Context, c *console) error { return c.retryParked(ctx, &ch, yes) })
		},
	}
	ch.flags(c)
	c.Flags().BoolVar(&yes, "yes", false, "do not ask for confirmation")
	return c
}

func (c *console) retryParked(ctx context.Context, ch *choice, yes bool) error {
	list, err := ch.find(ctx, c)
	if err != nil {
		return err
	}
	isChosen := len(ch.names) > 0 || ch.inDoubt
	if err := c.confirmOverwrite(ctx, operate.Retryable(list, isChosen), yes); err != nil {
		return err
	}
	return c.say(operate.Retry(list, isChosen, func(list []flush.Parked) (int, error) {
		return c.inChunks(ctx, "retry", list, c.engine.RetryParked)
	}))
}

// confirmOverwrite warns if a retry may overwrite newer values. It asks only on a terminal, so scripts keep running.
func (c *console) confirmOverwrite(ctx context.Context, list []flush.Parked, yes bool) error {
	warning := operate.OverwriteWarning(list)
	if warning == "" {
		return nil
	}
	if yes || !c.IsInteractive() {
		fmt.Fprintln(c.Stderr, "warning: "+warning)
		return nil
	}
	return c.Confirm(ctx, warning+". Retry anyway?", "--yes")
}

// parkedChunk is how many keys are handled between two updates of the progress.
const parkedChunk = 500

// inChunks does something to parked keys, and returns to how many.
func (c *console) inChunks(ctx context.Context, what string, list []flush.Parked, do func(context.Context, ...flush.Parked) (int, error)) (int, error) {
	bar := c.NewGauge(what+" "+c.Job, "keys", false)
	defer bar.End()
	done, seen := 0, 0
	for chunk := range slices.Chunk(list, parkedChunk) {
		n, err := do(ctx, chunk...)
		done += n
		if err != nil {
			return done, c.stopped(ctx, err, fmt.Sprintf("processed %d of %s", seen, text.Count(len(list), "key", "keys")))
		}
		seen += len(chunk)
		bar.Report(seen, float64(seen)/float64(len(list)), "")
	}
	return done, nil
}

func parkedDropCommand(a *cli.App) *cobra.Command {
	var ch choice
	var yes bool
	c := &cobra.Command{
		Use:   "drop -f FILE NAME... | --all | --table TABLE | --in-doubt",
		Short: "Discard parked keys without writing them",
		Long: `Discard parked keys without writing them. Their rows are left unchanged, and later changes to the
Redis keys are flushed as usual. Dropping an entry consumed by take destroys its only copy.

The command asks for confirmation. Without a terminal, it requires --yes.`,
		Example: `  lockkeeper flush parked drop -f players.yaml player:7
  lockkeeper flush parked drop -f players.yaml --all --yes`,
		RunE: func(c *cobra.Command, names []string) error {
			ch.names = names
			if err := ch.check(c); err != nil {
				return err
			}
			return onConsole(a, c, func(ctx context.Context, c *console) error { return c.dropParked(ctx, &ch, yes) })
		},
	}
	ch.flags(c)
	c.Flags().BoolVar(&yes, "yes", false, "do not ask for confirmation")
	return c
}

func (c *console) dropParked(ctx context.Context, ch *choice, yes bool) error {
	list, err := ch.find(ctx, c)
	if err != nil {
		return err
	}
	taken, further := operate.CountTaken(list), operate.CountFurther(list)
	if len(list) > 0 && !yes {
		question := fmt.Sprintf("Drop %s from %s? Their rows will not be updated.", text.Count(len(list), "parked key", "parked keys"), c.Job)
		if taken > 0 {
			question = fmt.Sprintf("Drop %s from %s? This destroys the only copy of %s.",
				text.Count(len(list)+further, "parked entry", "parked entries"), c.Job, text.Count(taken, "consumed value", "consumed values"))
		}
		if err := c.Confirm(ctx, question, "--yes"); err != nil {
			return err
		}
	}
	n, err := c.inChunks(ctx, "drop", list, c.engine.DropParked)
	if err != nil {
		return err
	}
	message := text.Count(n, "key dropped", "keys dropped")
	if taken > 0 {
		message = fmt.Sprintf("%s; the active worker will delete the only copy of %s",
			text.Count(n+further, "entry dropped", "entries dropped"), text.Count(taken, "consumed value", "consumed values"))
	}
	if kept := len(list) - n; kept > 0 {
		message += fmt.Sprintf("; %d skipped (parked again or flushed in the meantime)", kept)
	}
	_, err = fmt.Fprintln(c.Stdout, message)
	return err
}
