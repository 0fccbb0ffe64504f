package locksim

import (
	"fmt"
	"maps"
	"os"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/lab/oracle"
)

// The random streams from which a history draws its parts. See source.
const (
	paramsStream = 1
	planStream   = 2
	mixStream    = 7
)

// maxHandoff is the longest that a handoff may take without faults.
const maxHandoff = 5 * time.Millisecond

// envUint reads a number from the environment.
func envUint(t *testing.T, name string, fallback uint64) uint64 {
	t.Helper()
	text := os.Getenv(name)
	if text == "" {
		return fallback
	}
	n, err := strconv.ParseUint(text, 10, 64)
	require.NoError(t, err, name)
	return n
}

// skipUnderRace skips an oracle self-test, which the race detector slows down tenfold. make test-all runs this package
// both with and without it.
func skipUnderRace(t *testing.T) {
	t.Helper()
	if raceEnabled {
		t.Skip("optional: it finds no race that TestHistories does not find")
	}
}

// play runs a history in its own bubble, and judges it.
func play(t *testing.T, seed uint64, p params) (r Result) {
	defer func() {
		if cause := recover(); cause != nil { // a deadlock in the bubble, or goroutines left in it
			stacks := make([]byte, 1<<18)
			t.Errorf("seed %d: %v\n%s", seed, cause, stacks[:runtime.Stack(stacks, true)])
		}
	}()

	var played Played
	synctest.Test(t, func(*testing.T) { played = Play(seed, p) })
	return played.Judge()
}

// totals aggregates the results of many histories.
type totals struct {
	histories, lossy, broken, violations                int
	operations, requests, holds, taken, writes, checked int

	faults map[kind]int
	paths  map[string]int
	pairs  map[[2]string]bool
}

func (sum *totals) add(r Result) {
	sum.histories++
	maps.Copy(sum.pairs, r.sim.pairs)
	if r.Lossy && r.sim.pause == 0 {
		sum.lossy++
	}
	if r.Broken && r.Lossy {
		sum.broken++
	}
	sum.operations += r.Operations
	sum.requests += r.Requests
	sum.holds += r.Holds
	sum.taken += r.Taken
	sum.writes += r.Writes
	sum.checked += r.Checked
	sum.violations += len(r.Violations)
	for path, n := range r.sim.paths {
		sum.paths[path] += n
	}
	for k, n := range r.Faults {
		sum.faults[k] += n
	}
}

// playHistories plays histories, two at a time.
func playHistories(t *testing.T, first, n uint64) totals {
	const maxFailures = 5
	sum := totals{faults: make(map[kind]int), paths: make(map[string]int), pairs: make(map[[2]string]bool)}
	var mu sync.Mutex
	var next, failed atomic.Uint64
	var workers sync.WaitGroup

	for range 2 {
		workers.Go(func() {
			for i := next.Add(1); i <= n && failed.Load() < maxFailures; i = next.Add(1) {
				seed := first + i - 1
				r := play(t, seed, paramsOf(seed))
				if r.sim == nil { // play has reported a panic
					return
				}
				mu.Lock()
				sum.add(r)
				mu.Unlock()
				if len(r.Violations) > 0 {
					failed.Add(1)
					var b strings.Builder
					r.Tell(&b)
					t.Error(b.String())
				}
			}
		})
	}
	workers.Wait()
	return sum
}

// TestHistories plays random histories, checks that they cover every kind of fault, and prints the totals.
func TestHistories(t *testing.T) {
	histories := uint64(1000)
	if raceEnabled {
		histories = 100
	}
	first := envUint(t, "LOCKKEEPER_PIPE_SEED", 1)

	start := time.Now()
	sum := playHistories(t, first, envUint(t, "LOCKKEEPER_PIPE_HISTORIES", histories))

	faults := 0
	for _, k := range slices.Sorted(maps.Keys(sum.faults)) {
		faults += sum.faults[k]
		t.Logf("%-24s %d", k, sum.faults[k])
	}
	if sum.histories >= minHistoriesForCoverage {
		checkCoverage(t, sum)
	}

	took := time.Since(start)
	fmt.Fprintf(t.Output(), "locksim: histories=%d operations=%d faults=%d kinds=%d violations=%d "+
		"requests=%d holds=%d writes=%d checked=%d lossy=%d broken=%d us_each=%d\n",
		sum.histories, sum.operations, faults, len(sum.faults), sum.violations,
		sum.requests, sum.holds, sum.writes, sum.checked, sum.lossy, sum.broken,
		took.Microseconds()/int64(max(1, sum.histories)))
}

