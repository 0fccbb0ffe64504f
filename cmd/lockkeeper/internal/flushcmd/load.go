package flushcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/internal/monitor"
	"github.com/lockkeeper/lockkeeper/internal/text"
)

func loadCommand(a *cli.App) *cobra.Command {
	var o flush.LoadOptions
	var asJSON bool
	c := &cobra.Command{
		Use:   "load -f FILE",
		Short: "Fill Redis from the rows, after it has lost its data",
		Long: `Create the keys that Redis lacks from the rows of the database. If Redis has lost the job's
data, the job halts; it goes on when all its tables are loaded. The workers may run: they wait
for the load. The load changes no row, and you can interrupt and repeat it.

A key that exists and differs from its rows is reported, and needs --prefer:
  database  the key gets the values of its rows, and loses what the application has written
  redis     the key stays, and is flushed: a counter that began again at 1 replaces its row
While the application runs, look with --dry-run first, and load once with --prefer: a second
one would also discard what the application has written since the first. If the job works, a
change that is on its way to its row needs no --prefer.

Mappings with take or write: insert, and streams, need no load and are left out. A mapping
whose keys do not follow from its rows is refused, and the job stays halted. Unless Redis has
started empty, it also stays halted while there are entries for take, because these may be from a
snapshot and written already; flush resume --accept-empty goes on with them.

The rows do not have TTLs, unmapped fields, or the original format of values.
KEPT counts keys that differ and are flushed. SKIPPED counts rows that need no key: they have
only NULL, or no key of the pattern leads to them.

Exits with 0 if the tables are loaded, and with 1 if keys differ, can't be loaded, or keep
the job halted.`,
		Example: `  lockkeeper flush load -f players.yaml --dry-run
  lockkeeper flush load -f players.yaml --prefer database
  lockkeeper flush load -f players.yaml --table player --expire 24h --json`,
		RunE: func(c *cobra.Command, _ []string) error {
			return onConsole(a, c, func(ctx context.Context, c *console) error { return c.load(ctx, o, asJSON) })
		},
	}
	addTableFlag(c, &o.Table, "load only the mapping of this `table`")
	c.Flags().StringVar((*string)(&o.Prefer), "prefer", "", "the `side` that counts if a key differs from its rows: database or redis")
	c.Flags().DurationVar(&o.Expire, "expire", 0, "give the loaded keys this TTL")
	c.Flags().BoolVar(&o.DryRun, "dry-run", false, "show what would be done, and write nothing")
	cli.AddJSONFlag(c, &asJSON)
	return c
}

func (c *console) load(ctx context.Context, o flush.LoadOptions, asJSON bool) error {
	if err := c.CheckTable(o.Table); err != nil {
		return err
	}
	if err := o.Check(c.Mappings); err != nil {
		return cli.Usagef("%s", strings.TrimPrefix(err.Error(), "flush: "))
	}
	s, err := c.openExisting(ctx)
	if err != nil {
		return err
	}
	defer s.Close()
	if err := s.Check(ctx); err != nil {
		return c.explain(err)
	}
	bar := c.NewGauge("load", "rows", asJSON)
	o.Progress = progressOfTables(bar)
	result, err := c.engine.Load(ctx, s.SQL, o)
	bar.End()
	sum := sumOfLoaded(result.Tables)
	if errors.Is(err, flush.ErrLoadCutShort) || errors.Is(err, flush.ErrOtherMappings) {
		return err
	}
	if err != nil {
		return c.stopped(ctx, err, fmt.Sprintf("the load had read %s by then; you can repeat it", text.Count(sum.Rows, "row", "rows")))
	}
	undecided := c.undecided(sum, result)
	if asJSON {
		err = cli.PrintJSON(c.Stdout, struct {
			OK     bool `json:"ok"`
			DryRun bool `json:"dry_run"`
			flush.LoadResult
		}{undecided == nil, o.DryRun, result})
	} else {
		err = cli.PrintLines(c.Stdout, append(loadedLines(result), c.loadVerdict(result, o.DryRun)))
	}
	return cmp.Or(err, undecided)
}

// sumOfLoaded adds up the numbers that the messages of a load need.
func sumOfLoaded(tables []flush.Loaded) *flush.Loaded {
	var sum flush.Loaded
	for i := range tables {
		t := &tables[i]
		sum.Rows += t.Rows
		sum.Created += t.Created
		sum.Replaced += t.Replaced
		sum.Differ += t.Differ
		sum.Unloadable += t.Unloadable
		sum.Refusal = cmp.Or(sum.Refusal, t.Refusal)
	}
	return &sum
}

