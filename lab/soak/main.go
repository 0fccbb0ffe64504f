// Command soak stress-tests the lock from many processes while injecting faults, and checks the recorded history. Run
// it from the repository root:
//
//	make soak ARGS='[-duration 10m] [-seed N] [-keep DIR] [-workers N] [-loops N] [-overtakes N]'
//	make soak ARGS='-topology sentinel|cluster [-pause] [-failovers N] [...]'
//	make soak ARGS='-duration 0 -scenes N [-only REGEXP] [-topology sentinel|cluster] [-seed N]'
//	make soak ARGS='-check DIR'
//
// It starts a persistent redis-server, and worker processes that each connect through a proxy. The workers contend for
// a few locks, cancel waits at random, and increment SQLite counters under package sqlfence. They record when they
// believed that they held each lock, on a common clock. The locks include a semaphore and a read lock, each with some
// writers. With these two, the workers also use All, reentrant calls, tickets and Exec.
//
// The faults are:
//
//   - Workers are killed or suspended.
//   - Connections are dropped, and requests and replies are lost or delayed.
//   - Redis is suspended, restarted, blocked, filled up, demoted to a replica or denied disk access, or its permissions
//     or clock are changed.
//   - For a quarter of the run, Redis also loses its data. The counters in the database must remain correct.
//
// The faults occasionally pause for a few seconds, during which no waiter may remain stuck.
//
// A load generator for each adapter (load_generator.go) acquires uncontended locks at a fixed rate. It must
// recover soon after the faults, and must not open a connection per failed call. There is none for redigo on Redis
// Cluster.
//
// The Sentinel and cluster topologies use six servers. A primary is killed, suspended, demoted, or partitioned together
// with some workers. The anomalies documented in docs/operations/redis-failover.md are counted but tolerated if the
// servers' files show that the failover lost writes to that lock, or if a former primary responded before learning of
// its successor. With -pause, two concurrent holders are a violation even then.
//
// After each round, package oracle and liveness.go check the history. On a violation, soak prints the preceding events,
// keeps the history directory and exits with code 1. Use -check to recheck that directory.
//
// # Scenes
//
// A round of scenes (scene.go) precedes the random faults. In each scene, three processes use a mutex,
// a semaphore, a read-write lock, All and a leader election for 4.5 s, under one of these conditions:
//
//  1. Overload
//  2. Overload with a 50 ms round trip
//  3. A short wait queue
//  4. Unresponsive replicas
//  5. A hash slot migration that stalls for two TTLs
//
// A round combines each condition with each way of waiting for replicas that the topology allows: not
// waiting, Config.Replicas, WithReplicas and Config.Sentinel. Under each of the first three conditions,
// every lock type is tested with WithMaxWait, WithMaxHold, WithExpiry, several TTLs and labels,
// Config.FailoverPause, Reentrant, and Pass with Adopt. The seed determines which of these are used together.
// TestScenes runs a subset on each topology.
//
// In addition to mutual exclusion, fencing tokens and tickets, the oracles (scene_oracles.go) check that:
//
//   - Slots are held for at least a fifth of the time under overload.
//   - Calls of the same type from one process are served in order, with a tolerance of 240 ms. The
//     exception is All, which competing callers may overtake for at most two rounds.
//   - WithMaxHold counts from the last grant, with the same tolerance.
//   - A lease with WithExpiry ends when its last Extend says, even if that call failed.
//   - An All lease reports the slot of its semaphore.
//   - In the absence of faults, a call that times out behind other holders matches ErrHeld, and Pass
//     and Reentrant succeed.
//   - No lease is lost in the absence of faults, even while its hash slot is migrating.
//   - A ticket stays valid until it expires, even if an Adopt failed because the replicas were
//     unresponsive.
//
// The oracles make allowance for periods when a process or server stalled for more than 100 ms. The
// summary reports how long those stalls lasted.
//
// Some combinations aren't covered. Scenes include no failovers, and the random-fault rounds don't use
// WithMaxWait, WithMaxHold, WithExpiry, elections or waiting for replicas.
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
	"slices"
	"time"

	"github.com/lockkeeper/lockkeeper/lab/rig"
)

// options are the flags.
type options struct {
	duration  time.Duration
	seed      uint64
	keep      string
	check     string
	workers   int
	loops     int
	overtakes int
	linger    time.Duration
	topology  string
	pause     bool
	failovers int
	scenes    int
	only      string
}

