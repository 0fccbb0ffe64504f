package flushcmd

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/flushfile"
	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/internal/monitor"
	"github.com/lockkeeper/lockkeeper/internal/setting"
	"github.com/lockkeeper/lockkeeper/internal/store"
	"github.com/lockkeeper/lockkeeper/internal/text"
)

func planCommand(a *cli.App) *cobra.Command {
	var o flush.PlanOptions
	var asJSON bool
	c := &cobra.Command{
		Use:   "plan -f FILE",
		Short: "Show what a pass would do now, and write nothing",
		Long: `Show what a pass would do now with the keys that wait: how many rows it would insert,
update and delete in each table, some of the changes with the old and the new values,
keys that would be parked with their reasons, the SQL, and the statements that make
tables which are not there. Nothing is written, neither to Redis nor to the database.

A mapping with take or a fixed key needs neither marks nor a worker: the plan reads its keys,
and says what would leave Redis and what would stay. It prepares your own statements and
shows their values, but does not run them. It can't tell which rows the database will refuse.
It also counts the keys that begin like a pattern, but fit no mapping.

It names the fields that take would lose, because no column gets them. It warns if the numbers
in Redis would lower most of those in a column, and if no key fits a mapping although one
differs only by a prefix or by quotes.`,
		Example: `  lockkeeper flush plan -f players.yaml
  lockkeeper flush plan -f players.yaml --keys 1000 --changes 3
  lockkeeper flush plan -f players.yaml --json | jq .tables`,
		RunE: func(c *cobra.Command, _ []string) error {
			switch {
			case o.Keys < 0:
				return cli.Usagef("--keys %d: it can't be negative", o.Keys)
			case o.Changes < 1:
				return cli.Usagef("--changes %d: it is at least 1", o.Changes)
			}
			return onConsole(a, c, func(ctx context.Context, c *console) error { return c.plan(ctx, o, asJSON) })
		},
	}
	c.Flags().IntVar(&o.Keys, "keys", 0, "look at so many marked keys at most, and so many entries of each mapping; 0 is all")
	c.Flags().IntVar(&o.Changes, "changes", 10, "how many changes of each table to show")
	cli.AddJSONFlag(c, &asJSON)
	return c
}

func (c *console) plan(ctx context.Context, o flush.PlanOptions, asJSON bool) error {
	if err := c.NeedDatabase(); err != nil {
		return err
	}
	warnOfMappings(c.App, c.Definition)
	status, _, err := c.status(ctx)
	if err != nil {
		return err
	}
	s, done, err := c.openToRead(ctx)
	if err != nil {
		return err
	}
	defer done()
	if isLost, err := c.isDataLost(ctx, s); err != nil {
		return err
	} else if isLost && c.OnlyTakes() {
		fmt.Fprintf(c.Stderr, "lockkeeper: %s\n", c.explainLoss(ctx))
	} else if isLost {
		fmt.Fprintf(c.Stderr, "lockkeeper: %s\nlockkeeper: this plan has only marked keys; %s compares all rows\n", c.explainLoss(ctx), c.Command("load --dry-run"))
	}
	bar := c.NewGauge("plan", "keys", asJSON)
	o.Progress = func(p flush.Progress) { bar.Report(p.Done, p.Share, p.Table) }
	p, err := c.engine.Plan(ctx, s.SQL, o)
	bar.End()
	if err != nil {
		far := "nothing was written"
		if p != nil {
			far = fmt.Sprintf("%s were looked at, and nothing was written", text.Count(p.Keys, "key", "keys"))
		}
		return c.stopped(ctx, err, far)
	}
	if c.MissingFile() {
		c.blameMissingFile(p)
	}
	if asJSON {
		return cli.PrintJSON(c.Stdout, p)
	}
	return cli.PrintLines(c.Stdout, planLines(c, p, status.Dirty-p.Keys))
}