// minHistoriesForCoverage is the size from which a campaign must reach every case. A replay of a few seeds can't.
const minHistoriesForCoverage = 500

// checkCoverage fails if the histories were too tame to exercise the oracles.
func checkCoverage(t *testing.T, sum totals) {
	for _, fault := range slices.Concat(ofRequests, ofProcesses, outOfModel) {
		assert.GreaterOrEqual(t, sum.faults[fault], sum.histories/20, "this fault is too rare", fault)
	}

	const waysToAcquire = 3 // the last features, which are mutually exclusive
	for i, a := range features[:len(features)-waysToAcquire] {
		for _, b := range features[i+1:] {
			isInvalid := a == "WithMaxHold" && b == "WithExpiry"
			assert.True(t, isInvalid || sum.pairs[[2]string{a, b}], "some hold must combine "+a+" with "+b)
		}
	}

	for _, path := range paths {
		t.Logf("%-40s %d", path, sum.paths[path])
		assert.NotEqual(t, sum.paths[path], 0, "this path was never reached", path)
	}
	assert.NotEqual(t, sum.taken, 0, "no process was notified of a lost lock, so those results went unchecked")
	assert.GreaterOrEqual(t, sum.broken*5, sum.lossy, "a fifth of the lossy histories must have two holders")
}

func TestSeedDeterminesFaultsAndWorkload(t *testing.T) {
	describe := func(seed uint64) string {
		p := newParams(source(seed, paramsStream))
		return fmt.Sprint(p, plan(p, source(seed, planStream)))
	}

	seeds := make(map[string]uint64)
	for seed := range uint64(200) {
		text := describe(seed)

		require.Equal(t, describe(seed), text, "seed", seed)
		if other, ok := seeds[text]; ok {
			t.Errorf("got the same plan for seeds %d and %d, want different ones", other, seed)
		}
		seeds[text] = seed
	}
}

// TestFlawsAreFound uses plausible but incorrect fencing schemes. The oracle must detect a lost update.
func TestFlawsAreFound(t *testing.T) {
	skipUnderRace(t)
	for name, f := range map[string]flaw{"claim after the read": claimLate, "at least the highest token": atLeast} {
		t.Run(name, func(t *testing.T) {
			for seed := range uint64(1000) {
				p := newParams(source(seed, paramsStream))
				// With broken assumptions and long work on one lock, about every tenth history loses an update.
				p.flaw = f
				p.lossy = true
				p.faults = 40
				p.locks = 1
				p.length = 150 * time.Millisecond

				for _, v := range play(t, seed, p).Violations {
					if v.Oracle == "O2" {
						t.Logf("seed %d: %s", seed, v.Text)
						return
					}
				}
			}
			t.Error("got no lost update, want at least one")
		})
	}
}

// Without faults, there must be no violation, and no lock may stay free while a call waits for it.
func TestLinesWithoutFaults(t *testing.T) {
	waited := 0
	for seed := range uint64(40) {
		p := newParams(source(seed, paramsStream))
		p.calm()

		result := play(t, seed, p)

		n, idle := result.idle()
		waited += n
		assert.Len(t, result.Violations, 0, "seed", seed)
		assert.LessOrEqual(t, idle, maxHandoff, "a lock stayed free despite a waiter, with seed", seed)
	}
	assert.GreaterOrEqual(t, waited, 400, "holds that ended while a call was waiting")
}

// Without faults, a slot that the head of the queue could use must not stay free for longer than a handoff takes.
func TestSlotsWithoutFaults(t *testing.T) {
	for seed := range uint64(40) {
		p := newParams(source(seed, paramsStream))
		p.calm()
		p.drawMix(source(seed, mixStream))
		p.roomWithin = maxHandoff
		p.mix.passes = 0 // waiters notice an expired ticket only by polling

		if r := play(t, seed, p); len(r.Violations) > 0 {
			r.Tell(t.Output())
			t.Fail()
		}
	}
}

// idle returns how many holds ended while a call had been waiting for some time, and the longest time
// until the next hold began.
func (r Result) idle() (waited int, longest time.Duration) {
	const minWait = oracle.Time(10 * time.Millisecond)
	history := r.sim.history
	for _, h := range history.holds {
		next := oracle.Never
		for _, w := range history.waits {
			if w.Lock == h.Lock && w.From+minWait < h.To && w.To > h.To {
				next = min(next, w.To)
			}
		}
		if next == oracle.Never {
			continue
		}

		for _, other := range history.holds {
			if other.Lock == h.Lock && other.From >= h.To {
				next = min(next, other.From)
			}
		}
		waited++
		longest = max(longest, time.Duration(next-h.To))
	}
	return waited, longest
}
