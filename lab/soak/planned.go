package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/lab/rig"
)

// plannedGroups is how many groups of servers fail over side by side. Each one mostly waits until its
// Sentinels have made the former primary a replica.
const plannedGroups = 5

// plannedWork is the command of all jobs and locks. The kernel's lock on a file shows an overlap.
// Its arguments are a name and a time in seconds.
const plannedWork = `echo "$1 ${LOCKKEEPER_SCHEDULED:-$LOCKKEEPER_OWNER} $(date +%s%3N)" >>began
flock -n -E 9 "$1.lock" sleep "$2"
[ $? != 9 ] || echo "$1" >>overlaps
`

const plannedSchedule = `schedule: planned
jobs:
  - {name: pay, every: 1s, shell: sh work pay 0.4}
  - {name: bill, every: 5s, shell: sh work bill 4}
`

// plannedRuns are the arguments of lockkeeper run on each machine. The second lock lives on its renewals.
var plannedRuns = []string{"short -- sh work short 0.5", "--ttl 10s long -- sh work long 15"}

// A plannedResult sums up planned failovers.
type plannedResult struct {
	mu                                  sync.Mutex
	failovers, began, doubled, overlaps int
	gaps                                []time.Duration // for each failover, the longest time between two starts under the lock "short"
	failed                              atomic.Int64    // lockkeeper run has ended with an error
}

// soakPlanned sends SENTINEL FAILOVER while a binary with its default settings runs commands and ticks.
func soakPlanned(ctx context.Context, w io.Writer, o options) error {
	binary, err := filepath.Abs(o.planned)
	if err != nil {
		return err
	}

	if _, err := exec.LookPath("flock"); err != nil || o.failovers <= 0 {
		return errors.New("-planned needs -failovers N, and the program flock")
	}

	dir, err := o.folder()
	if err != nil {
		return err
	}

	var sum plannedResult
	var groups sync.WaitGroup
	errs := make([]error, min(plannedGroups, o.failovers))
	for i := range errs {
		g := &plannedGroup{host: rig.Host{Dir: filepath.Join(dir, strconv.Itoa(i))}, binary: binary, sum: &sum, slowSync: i%2 == 1}
		groups.Go(func() { errs[i] = g.run(ctx, (o.failovers+i)/len(errs)) })
	}

	groups.Wait()
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("%w (the logs are in %s)", err, dir)
	}

	fmt.Fprintf(w, "planned: failovers=%d commands=%d overlaps=%d doubled_ticks=%d failed_runs=%d gap_median=%s gap_longest=%s\n",
		sum.failovers, sum.began, sum.overlaps, sum.doubled, sum.failed.Load(), rig.Percentile(sum.gaps, 50), slices.Max(sum.gaps))
	switch {
	case sum.overlaps+sum.doubled > 0:
		return fmt.Errorf("%w (the logs are in %s)", errViolated, dir)
	case o.keep == "":
		return os.RemoveAll(dir)
	}

	return nil
}

// A plannedGroup has three servers, three Sentinels, and three machines that each prefer another Sentinel.
type plannedGroup struct {
	host     rig.Host
	binary   string
	sum      *plannedResult
	slowSync bool // a primary waits 5 s before it sends its data to a replica, as by default
	log      *os.File
	sent     []time.Time // when each failover began
}

func (g *plannedGroup) path(name string) string { return filepath.Join(g.host.Dir, name) }

func (g *plannedGroup) run(ctx context.Context, failovers int) (err error) {
	if err := errors.Join(os.MkdirAll(g.host.Dir, 0o755), os.WriteFile(g.path("work"), []byte(plannedWork), 0o644),
		os.WriteFile(g.path("schedule.yaml"), []byte(plannedSchedule), 0o644)); err != nil {
		return err
	}

	if g.log, err = os.Create(g.path("log")); err != nil {
		return err
	}
	defer g.log.Close()
	defer g.host.End()

	working, stop := context.WithCancel(ctx)
	var machines sync.WaitGroup
	err = g.host.Try(func() {
		s := g.startServers()
		for _, addr := range s.Addrs() {
			url := "redis-sentinel://" + addr + "/" + s.Name
			machines.Go(func() { g.repeat(working, url, "schedule run -f schedule.yaml") })
			for _, args := range plannedRuns {
				machines.Go(func() { g.repeat(working, url, "run "+args) })
			}
		}

		for g.awaitWork(ctx); len(g.sent) < failovers && ctx.Err() == nil; g.awaitWork(ctx) {
			g.failOver(ctx, s)
		}
	})
	stop()
	machines.Wait()
	g.count()
	return errors.Join(err, ctx.Err())
}

