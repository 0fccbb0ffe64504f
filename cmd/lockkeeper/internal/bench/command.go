package bench

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
)

const quickDuration = 10 * time.Second

type benchFlags struct {
	duration   time.Duration
	quick      bool
	goroutines int
	leases     int
	json       bool
}

// Command returns the bench command.
func Command(a *cli.App) *cobra.Command { return newCommand(a, Run) }

// newCommand is like Command, but lets tests replace Run.
func newCommand(a *cli.App, run func(context.Context, Options) (*Result, error)) *cobra.Command {
	var f benchFlags
	c := &cobra.Command{
		Use:   "bench",
		Short: "Benchmark lock acquisition, handoff and renewal on your Redis",
		Long: `Measure lock latency and throughput between this host and a Redis server.

The benchmark has these steps:
  round trip   run a minimal script from one goroutine
  uncontended  acquire and release a free lock, from one goroutine and then from many
  handoff      pass a contended lock to the next waiter, first between clients and then
               between goroutines that share a client
  renewals     renew many leases, and estimate how many one core can sustain

You can run the benchmark on a shared server. It needs the same permissions as a lock client,
runs scripts and (if permitted) INFO, and changes no settings. It sends at most --goroutines
concurrent requests, except that the handoff between clients uses 4. With 64 goroutines, it can
saturate one Redis core for a fifth of the run. Fewer goroutines give lower concurrent results.

Test keys have randomized names, and are deleted after each step or when you interrupt the run.
If the process is killed, its locks and wait queues expire within a minute, and the current
step's fencing token counters within an hour.

All clients run in one process. On a host with few cores, they compete for CPU with each other
and with a local Redis, so throughput is lower than with clients on separate hosts.`,
		Example: `  lockkeeper bench
  lockkeeper bench --redis rediss://redis.example.com:6380 --quick
  lockkeeper bench --redis redis://127.0.0.1:6379 --duration 5m --json | jq .hand_off.p99_us`,
		Args: cli.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			if f.quick {
				if c.Flags().Changed("duration") {
					return cli.Usagef("--quick and --duration can't be used together")
				}

				f.duration = quickDuration
			}

			return runCommand(c.Context(), a, &f, run)
		},
	}

	flags := c.Flags()
	flags.SortFlags = false
	flags.DurationVar(&f.duration, "duration", time.Minute, "approximate total run time")
	flags.BoolVar(&f.quick, "quick", false, "run for about 10 s to get a rough estimate")
	flags.IntVar(&f.goroutines, "goroutines", 64, "number of concurrent goroutines (at most 256); use fewer to reduce the load")
	flags.IntVar(&f.leases, "leases", 2000, "number of leases to renew")
	flags.BoolVar(&f.json, "json", false, "print the result as one JSON object")
	return c
}

func runCommand(ctx context.Context, a *cli.App, f *benchFlags, run func(context.Context, Options) (*Result, error)) error {
	first, err := a.Connect() // validates the connection flags
	if err != nil {
		return err
	}
	defer first.Close()

	progress := &progress{out: a.Stderr, isLive: a.NewScreen(a.Stderr).Live}
	result, err := run(ctx, Options{
		Open:       a.Connect,
		Address:    first.Address,
		Prefix:     a.Prefix,
		Duration:   f.duration,
		Goroutines: f.goroutines,
		Leases:     f.leases,
		Logger:     benchLog(a),
		Announce:   func(text string) { a.Notef("lockkeeper bench: %s\n", text) },
		Step:       progress.step,
	})
	progress.end()
	if result != nil {
		if printed := printBench(a, result, f.json); printed != nil {
			return printed
		}
	}

	return explainBench(first, err)
}

// benchLog returns a logger only at debug level, because the result's notes already report problems.
func benchLog(a *cli.App) *slog.Logger {
	if a.Log.Enabled(context.Background(), slog.LevelDebug) {
		return a.Log
	}

	return nil
}

func printBench(a *cli.App, result *Result, asJSON bool) error {
	if !asJSON {
		return result.Print(a.Stdout)
	}

	return cli.PrintJSON(a.Stdout, result)
}

// explainBench converts err to a user-facing error.
func explainBench(s *cli.Server, err error) error {
	var denied *PermissionError
	switch {
	case errors.Is(err, ErrUsage):
		return cli.Usagef("%s", strings.ReplaceAll(err.Error(), "\n", "; "))
	case errors.Is(err, ErrInterrupted):
		return errors.New("benchmark interrupted; the results are incomplete")
	case errors.As(err, &denied):
		if denied.Err == nil { // otherwise, denied.Err already refers to that page
			err = fmt.Errorf("%w; see docs/operations/redis-acl.md for the required permissions", err)
		}

		return cli.Unavailable(fmt.Errorf("the Redis server at %s rejected the request: %w", s.Address, err))
	}

	return s.Explain(err)
}

// A progress shows the current step on a terminal, and nothing elsewhere.
type progress struct {
	out    io.Writer
	isLive bool               // out is a terminal
	stop   context.CancelFunc // nil if no step runs
	done   sync.WaitGroup
}

// step shows a step until the next call of step or end.
func (p *progress) step(number, of int, name string, d time.Duration) {
	p.end()
	if !p.isLive {
		return
	}

	ctx, stop := context.WithCancel(context.Background())
	p.stop = stop
	p.done.Go(func() {
		begun := time.Now()
		ticker := time.NewTicker(200 * time.Millisecond)
		defer ticker.Stop()

		for {
			gone := min(time.Since(begun), d)
			fmt.Fprintf(p.out, "\r\x1b[K%d of %d  %s  %.0f s of %.0f s", number, of, name, gone.Seconds(), d.Seconds())
			select {
			case <-ctx.Done():
				fmt.Fprint(p.out, "\r\x1b[K")
				return
			case <-ticker.C:
			}
		}
	})
}

// end clears the line.
func (p *progress) end() {
	if p.stop != nil {
		p.stop()
		p.done.Wait()
		p.stop = nil
	}
}