func loadedLines(result flush.LoadResult) []string {
	var lines []string
	for _, name := range slices.Sorted(maps.Keys(result.LeftOut)) {
		lines = append(lines, fmt.Sprintf("%s needs no load, because %s", name, result.LeftOut[name]))
	}
	if result.Untaken != "" {
		lines = append(lines, fmt.Sprintf("Redis has entries to take, such as those of %q", result.Untaken))
	}
	tables := result.Tables
	if len(tables) == 0 {
		return lines
	}
	for i := range tables {
		t := &tables[i]
		for _, d := range t.Differences {
			lines = append(lines, differenceLine(d))
		}
		if more := t.Differ + t.Unloadable - len(t.Differences); more > 0 {
			lines = append(lines, fmt.Sprintf("and %d more of the table %s", more, t.Table))
		}
		if result.GoneBack && t.Created > 0 {
			lines = append(lines, fmt.Sprintf("Redis lacks %s of %s altogether; without a load, the next write of each replaces its row. "+
				"With --prefer redis, a load creates these, and keeps all others", text.Count(t.Created, "key", "keys"), t.Table))
		}
		if t.Lower+t.Higher > 0 {
			lines = append(lines, fmt.Sprintf("in sum, the numbers of the keys that exist are %.15g below the rows of %s, and %.15g above them", t.Lower, t.Table, t.Higher))
		}
		if t.Refusal != "" {
			lines = append(lines, fmt.Sprintf("%s can't be loaded, because %s", t.Table, t.Refusal))
		}
	}
	lines = append(lines, discardedLines(result)...)
	if lines != nil {
		lines = append(lines, "")
	}
	return append(lines, cli.TableLines(func(row func(cells ...string)) {
		row("TABLE", "ROWS", "CREATED", "SAME", "DIFFER", "REPLACED", "KEPT", "SKIPPED", "UNLOADABLE")
		for i := range tables {
			t := &tables[i]
			cells := []string{t.Table}
			for _, n := range []int{t.Rows, t.Created, t.Same, t.Differ, t.Replaced, t.Kept, t.Skipped, t.Unloadable} {
				cells = append(cells, strconv.Itoa(n))
			}
			row(cells...)
		}
	})[1:]...)
}

// discardedLines says what --prefer database costs.
func discardedLines(result flush.LoadResult) []string {
	replaced := sumOfLoaded(result.Tables).Replaced
	if replaced == 0 {
		return nil
	}
	lines := []string{describeDiffering(replaced, result) + "; --prefer database discards these values of Redis, for example:"}
	for i := range result.Tables {
		for _, d := range result.Tables[i].Discarded {
			lines = append(lines, "  "+differenceLine(d))
		}
	}
	return lines
}

func describeDiffering(n int, result flush.LoadResult) string {
	differ := text.Count(n, "key differs from its rows", "keys differ from their rows")
	switch {
	case result.GoneBack:
		return fmt.Sprintf("%s: up to %d have changed since the loss, and the others have only lost writes", differ, n)
	case result.Halted:
		return differ + ", as the application has written since the loss"
	}
	return differ
}

func (c *console) loadVerdict(result flush.LoadResult, dryRun bool) string {
	verdict, ends, holds := "the load has written %s", "; the halt of %s has ended", "; %s stays halted until these tables are loaded: %s"
	if dryRun {
		verdict, ends = "this was a dry run: a load would write %s", ", and end the halt of %s"
	}
	sum := sumOfLoaded(result.Tables)
	verdict = fmt.Sprintf(verdict, text.Count(sum.Created+sum.Replaced, "key", "keys"))
	switch {
	case result.HoldEnded:
		verdict += fmt.Sprintf(ends, c.Job)
	case result.Unloaded != nil:
		verdict += fmt.Sprintf(holds, c.Job, strings.Join(result.Unloaded, ", "))
	case !result.Halted:
		verdict += "; no data loss was detected in Redis, so there was no halt for the load to end"
	}
	return verdict
}

// undecided returns what the operator still has to decide, or nil.
func (c *console) undecided(sum *flush.Loaded, result flush.LoadResult) error {
	switch {
	case sum.Differ > 0:
		return errors.New(monitor.WithChoices(describeDiffering(sum.Differ, result),
			monitor.Choice{
				When:    "If the rows are right, as for counters that began again at 1, keep the rows.",
				Cost:    "This discards these values of Redis.",
				Command: c.Command("load --prefer database"),
			},
			monitor.Choice{
				When:    "If the keys are right, because the application writes whole values, keep the keys.",
				Cost:    "This discards these values of the database.",
				Command: c.Command("load --prefer redis"),
			}))
	case result.Untaken != "" && result.Unloaded == nil:
		return errors.New(monitor.WithChoices("a load does not end the halt of "+c.Job+" while Redis has entries to take", monitor.ChooseEntries(c.Command)))
	case sum.IsComplete():
		return nil
	case result.Unloaded == nil:
		return errors.New("some keys can't be loaded, see above: correct their rows or the mapping, or create them in another way")
	}
	return fmt.Errorf("some keys can't be loaded, see above: correct their rows or the mapping and load again, "+
		"or create them in another way and then run %s", c.Command("resume --accept-empty"))
}