// openToRead opens the database without making it. For a file that is not there, an empty
// one elsewhere stands in.
func (c *console) openToRead(ctx context.Context) (s *flushfile.Sink, done func(), err error) {
	if !c.MissingFile() {
		s, err := c.Open(ctx)
		if err != nil {
			return nil, nil, err
		}
		return s, s.Close, nil
	}
	folder, err := os.MkdirTemp("", "lockkeeper-plan-")
	if err != nil {
		return nil, nil, err
	}
	remove := func() { _ = os.RemoveAll(folder) } // what is left in a temporary folder does no harm
	empty := *c.Definition
	if empty.Target, err = store.Parse("sqlite:" + filepath.Join(folder, "empty.db")); err == nil {
		s, err = empty.Open(ctx)
	}
	if err != nil {
		remove()
		return nil, nil, err
	}
	return s, func() { s.Close(); remove() }, nil
}

// blameMissingFile tells for each table that the file of the database is missing, unless the mapping makes its table
// and no other file seems meant.
func (c *console) blameMissingFile(p *flush.Plan) {
	advice := suggestDatabase(c.Target)
	for i := range p.Tables {
		switch t := &p.Tables[i]; {
		case t.DDL == "":
			t.Problem = cmp.Or(advice, fmt.Sprintf("database %s: there is no such file; check its path", c.Target))
		case advice != "":
			t.Warnings = append(t.Warnings, advice)
		}
	}
}

// suggestDatabase names the SQLite file that the path of a missing one probably means, or returns "".
func suggestDatabase(target store.Database) string {
	path, isFile := strings.CutPrefix(target.String(), "sqlite:")
	likely := cmp.Or(correctPath(filepath.Clean(path)), correctPath(filepath.Base(path)))
	if !isFile || likely == "" || likely == filepath.Clean(path) {
		return ""
	}
	return fmt.Sprintf("there is no file %q, but %q: if that is meant, name the database %s", path, likely, "sqlite:"+likely)
}

// correctPath returns the path if it exists, or else one with similar names that does, or "".
func correctPath(path string) string {
	if _, err := os.Stat(path); err == nil || filepath.Dir(path) == path {
		return path
	}
	folder := correctPath(filepath.Dir(path))
	entries, _ := os.ReadDir(folder) // what can't be read has no suggestion
	var names []string
	for _, entry := range entries {
		names = append(names, entry.Name())
	}
	name := setting.Similar(filepath.Base(path), names)
	for _, other := range names { // blog.sqlite3 for blog.db
		stem := strings.TrimSuffix(filepath.Base(path), filepath.Ext(path))
		if name == "" && slices.Contains([]string{".db", ".sqlite", ".sqlite3"}, strings.TrimPrefix(other, stem)) {
			name = other
		}
	}
	if name == "" {
		return ""
	}
	return filepath.Join(folder, name)
}

// announcePauses returns a line for each mapping that would change what its keys mean.
func (c *console) announcePauses(pauses []flush.Pause) (lines []string) {
	for _, p := range pauses {
		lines = append(lines, fmt.Sprintf("a worker with this file will pause the mapping %s before it writes: %s; to accept this change then: %s",
			p.Table, text.Line(p.Reason), c.Command("resume --table", p.Table)))
	}
	return lines
}

// planLines shows a plan to people. besides is how many keys wait that were not looked at.
func planLines(c *console, p *flush.Plan, besides int) []string {
	seen := text.Count(p.Keys, "key that waits", "keys that wait")
	if p.Entries > 0 && p.Keys == 0 {
		seen = countEntries(p.Entries)
	} else if p.Entries > 0 {
		seen += " and " + countEntries(p.Entries)
	}
	lines := []string{fmt.Sprintf("%s of %s -> %s; nothing is written by this", seen, c.Job, c.Target)}
	if besides > 0 {
		lines = append(lines, text.Count(besides, "more key waits", "more keys wait")+": beyond --keys, put aside, or without a version until the next pass")
	}
	lines = append(lines, "")
	for _, pause := range p.Pauses {
		lines = append(lines, fmt.Sprintf("%s is paused by %s: %s", c.Part(pause.Table), text.Line(pause.By), text.Line(pause.Reason)))
	}
	lines = append(lines, c.announcePauses(p.WouldPause)...)
	lines = append(lines, cli.TableLines(func(row func(cells ...string)) {
		row("TABLE", "INSERT", "UPDATE", "DELETE", "SAME", "GONE", "PARK", "PAUSED")
		for i := range p.Tables {
			t := &p.Tables[i]
			row(t.Table, fmt.Sprint(t.Insert), fmt.Sprint(t.Update), fmt.Sprint(t.Delete), fmt.Sprint(t.Same), fmt.Sprint(t.Missing), fmt.Sprint(t.Park), fmt.Sprint(t.Held))
		}
	})[1:]...)
	if p.Unmapped > 0 {
		lines = append(lines, text.Count(p.Unmapped, "key fits no mapping, and would be parked", "keys fit no mapping, and would be parked"))
	}
	for i := range p.Tables {
		lines = append(lines, tablePlanLines(&p.Tables[i])...)
	}
	if len(p.Parked) > 0 {
		lines = append(lines, "", "keys that would be parked, some of them:")
		for i := range p.Parked {
			k := &p.Parked[i]
			at := ""
			if k.Column != "" {
				at = k.Table + "." + k.Column + ": "
			}
			lines = append(lines, fmt.Sprintf("  %s  %s", quoteEntry(k.Name(), k.Field), text.Line(at+k.Reason)))
		}
	}
	return lines
}