func main() {
	if os.Getenv(asWorker) != "" {
		if err := work(os.Stdin); err != nil {
			fmt.Fprintln(os.Stderr, "soak: worker:", err)
			os.Exit(1)
		}

		return
	}

	var o options
	flag.DurationVar(&o.duration, "duration", 10*time.Minute, "how long the random faults last")
	flag.Uint64Var(&o.seed, "seed", 0, "chooses the faults, though not the moments at which they meet; 0 is chance")
	flag.StringVar(&o.keep, "keep", "", "write the history to this folder and keep it")
	flag.StringVar(&o.check, "check", "", "judge the history in this folder again, and do nothing else")
	flag.IntVar(&o.workers, "workers", 0, "worker processes under random faults; 0 is 8, or 4 where there are six servers")
	flag.IntVar(&o.loops, "loops", 5, "goroutines of each worker")
	flag.IntVar(&o.overtakes, "overtakes", mostOvertakes, "without faults, this many later calls may get a lock before a waiter; 0 is any number")
	flag.DurationVar(&o.linger, "linger", 70*time.Second, "the longest TTL that a key may have that outlives the last worker")
	flag.StringVar(&o.topology, "topology", onOneServer, onOneServer+", "+onSentinel+" or "+onCluster)
	flag.BoolVar(&o.pause, "pause", false, "use Config.FailoverPause, and allow no two holders after a failover")
	flag.IntVar(&o.failovers, "failovers", 0, "end after so many failovers, and not after the duration")
	flag.IntVar(&o.scenes, "scenes", 1, "rounds of scenes before the random faults, about 90 s each")
	flag.StringVar(&o.only, "only", "", "run only the scenes whose titles match this `regexp`, such as \"^overload.*WithReplicas\"")
	flag.Parse()

	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	_, err := soak(ctx, os.Stdout, o)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "soak:", err)
		os.Exit(1)
	}
}

// mostOvertakes is above what a fair line allows: the other processes may each pass the
// lock among their own calls a few times before it is a waiter's turn. A waiter that the
// line has forgotten sees more in a few seconds.
const mostOvertakes = 80

// errViolated says that an oracle has found a violation.
var errViolated = errors.New("invariants were violated, see above")

// soak runs all rounds and judges each.
func soak(ctx context.Context, w io.Writer, o options) (*summary, error) {
	if o.check != "" {
		return nil, recheck(ctx, w, o.check)
	}

	if !rig.Supported {
		return nil, errors.New("this needs Linux: one clock for all processes, and children that die with their parent")
	}

	if err := o.complete(); err != nil {
		return nil, err
	}

	if o.seed == 0 {
		o.seed = rand.Uint64N(1e9) + 1
	}

	dir, err := o.folder()
	if err != nil {
		return nil, err
	}

	fmt.Fprintf(w, "soak of %s with seed %d in %s\n", o.duration, o.seed, dir)
	if path, err := compiler(); err != nil {
		return nil, err
	} else if path == "" {
		fmt.Fprintln(w, "the server's clock is not stepped: there is no C compiler (make deps-all brings one)")
	}

	sum := newSummary()
	for i := range o.scenes {
		r := &round{Seed: o.seed + uint64(i), Scenes: true, Only: o.only, Topology: o.topology, Workers: sceneWorkers}
		if err := o.runRound(ctx, w, r, dir, sum); err != nil {
			return nil, err
		}
	}

	for began, i := time.Now(), 0; o.goesOn(time.Since(began), i, sum); i++ {
		if err := o.runRound(ctx, w, o.round(i), dir, sum); err != nil {
			return nil, err
		}
	}

	sum.print(w)
	return sum, o.finish(w, dir, sum.violations)
}

// runRound runs the next round in a folder under dir, and judges it.
func (o options) runRound(ctx context.Context, w io.Writer, r *round, dir string, sum *summary) error {
	number := sum.rounds + 1
	r.dir = filepath.Join(dir, fmt.Sprintf("round-%02d", number))
	if r.Scenes {
		fmt.Fprintf(w, "round %d: scenes\n", number)
	} else {
		fmt.Fprintf(w, "round %d: %s%s\n", number, r.Lasts, map[bool]string{true: ", with Redis data loss"}[r.Lossy])
	}

	if err := r.run(ctx); err != nil {
		sum.print(w)
		return fmt.Errorf("round %d: %w (what there is of it is in %s)", number, err, r.dir)
	}

	found, err := judgeRound(ctx, w, r.dir, sum)
	if err != nil || found > 0 || o.keep != "" {
		return err
	}

	return os.RemoveAll(r.dir) // a long run would fill the disk
}

