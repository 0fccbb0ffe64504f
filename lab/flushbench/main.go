package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/lab/rig"
	"github.com/lockkeeper/lockkeeper/lab/rig/database"
)

// options are the flags.
type options struct {
	quick    bool
	only     string
	db       string
	layouts  string
	rows     int
	backlog  int
	rounds   int
	batch    int
	profile  string
	baseline string
	silent   bool
}

// A bench is a run of the program.
type bench struct {
	options
	out        io.Writer
	tb         *rig.StandaloneTB // ends the servers
	one, three *servers
	databases  []target
	selected   []layout

	compared    []string // the keys of ratios, in the order of the tables
	ratios      map[string][]float64
	others      []float64 // for each cell, how much of the cores other programs used, in per cent
	highest     cell      // the flush with the highest peak so far
	highestName string
}

// parts are the measurements by their names for -only.
var parts = map[string]func(*bench, context.Context) error{
	"speed": (*bench).measureSpeeds, "produce": (*bench).measureProducers, "take": (*bench).measureTakes, "far": (*bench).measureFarTakes,
	"distance": (*bench).measureDistance, "cluster": (*bench).measureCluster, "trips": (*bench).measureTrips, "search": (*bench).measureSearch,
	"follow": (*bench).measureFollow, "application": (*bench).measureApplication, "load": (*bench).measureLoads, "memory": (*bench).measureMemory,
	"orphans": (*bench).measureOrphans, "pools": (*bench).measurePools, "large": (*bench).measureLargeKey, "idle": (*bench).measureIdle,
}

// The defaults of the lists, which have all choices.
const (
	allParts     = "speed,produce,take,orphans,far,pools,distance,cluster,trips,search,follow,large,idle,application,load,memory"
	allDatabases = "sqlite,sqlite-rollback,postgres,mariadb"
	allLayouts   = "mirror,follow,keys,hash,queue,sql,stream"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()

	if os.Getenv(asWorker) != "" {
		if err := work(ctx); err != nil {
			fmt.Fprintln(os.Stderr, "flushbench: worker:", err)
			os.Exit(1)
		}

		return
	}

	var o options
	flag.BoolVar(&o.quick, "quick", false, "one round with 50,000 rows")
	flag.StringVar(&o.only, "only", allParts, "the parts to run")
	flag.StringVar(&o.db, "db", allDatabases, "the databases")
	flag.StringVar(&o.layouts, "layouts", allLayouts, "the layouts for take, orphans, far, pools, distance, trips and memory")
	flag.IntVar(&o.rows, "rows", 0, "counters per measurement, from which the other sizes follow; 0 means 200,000")
	flag.IntVar(&o.backlog, "backlog", 0, "entries of the queue in memory; counters get a tenth; 0 means 50 times -rows")
	flag.IntVar(&o.rounds, "rounds", 0, "rounds; 0 means 3")
	flag.IntVar(&o.batch, "batch", 0, "entries per transaction of the flush and of the loop; 0 means their defaults")
	flag.StringVar(&o.profile, "profile", "", "write a CPU profile of each cell's last worker into this folder")
	flag.StringVar(&o.baseline, "baseline", "", "a build of this program with another release, which the parts take, orphans and large also measure")
	flag.Parse()
	if err := run(ctx, os.Stdout, o); err != nil {
		fmt.Fprintln(os.Stderr, "flushbench:", err)
		os.Exit(1)
	}
}

func (o options) withDefaults() options {
	o.only = cmp.Or(o.only, allParts)
	o.db = cmp.Or(o.db, allDatabases)
	o.layouts = cmp.Or(o.layouts, allLayouts)
	o.rows = cmp.Or(o.rows, map[bool]int{false: 200_000, true: 50_000}[o.quick])
	o.rounds = cmp.Or(o.rounds, map[bool]int{false: 3, true: 1}[o.quick])
	o.backlog = cmp.Or(o.backlog, 50*o.rows)
	return o
}

func (o options) check() error {
	if !rig.Supported {
		return errors.New("this needs Linux: it reads /proc")
	}

	if o.rows < 10 || o.rounds < 1 || o.backlog < 1 {
		return errors.New("-rows must be at least 10, and -rounds and -backlog at least 1")
	}

	return errors.Join(checkList("part", o.only, allParts), checkList("database", o.db, allDatabases), checkList("layout", o.layouts, allLayouts))
}