func tablePlanLines(t *flush.TablePlan) []string {
	lines := []string{"", "table " + t.Table}
	switch {
	case t.DDL != "":
		lines = append(lines, "  it is not there; flush migrate would make it:")
		lines = append(lines, indented(t.DDL)...)
	case t.Problem != "":
		lines = append(lines, "  PROBLEM: "+text.Line(t.Problem))
	}
	for _, warning := range t.Warnings {
		lines = append(lines, "  WARNING: "+text.Line(warning))
	}
	lines = append(lines, entryPlanLines(t)...)
	if t.Unmatched > 0 {
		lines = append(lines, "  "+monitor.DescribeUnmatched(t.Table, t.Unmatched, t.UnmatchedExample))
	}
	lines = append(lines, changeLines(t)...)
	lines = append(lines, "  the SQL:")
	return append(lines, indented(t.SQL)...)
}

// changeLines shows some changes of a table with their old and new values.
func changeLines(t *flush.TablePlan) (lines []string) {
	for i := range t.Changes {
		ch := &t.Changes[i]
		line := fmt.Sprintf("  %s %s", ch.Do, quoteEntry(ch.Key, ch.Entry))
		if ch.Row != "" {
			line += " (" + text.Line(ch.Row) + ")"
		}
		lines = append(lines, line)
		for _, col := range ch.Columns {
			lines = append(lines, "    "+text.Line(changeText(ch.Do, col)))
		}
	}
	if left := t.Insert + t.Update + t.Delete + t.Drop + t.Run - len(t.Changes); left > 0 {
		lines = append(lines, fmt.Sprintf("  and %d more", left))
	}
	return lines
}

func countEntries(n int) string { return text.Count(n, "entry", "entries") }

// quoteEntry names a key, or one of its fields, members or positions.
func quoteEntry(key, entry string) string {
	if entry == "" {
		return text.QuoteName(key)
	}
	return text.QuoteName(key) + " " + text.QuoteName(entry)
}

// entryPlanLines says what would become of the entries of a mapping, beyond the changes of rows.
func entryPlanLines(t *flush.TablePlan) (lines []string) {
	if t.HasMore {
		lines = append(lines, "  Redis has more entries than --keys, and the numbers leave them out")
	}
	add := func(n int, fate string) {
		if n > 0 {
			lines = append(lines, "  "+countEntries(n)+" "+fate)
		}
	}
	add(t.Take, "would leave Redis")
	add(t.Run, "would go to the statements below")
	add(t.NoRow-t.Drop, "would find no row, and be parked")
	add(t.Drop, "would find no row, and be dropped")
	add(t.Stay, "would not fit the mapping, and stay in Redis:")
	for _, s := range t.Staying {
		lines = append(lines, "    "+quoteEntry(s.Key, s.Entry)+"  "+text.Line(s.Reason))
	}
	return lines
}

// changeText shows a value before and after.
func changeText(do string, c flush.ColumnChange) string {
	name := c.Column
	if name == "" {
		name = "row"
	}
	if do != "update" {
		return fmt.Sprintf("%s: %s", name, c.New)
	}
	return fmt.Sprintf("%s: %s -> %s", name, c.Old, c.New)
}

func indented(text string) []string {
	var lines []string
	for line := range strings.Lines(strings.TrimRight(text, "\n")) {
		lines = append(lines, "    "+strings.TrimRight(line, "\n"))
	}
	return lines
}
