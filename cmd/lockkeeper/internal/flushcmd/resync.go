package flushcmd

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/flushfile"
	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/internal/text"
)

func resyncCommand(a *cli.App) *cobra.Command {
	var table string
	var asJSON bool
	c := &cobra.Command{
		Use:   "resync -f FILE",
		Short: "Mark all Redis keys as dirty to flush them again",
		Long: `Mark all of the job's Redis keys as dirty, so that the active worker flushes them again. Use this
after restoring the database, to backfill a new column, or to flush keys that predate the job.
It overwrites edits made in SQL, and can reinsert deleted rows, so run flush verify first.

Rows without a Redis key are left unchanged; flush verify lists them. Mappings with take are
skipped, because the entries they flushed have been removed from Redis.

If a job that has only mirrors halted after data loss and you repopulated Redis, resync
resumes it, provided that every row has a Redis key. Otherwise, it reports how many are missing and
the job stays halted. The exit code is 0 either way, so check the result with flush drain.

resync scans the entire Redis keyspace incrementally. If you interrupt it with Ctrl-C, the keys
marked so far stay dirty.`,
		Example: `  lockkeeper flush resync -f players.yaml
  lockkeeper flush resync -f players.yaml --table player`,
		RunE: runOnFile(a, func(ctx context.Context, c *console) error { return c.resync(ctx, table, asJSON) }),
	}

	c.Flags().StringVar(&table, "table", "", "resync only the mapping for this `table`")
	cli.AddJSONFlag(c, &asJSON)
	return c
}

func (c *console) resync(ctx context.Context, table string, asJSON bool) error {
	if err := c.CheckTable(table); err != nil {
		return err
	}

	taken := c.NamesWithTake(table)
	if len(taken) == len(c.NamesOf(table)) {
		return cli.Usagef("resync does not apply to %s: take removes flushed entries from Redis", strings.Join(taken, ", "))
	}

	engine, closeDatabase := c.engineForResync(ctx)
	defer closeDatabase()

	bar := c.NewProgressBar("resync", "keys", asJSON)
	done, err := engine.Resync(ctx, table, func(p flush.Progress) { bar.Report(p.Done, p.Share, p.Table) })
	bar.End()
	if err != nil {
		progress := fmt.Sprintf("found %s so far; the %d already marked stay dirty", text.Count(done.Keys, "key", "keys"), done.Marked)
		return c.stopped(ctx, err, progress)
	}

	if done.Halted != "" {
		c.Notef("the job stays halted: %s; %v\n", text.Line(done.Halted), c.explainLoss(ctx)) // the result follows
	}

	if asJSON {
		return cli.PrintJSON(c.Stdout, done)
	}

	scope := c.operations().DescribeScope(table)
	message := fmt.Sprintf("%s in %s: %d marked as dirty", text.Count(done.Keys, "key", "keys"), scope, done.Marked)
	if before := done.Keys - done.Marked; before > 0 {
		message += fmt.Sprintf(", %d already dirty", before)
	}

	if done.HoldEnded {
		message += "; every row has a Redis key again, so the job has resumed"
	}

	if len(taken) > 0 {
		message += "; skipped take mappings: " + strings.Join(taken, ", ")
	}

	return c.Printf("%s; to wait for the flush, run %s\n", message, c.Command("drain"))
}

// engineForResync returns an engine with database access if Redis may have lost the job's data. A resync doesn't
// otherwise need the database, so on error it falls back to the Redis-only engine.
func (c *console) engineForResync(ctx context.Context) (engine *flush.Engine, closeDatabase func()) {
	status, _, err := c.status(ctx)
	if err != nil || (status.Emptied == nil && status.Epoch > 0 && !c.OnCluster()) {
		return c.engine, func() {}
	}

	sink, err := c.Open(ctx, flushfile.ToWrite)
	if err != nil {
		return c.engine, func() {}
	}

	engine, err = flush.New(&taggedConn{c.Server.Conn.Conn}, sink, c.EngineConfig(c.App))
	if err != nil {
		return c.engine, sink.Close
	}

	return engine, sink.Close
}
