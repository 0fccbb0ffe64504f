package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/signal"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper/lab/rig"
	"github.com/lockkeeper/lockkeeper/lab/rig/database"
)

// options are the flags.
type options struct {
	duration time.Duration
	db       string
	seed     uint64
	keep     string
	plant    string
	episodes *regexp.Regexp // matches the names of those to play; nil plays none
	writers  int
	workers  int
	verbose  bool

	take            topology // "" for the job that mirrors keys
	follow          topology // the same
	minFaults       int
	minWrites       int64
	minTransactions int64
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()

	redis.SetLogger(silent{}) // go-redis would log each server that a fault has killed
	if os.Getenv(asWorker) != "" {
		if err := work(ctx); err != nil {
			fmt.Fprintln(os.Stderr, "flushchaos: worker:", err)
			os.Exit(1)
		}

		return
	}

	o := options{episodes: new(regexp.Regexp)}
	flag.DurationVar(&o.duration, "duration", 3*time.Minute, "how long the random faults last on each database")
	flag.TextVar(o.episodes, "episodes", regexp.MustCompile("likes|emptied|snapshot|copy|edit|idle"), "play the episodes whose names match this regular expression")
	flag.StringVar(&o.db, "db", "sqlite,sqlite-rollback,postgres,mariadb", "the databases; mysql is a further one")
	flag.Uint64Var(&o.seed, "seed", 0, "decides the writes and the faults, but not their timing; 0 means a random seed")
	flag.StringVar(&o.keep, "keep", "", "keep the logs in this folder")
	flag.StringVar(&o.plant, "plant", "", "give the workers a bug: "+strings.Join(plants, ", "))
	flag.IntVar(&o.writers, "writers", 6, "writers; the first marks keys in its own transactions")
	flag.IntVar(&o.workers, "workers", 3, "worker processes")
	flag.BoolVar(&o.verbose, "v", false, "print each fault")
	flag.StringVar((*string)(&o.take), "take", "", "take counters and queues from this Redis instead: server, sentinel or cluster")
	flag.StringVar((*string)(&o.follow), "follow", "", "follow writers that mark nothing on this Redis instead: server or cluster")
	flag.IntVar(&o.minFaults, "faults", 0, "with -take or -follow, go on until there were so many faults")
	flag.Int64Var(&o.minWrites, "writes", 0, "with -take, go on until so many increments and entries are confirmed")
	flag.Int64Var(&o.minTransactions, "transactions", 0, "with -take, go on until the application has committed so many transactions")
	flag.Parse()
	if err := chaos(ctx, os.Stdout, o); err != nil {
		fmt.Fprintln(os.Stderr, "flushchaos:", err)
		os.Exit(1)
	}
}

// silent is a logger that discards everything.
type silent struct{}

// Printf implements the logger of go-redis.
func (silent) Printf(context.Context, string, ...any) {}

// errViolated is the error of a run that has found violations.
var errViolated = errors.New("invariants were violated, see above")

// chaos runs the chaos on each database in turn.
func chaos(ctx context.Context, w io.Writer, o options) error {
	switch {
	case !rig.Supported:
		return errors.New("this needs Linux, where children can die with their parent")
	case o.plant != "" && !slices.Contains(plants, o.plant):
		return fmt.Errorf("unknown bug %q: use %s", o.plant, strings.Join(plants, ", "))
	case o.writers < 2 || o.workers < 2:
		return errors.New("-writers and -workers must be at least 2")
	case o.follow != "" && (o.take != "" || o.follow == sentinel):
		return errors.New("-follow needs server or cluster, and no -take")
	}

	if o.seed == 0 {
		o.seed = rand.Uint64N(1e9) + 1
	}

	dir, err := o.folder()
	if err != nil {
		return err
	}

	violations := 0
	for name := range strings.SplitSeq(o.db, ",") {
		variant, known := database.Variants[name]
		if !known {
			return fmt.Errorf("unknown database %q: use sqlite, sqlite-rollback, postgres, mariadb or mysql", name)
		}

		r := &run{options: o, out: w, dir: filepath.Join(dir, name), faults: make(map[string]int), rng: rand.New(rand.NewPCG(o.seed, 2000))}
		fmt.Fprintf(w, "chaos on %s for %s with seed %d\n", variant, o.duration, o.seed)
		play := r.run
		if o.take != "" || o.follow != "" {
			play = (&takeRun{run: r}).runTakes
		}

		if err := play(ctx, variant); err != nil && !errors.Is(err, errViolated) {
			return fmt.Errorf("%s: %w (the logs are in %s)", variant, err, r.dir)
		}

		r.print(w, &r.verdict)
		violations += len(r.verdict.violations)
	}

	if violations > 0 {
		fmt.Fprintf(w, "the logs are in %s\n", dir)
		return errViolated
	}

	if o.keep == "" {
		return os.RemoveAll(dir)
	}

	return nil
}

func (o options) folder() (string, error) {
	if o.keep == "" {
		return os.MkdirTemp("", "flushchaos-")
	}

	return filepath.Abs(o.keep)
}