func checkList(what, list, choices string) error {
	for name := range strings.SplitSeq(list, ",") {
		if !slices.Contains(strings.Split(choices, ","), name) {
			return fmt.Errorf("unknown %s %q: choose from %s", what, name, choices)
		}
	}

	return nil
}

func run(ctx context.Context, out io.Writer, o options) (err error) {
	began := time.Now()
	b := &bench{options: o.withDefaults(), out: out, tb: new(rig.StandaloneTB), ratios: make(map[string][]float64)}
	if err := b.check(); err != nil {
		return err
	}

	if b.profile != "" {
		if err := os.MkdirAll(b.profile, 0o755); err != nil {
			return err
		}
	}

	if b.tb.Dir, err = os.MkdirTemp("", "flushbench-"); err != nil {
		return err
	}

	defer func() { err = errors.Join(err, os.RemoveAll(b.tb.Dir)) }()
	defer b.tb.End()

	if err := b.tb.Try(func() { b.one = b.connect("one server", redistest.Start(b.tb)) }); err != nil {
		return err
	}

	var variants []database.Variant
	for name := range strings.SplitSeq(b.db, ",") {
		variants = append(variants, database.Variants[name])
	}

	for name := range strings.SplitSeq(b.layouts, ",") {
		b.selected = append(b.selected, layout(name))
	}

	if err := b.startDatabases(ctx, variants); err != nil {
		return err
	}

	b.printMachine(ctx)
	return b.runParts(ctx, began)
}

// runParts runs the parts in -only, also after one has failed. Then it prints the ratios and the times.
func (b *bench) runParts(ctx context.Context, began time.Time) (failures error) {
	var times [][]string
	for name := range strings.SplitSeq(b.only, ",") {
		partBegan := time.Now()
		if err := errors.Join(parts[name](b, ctx), b.tidy(ctx)); err != nil {
			failures = errors.Join(failures, fmt.Errorf("%s: %w", name, err))
			b.paragraph("**The part %s FAILED, so its figures are incomplete:** %v", name, err)
			name += " (FAILED)"
		}

		if ctx.Err() != nil {
			return failures
		}

		times = append(times, []string{name, rig.Thousands(time.Since(partBegan).Seconds())})
		b.say("the part %s took %.0f s", name, time.Since(partBegan).Seconds())
	}

	b.printRatios()
	b.section("Time of the run", "The whole run includes the start of the servers.")
	b.head("lr", "part", "s")
	for _, line := range times {
		b.row(line...)
	}

	b.row("the whole run", rig.Thousands(time.Since(began).Seconds()))
	if len(b.others) > 0 {
		b.paragraph("%s", rig.DescribeOthers(rig.Median(b.others), slices.Max(b.others)))
	}

	return failures
}

// tidy empties the servers, so that they have no work of their own during the next part.
func (b *bench) tidy(ctx context.Context) (err error) {
	for _, on := range []*servers{b.one, b.three} {
		if on != nil {
			err = errors.Join(err, on.do(ctx, "FLUSHALL"), on.notify(ctx, false))
		}
	}

	for _, db := range b.databases {
		err = errors.Join(err, db.dropTables(ctx))
	}

	return err
}

// printMachine prints the time, the machine, the versions and the settings.
func (b *bench) printMachine(ctx context.Context) {
	version, err := rig.RedisVersion(ctx)
	if err != nil {
		version = "of an unknown version"
	}

	settings := "default settings"
	if b.batch != 0 {
		settings = fmt.Sprint("batches of ", b.batch)
	}

	fmt.Fprintf(b.out, "* %s; %s; redis-server %s\n", rig.DescribeMachine(time.Now()), runtime.Version(), version)
	fmt.Fprintf(b.out, "* %s; rounds: %d; plain SQL checks the tables after each measurement\n", settings, b.rounds)
}

func (b *bench) say(format string, args ...any) {
	if b.silent {
		return
	}

	fmt.Fprintf(os.Stderr, "%s "+format+"\n", append([]any{time.Now().Format("15:04:05")}, args...)...)
}
