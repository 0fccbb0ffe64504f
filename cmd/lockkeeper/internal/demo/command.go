package demo

import (
	"encoding/json"
	"errors"
	"time"

	"github.com/spf13/cobra"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
)

type demoFlags struct {
	Options
	json bool
}

// Command returns the command demo.
func Command(a *cli.App) *cobra.Command {
	var f demoFlags
	c := &cobra.Command{
		Use:   "demo",
		Short: "Watch workers take over from each other when one fails",
		Long: `Watch workers take over from each other when one fails, while they bring changes into SQLite.

A writer changes, creates and deletes keys in Redis all the time, and one of several worker
processes is active. After a third of the time, the demo kills it. The demo stops the next active
worker after it has read a batch and before it writes it, for longer than the TTL. When that worker
continues, it does not know that it has lost its lock: it tries to write, and the database refuses.
At the end, the writer stops, and the demo compares every key with its row.

The writer also counts page views in a hash. The workers take the counts, and add them to a
column. Its sum has to equal the number of views, in spite of both faults.

Without --redis, the demo uses an embedded Redis, and ignores the environment variables for
Redis. It ends by emptying that Redis: the job halts, a load fills Redis from the rows, and the
demo compares once more. On a real Redis, it touches only its own keys, and deletes them at the
end. Without --db, the database is a temporary file.

Exits with 0 only if every key equals its row, no view was lost or doubled, there was a
takeover, and a stale write was refused.`,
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
	flags.Float64Var(&f.Seconds, "seconds", 20, "how long the writer writes")
	flags.IntVar(&f.Workers, "workers", 3, "worker processes, at least 3")
	flags.IntVar(&f.Rate, "rate", 200, "changes a second")
	flags.DurationVar(&f.TTL, "ttl", 2*time.Second, "TTL of the lock")
	flags.StringVar(&f.DB, "db", "", "`path` of the SQLite file, without rows of another run")
	flags.StringVar(&f.Input, "input", "", "`file` with records for the writer: one flat JSON object with an id per line")
	flags.BoolVar(&f.Serve, "serve", false, "also show the processes on a web page while the demo runs")
	flags.BoolVar(&f.Keep, "keep", false, "keep the database and the keys")
	flags.BoolVar(&f.json, "json", false, "print the summary as one JSON object; progress goes to standard error")
	return c
}

// errDemo is the error of a failed demo. The summary has the reasons.
var errDemo = errors.New("the demo failed, see above")

func runCommand(a *cli.App, c *cobra.Command, f *demoFlags) error {
	o := f.Options
	o.Screen = a.Stdout
	if f.json {
		o.Screen = a.Stderr
	}
	screen := a.NewScreen(o.Screen)
	o.Live, o.Color = screen.Live, screen.Color
	o.Width = func() int {
		width, _ := screen.Size()
		return width
	}
	summary, err := Run(c.Context(), a, o)
	var database *DatabaseError
	switch {
	case errors.Is(err, ErrUsage):
		return cli.Usagef("%w", err)
	case errors.As(err, &database):
		return cli.Unavailable(err)
	case err != nil:
		return err
	}
	if f.json {
		err = json.NewEncoder(a.Stdout).Encode(summary)
	} else {
		summary.Print(a.Stdout)
	}
	if err == nil && !summary.OK {
		err = errDemo
	}
	return err
}

// workerName is the name of the hidden command that runs a worker.
const workerName = "demo-worker"

// WorkerCommand returns the command that runs a worker.
func WorkerCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:    workerName,
		Short:  "Run a worker of the demo, which starts this command",
		Hidden: true,
		Args:   cli.NoArgs,
		RunE:   func(c *cobra.Command, _ []string) error { return runWorker(c.Context(), a) },
	}
}