// startServers starts Sentinels with the pace that they have in production.
func (g *plannedGroup) startServers() *redistest.Sentinel {
	s := redistest.StartSentinel(&g.host)
	for i, sentinel := range s.Sentinels {
		sentinel.Do(&g.host, "SENTINEL", "SET", s.Name, "down-after-milliseconds", "30000", "failover-timeout", "20000")
		if g.slowSync {
			s.Servers[i].Do(&g.host, "CONFIG", "SET", "repl-diskless-sync-delay", "5")
		}

		sentinel.Try("SENTINEL", "DEBUG", "publish-period", "2000")
	}

	return s
}

func (g *plannedGroup) failOver(ctx context.Context, s *redistest.Sentinel) {
	pause(ctx, rand.N(2*time.Second))
	old := s.Primary()
	g.sent = append(g.sent, time.Now())
	leader := s.Sentinels[rand.IntN(len(s.Sentinels))]
	// Now and then another Sentinel undoes the promotion. Then the command has to be sent again.
	for tries := 0; s.Primary() == old && ctx.Err() == nil; tries++ {
		if reply := leader.Try("SENTINEL", "FAILOVER", s.Name); tries == 20 {
			g.host.Fatalf("no failover: %v", reply)
		}

		pause(ctx, 5*time.Second)
	}

	redistest.WaitFor(&g.host, "the former primary follows the new one", func() bool {
		time.Sleep(500 * time.Millisecond)
		info, _ := old.Try("INFO", "replication").(string)
		return ctx.Err() != nil || strings.Contains(info, "master_link_status:up")
	})
	s.WaitForStable()
}

// repeat runs the binary again and again, until ctx ends.
func (g *plannedGroup) repeat(ctx context.Context, url, args string) {
	for ctx.Err() == nil {
		cmd := exec.CommandContext(ctx, g.binary, append([]string{"--redis", url}, strings.Fields(args)...)...)
		cmd.Dir, cmd.Stderr = g.host.Dir, g.log
		cmd.Cancel, cmd.WaitDelay = func() error { return cmd.Process.Signal(syscall.SIGTERM) }, 20*time.Second
		redistest.DieWithParent(cmd)
		if err := cmd.Run(); err != nil && ctx.Err() == nil {
			fmt.Fprintf(g.log, "soak: %s: %v\n", args, err)
			g.sum.failed.Add(1)
			pause(ctx, time.Second)
		}
	}
}

// lines returns the words of each line of a file that the commands write.
func (g *plannedGroup) lines(name string) (lines [][]string) {
	text, _ := os.ReadFile(g.path(name)) // the first line makes the file
	for line := range strings.Lines(string(text)) {
		lines = append(lines, strings.Fields(line))
	}

	return lines
}

// awaitWork waits until both a tick and a command have begun: without work, there is no overlap either.
func (g *plannedGroup) awaitWork(ctx context.Context) {
	before := len(g.lines("began"))
	for _, name := range []string{"pay", "short"} {
		redistest.WaitFor(&g.host, name+" runs", func() bool {
			pause(ctx, 200*time.Millisecond)
			return ctx.Err() != nil || slices.ContainsFunc(g.lines("began")[before:], func(l []string) bool { return l[0] == name })
		})
	}
}

func (g *plannedGroup) count() {
	began, seen := g.lines("began"), make(map[[2]string]bool)
	gaps := make([]time.Duration, len(g.sent))
	var last time.Time
	for _, words := range began {
		seen[[2]string(words[:2])] = true
		if ms, err := strconv.ParseInt(words[len(words)-1], 10, 64); err == nil && words[0] == "short" {
			at := time.UnixMilli(ms)
			if n, _ := slices.BinarySearchFunc(g.sent, at, time.Time.Compare); n > 0 {
				gaps[n-1] = max(gaps[n-1], at.Sub(last))
			}

			last = at
		}
	}

	g.sum.mu.Lock()
	defer g.sum.mu.Unlock()

	g.sum.failovers += len(g.sent)
	g.sum.began += len(began)
	g.sum.doubled += len(began) - len(seen)
	g.sum.overlaps += len(g.lines("overlaps"))
	g.sum.gaps = append(g.sum.gaps, gaps...)
}
