package demo

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
)

type demoFlags struct {
	Options
	json bool
}

// Command returns the demo command.
func Command(a *cli.App) *cobra.Command {
	var f demoFlags
	c := &cobra.Command{
		Use:   "demo",
		Short: "Watch a flush job survive worker failures",
		Long: `Run a write-behind flush from Redis to SQLite, inject failures, and verify the result.

A writer continuously creates, updates and deletes Redis keys. One worker process flushes the
changes while the others stand by. A third of the way through, the demo kills the active worker.
It then suspends the next one for longer than the lock TTL, between reading a batch and writing
it. That worker resumes unaware that it lost the lock, and the database rejects its stale write.
Finally, the demo stops the writer and compares every Redis key with its row.

The writer also counts page views in a hash. The workers consume these deltas and add them to a
column, whose total must be exact despite both failures.

Without --redis, the demo uses an embedded Redis and ignores the Redis environment variables.
As a last step, it empties the embedded Redis, waits for the job to halt, reloads Redis from the
database, and compares again. With --redis, it touches only its own keys and deletes them
afterward. Without --db, the database is a temporary file.

Exits with 0 only if every key matches its row, no views were lost or counted twice, a standby
took over, and a stale write was rejected.`,
		Example: `  lockkeeper demo
  lockkeeper demo --seconds 15 --json
  lockkeeper demo --serve --seconds 60
  lockkeeper demo --redis redis://127.0.0.1:6379 --workers 5 --rate 1000
  lockkeeper demo --input packages.jsonl --db packages.db --keep`,
		Args: cli.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error { return runCommand(a, c, &f) },
	}

	flags := c.Flags()
	flags.SortFlags = false
	flags.Float64Var(&f.Seconds, "seconds", 20, "how long to generate writes")
	flags.IntVar(&f.Workers, "workers", 3, "number of worker processes (at least 3)")
	flags.IntVar(&f.Rate, "rate", 200, "writes per second")
	flags.DurationVar(&f.TTL, "ttl", 2*time.Second, "lock TTL")
	flags.StringVar(&f.DB, "db", "", "`path` to the SQLite database; must not contain rows from an earlier run")
	flags.StringVar(&f.Input, "input", "", "`file` of records to write: one flat JSON object per line, each with an id")
	flags.BoolVar(&f.Serve, "serve", false, "serve the dashboard while the demo runs")
	flags.BoolVar(&f.Keep, "keep", false, "keep the database and the Redis keys afterward")
	flags.BoolVar(&f.json, "json", false, "print the summary as one JSON object; progress goes to standard error")
	return c
}

// errDemo reports that the demo failed. The summary lists the reasons.
var errDemo = errors.New("the demo failed; see the summary above")

func runCommand(a *cli.App, c *cobra.Command, f *demoFlags) error {
	f.Screen = a.NewScreen(a.Stdout)
	if f.json {
		f.Screen = a.NewScreen(a.Stderr)
	}

	summary, err := Run(c.Context(), a, f.Options)
	if err != nil {
		return err
	}

	if f.json {
		err = json.NewEncoder(a.Stdout).Encode(summary)
	} else {
		var report strings.Builder
		summary.Print(&report)
		err = a.Printf("%s", report.String())
	}

	switch {
	case err != nil || summary.OK:
		return err
	case f.json: // a script may discard the summary
		return fmt.Errorf("the demo failed: %s", strings.Join(summary.Failures, "; "))
	}

	return errDemo
}

// workerName is the name of the hidden command that runs a worker.
const workerName = "demo-worker"

// WorkerCommand returns the command that runs a worker.
func WorkerCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:    workerName,
		Short:  "Run a demo worker (started by lockkeeper demo)",
		Hidden: true,
		Args:   cli.NoArgs,
		RunE:   func(c *cobra.Command, _ []string) error { return runWorker(c.Context(), a) },
	}
}