// complete checks the options, and sets those that depend on others.
func (o *options) complete() error {
	switch {
	case !slices.Contains([]string{onOneServer, onSentinel, onCluster}, o.topology):
		return fmt.Errorf("-topology %q: it must be %s, %s or %s", o.topology, onOneServer, onSentinel, onCluster)
	case o.topology == onOneServer && (o.pause || o.failovers > 0):
		return fmt.Errorf("-pause and -failovers need -topology %s or %s: one server has no failover", onSentinel, onCluster)
	case o.workers < 0 || o.failovers < 0 || o.scenes < 0:
		return errors.New("-workers, -failovers and -scenes can't be negative")
	case o.workers == 0 && o.topology == onOneServer:
		o.workers = 8
	case o.workers == 0:
		o.workers = 4
	}

	return nil
}

// goesOn reports whether another round follows, given the time and the number of rounds so far.
func (o *options) goesOn(took time.Duration, rounds int, sum *summary) bool {
	switch {
	case o.failovers > 0:
		return sum.failovers() < o.failovers
	case o.topology != onOneServer || o.duration == 0:
		return took < o.duration
	}

	return rounds < 2 || rounds%2 == 1 || o.hasTimeFor(took, rounds/2)
}

// hasTimeFor reports whether one more pair of rounds fits in, given the time that the others
// took.
func (o options) hasTimeFor(took time.Duration, pairs int) bool {
	return took+took/time.Duration(pairs) <= o.duration
}

// folder returns the folder for the history.
func (o options) folder() (string, error) {
	if o.keep == "" {
		return os.MkdirTemp("", "soak-")
	}

	return filepath.Abs(o.keep)
}

// finish removes the history unless a violation or -keep needs it.
func (o options) finish(w io.Writer, dir string, violations int) error {
	if violations > 0 {
		fmt.Fprintf(w, "the seed was %d; the history is in %s; check it again with: make soak ARGS='-check %s'\n", o.seed, dir, dir)
		return errViolated
	}

	if o.keep == "" {
		return os.RemoveAll(dir)
	}

	return nil
}

// pair is the longest time with faults in a pair of rounds: one in which Redis keeps its memory,
// and a short one in which it does not. Pairs are short so that there are many: each round has a
// server and a database of its own.
const pair = time.Minute

// round returns the i-th round.
func (o options) round(i int) *round {
	lasts := min(pair, o.duration)
	r := &round{
		Seed: o.seed + uint64(i), Lossy: i%2 == 1, Lasts: lasts * 3 / 4, Workers: o.workers, Loops: o.loops,
		Locks: fewLocks, Linger: o.linger, Overtakes: o.overtakes, Pace: 1,
	}
	if r.Lossy {
		r.Lasts = lasts / 4
	}

	if o.topology == onOneServer {
		return r
	}

	r.Topology, r.Lossy, r.Lasts, r.Pace = o.topology, false, min(2*pair, o.duration), 10
	if o.pause {
		r.Locks = longerLocks
		for _, lock := range r.Locks {
			r.Pause = max(r.Pause, lock.TTL+aloneFor[o.topology])
		}
	}

	return r
}

// judgeRound judges the history in a folder, and prints its violations.
func judgeRound(ctx context.Context, w io.Writer, dir string, sum *summary) (int, error) {
	h, err := readHistory(ctx, dir)
	if err != nil {
		return 0, fmt.Errorf("read the history: %w", err)
	}

	all := h.judge()
	found := slices.DeleteFunc(slices.Clone(all), func(v violation) bool { return v.announced })
	sum.add(h, len(found))
	for _, v := range all {
		if v.announced {
			sum.announced[v.oracle]++
		}
	}

	for _, v := range found {
		fmt.Fprintf(w, "\nVIOLATION (%s, seed %d, %s): %s\npreceding events:\n%s\n\n", v.oracle, h.Seed, dir, v.text, h.lastWords(v.name, v.at, 40))
	}

	return len(found), nil
}

// recheck judges the history of a run, or of one round, again.
func recheck(ctx context.Context, w io.Writer, dir string) error {
	dirs, err := filepath.Glob(filepath.Join(dir, "round-*"))
	if err != nil {
		return err
	}

	if len(dirs) == 0 {
		dirs = []string{dir}
	}

	slices.Sort(dirs)
	sum := newSummary()
	for _, d := range dirs {
		if _, err := judgeRound(ctx, w, d, sum); err != nil {
			return err
		}
	}

	sum.print(w)
	if sum.violations > 0 {
		return errViolated
	}

	return nil
}
