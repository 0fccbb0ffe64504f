// Command scriptbench measures how long each Lua script blocks a real Redis server, with the largest input that the Go
// code allows. Run it from the repository root:
//
//	make bench-scripts ARGS='[-runs N] [-only RE]'
//
// It prints a Markdown table, and fails if a script has no benchmark case. Redis serves other clients between the parts
// of a pipeline, so for a flush's cluster pipelines, the table shows the longest delay that another client saw.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"regexp"
	"slices"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper/lab/rig"
)

func main() {
	runs := flag.Int("runs", 15, "how often to run each case")
	only := flag.String("only", "", "run only the scripts whose file names match this regular expression")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()

	if err := run(ctx, os.Stdout, ".", *only, *runs); err != nil {
		fmt.Fprintln(os.Stderr, "scriptbench:", err)
		os.Exit(1)
	}
}

// run measures the scripts below root.
func run(ctx context.Context, out io.Writer, root, only string, runs int) (err error) {
	if !rig.Supported {
		return errors.New("this needs Linux: it reads /proc")
	}

	match, err := regexp.Compile(only)
	if err != nil {
		return err
	}

	scripts, cases, err := load(root)
	if err != nil {
		return err
	}

	cases = slices.DeleteFunc(cases, func(c benchCase) bool { return !match.MatchString(c.script) })
	if len(cases) == 0 || runs < 1 {
		return fmt.Errorf("nothing to do with -runs %d and -only %q", runs, only)
	}

	dir, err := os.MkdirTemp("", "scriptbench-")
	if err != nil {
		return err
	}

	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()

	server, err := rig.StartRedis(rig.Redis{Dir: dir, Args: []string{"--hz", "1"}}) // periodic work then rarely falls into a measurement
	if err != nil {
		return err
	}
	defer server.Kill()

	rdb := redis.NewClient(&redis.Options{Addr: server.Addr(), ReadTimeout: time.Minute, MaxRetries: -1})
	defer func() { _ = rdb.Close() }() // all requests have ended

	m, err := newMeter(ctx, rdb)
	if err != nil {
		return err
	}

	began, busy := time.Now(), rig.Busy()-rig.OwnCPU()-server.CPU()
	results := make([]result, len(cases))
	for range runs { // the cases take turns, so that a slow minute of the machine hits all of them
		for i := range cases {
			c := &cases[i]
			if err := results[i].measure(ctx, m, scripts[c.script], c); err != nil {
				return fmt.Errorf("%s: %s: %w", c.script, c.what, err)
			}
		}
	}

	busy = rig.Busy() - rig.OwnCPU() - server.CPU() - busy
	fmt.Fprintf(out, "* %s; redis-server %s; %d runs of each case\n", rig.DescribeMachine(began), m.version, runs)
	fmt.Fprintf(out, "* Other programs used %.0f %% of the cores.\n\n", rig.PercentOfCores(busy, time.Since(began)))
	fmt.Fprint(out, rig.TableHead("llrrlrr", "Script", "Case", "median ms", "worst ms", "Plain command", "its median ms", "×"))
	for i := range cases {
		fmt.Fprint(out, results[i].row(&cases[i]))
	}

	return nil
}
