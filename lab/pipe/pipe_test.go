package pipe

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

// setting reads a number from the environment.
func setting(t *testing.T, name string, otherwise uint64) uint64 {
	t.Helper()
	text := os.Getenv(name)
	if text == "" {
		return otherwise
	}
	n, err := strconv.ParseUint(text, 10, 64)
	require.NoError(t, err, name)
	return n
}

// ofOracles skips a test of the oracles under the race detector, where it takes ten times as long. make
// test runs this package both with and without the race detector.
func ofOracles(t *testing.T) {
	t.Helper()
	if raceEnabled {
		t.Skip("optional: it finds no race that TestHistories does not find")
	}
}

// play runs a history in its own bubble, and judges it.
func play(t *testing.T, seed uint64, p params) (r Result) {
	defer func() {
		if p := recover(); p != nil { // a deadlock in the bubble, or goroutines left in it
			stacks := make([]byte, 1<<18)
			t.Errorf("seed %d: %v\n%s", seed, p, stacks[:runtime.Stack(stacks, true)])
		}
	}()
	var played Played
	synctest.Test(t, func(*testing.T) { played = Play(seed, p) })
	return played.Judge()
}

// A total sums up the results of many histories.
type total struct {
	histories, lossy, broken, operations, requests, holds, taken, writes, checked, violations int
	faults                                                                                    map[kind]int
	paths                                                                                     map[string]int
	pairs                                                                                     map[[2]string]bool
}

func (a *total) add(r Result) {
	a.histories++
	maps.Copy(a.pairs, r.world.pairs)
	if r.Lossy && r.world.pause == 0 {
		a.lossy++
	}
	if r.Broken && r.Lossy {
		a.broken++
	}
	a.operations += r.Operations
	a.requests += r.Requests
	a.holds += r.Holds
	a.taken += r.Taken
	a.writes += r.Writes
	a.checked += r.Checked
	a.violations += len(r.Violations)
	for path, n := range r.world.paths {
		a.paths[path] += n
	}
	for k, n := range r.Faults {
		a.faults[k] += n
	}
}

// campaign plays histories, two at a time.
func campaign(t *testing.T, first, n uint64) total {
	sum := total{faults: make(map[kind]int), paths: make(map[string]int), pairs: make(map[[2]string]bool)}
	var mu sync.Mutex
	var next, failed atomic.Uint64
	var lanes sync.WaitGroup
	for range 2 {
		lanes.Go(func() {
			for i := next.Add(1); i <= n && failed.Load() < 5; i = next.Add(1) {
				seed := first + i - 1
				r := play(t, seed, paramsOf(seed))
				if r.world == nil { // play has reported a panic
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
	lanes.Wait()
	return sum
}

// TestHistories plays random histories. It also checks that every kind of fault has happened often
// enough, and prints the totals in its last line.
func TestHistories(t *testing.T) {
	histories := uint64(1000)
	if raceEnabled {
		histories = 100
	}
	first := setting(t, "LOCKKEEPER_PIPE_SEED", 1)
	began := time.Now()
	sum := campaign(t, first, setting(t, "LOCKKEEPER_PIPE_HISTORIES", histories))
	n := 0
	for _, k := range slices.Sorted(maps.Keys(sum.faults)) {
		n += sum.faults[k]
		t.Logf("%-24s %d", k, sum.faults[k])
	}
	if sum.histories >= minHistoriesForCoverage {
		checkCoverage(t, sum)
	}
	took := time.Since(began)
	fmt.Fprintf(t.Output(), "pipe: histories=%d operations=%d faults=%d kinds=%d violations=%d requests=%d holds=%d writes=%d checked=%d lossy=%d broken=%d us_each=%d\n",
		sum.histories, sum.operations, n, len(sum.faults), sum.violations, sum.requests, sum.holds, sum.writes, sum.checked,
		sum.lossy, sum.broken, took.Microseconds()/int64(max(1, sum.histories)))
}

// minHistoriesForCoverage is the size from which a campaign must reach every case. A replay of a few seeds can't.
const minHistoriesForCoverage = 500

// checkCoverage fails if the histories were too tame to exercise the oracles.
func checkCoverage(t *testing.T, sum total) {
	for _, k := range slices.Concat(ofRequests, ofProcesses, outOfModel) {
		if sum.faults[k] < sum.histories/20 {
			t.Errorf("%q has happened only %d times in %d histories", k, sum.faults[k], sum.histories)
		}
	}
	for i, a := range features[:len(features)-3] {
		for _, b := range features[i+1:] {
			if !sum.pairs[[2]string{a, b}] {
				t.Errorf("no hold has combined %s with %s", a, b)
			}
		}
	}
	for _, path := range paths {
		t.Logf("%-40s %d", path, sum.paths[path])
		assert.NotEqual(t, sum.paths[path], 0, path)
	}
	assert.NotEqual(t, sum.taken, 0, "no process was told that it had lost a lock, so nothing has checked such answers")
	if sum.broken*5 < sum.lossy {
		t.Errorf("of %d histories with a broken assumption, only %d had two holders at a time", sum.lossy, sum.broken)
	}
}

// TestSameFaultsForASeed checks that a seed always gives the same faults and work, and that different
// seeds give different ones.
func TestSameFaultsForASeed(t *testing.T) {
	plans := make(map[string]uint64)
	for seed := range uint64(200) {
		p := newParams(source(seed, 1))
		text := fmt.Sprint(p, plan(p, source(seed, 2)))
		again := newParams(source(seed, 1))
		if other := fmt.Sprint(again, plan(again, source(seed, 2))); other != text {
			t.Fatalf("seed %d gives\n%s\nand then\n%s", seed, text, other)
		}
		if twin, ok := plans[text]; ok {
			t.Errorf("seeds %d and %d give the same history", twin, seed)
		}
		plans[text] = seed
	}
}

// TestFlawsAreFound uses the database in wrong ways that look right. The oracle must find a lost update.
func TestFlawsAreFound(t *testing.T) {
	ofOracles(t)
	for name, f := range map[string]flaw{"the claim comes after the read": claimLate, "at least the largest fence": atLeast} {
		t.Run(name, func(t *testing.T) {
			for seed := range uint64(1000) {
				p := newParams(source(seed, 1))
				// With broken assumptions and long work on one lock, about every tenth history loses an update.
				p.flaw, p.lossy, p.faults = f, true, 40
				p.locks, p.length = 1, 150*time.Millisecond
				for _, v := range play(t, seed, p).Violations {
					if v.Oracle == "O2" {
						t.Logf("seed %d: %s", seed, v.Text)
						return
					}
				}
			}
			t.Error("no update was lost")
		})
	}
}

// TestLinesWithoutFaults plays histories without faults. There must be no violation, and no lock may stay
// free while a call waits for it.
func TestLinesWithoutFaults(t *testing.T) {
	waited := 0
	for seed := range uint64(40) {
		p := newParams(source(seed, 1))
		p.calm()
		r := play(t, seed, p)
		n, idle := r.idle()
		if waited += n; len(r.Violations) > 0 || idle > 5*time.Millisecond {
			t.Errorf("seed %d: a lock stayed free for %s; violations %v", seed, idle, r.Violations)
		}
	}
	if waited < 400 {
		t.Errorf("only %d holds ended while a call was waiting", waited)
	}
}

// TestSlotsWithoutFaults plays histories of sharers and writers without faults. No slot may stay free for
// longer than a hand-off takes while the first of the line could have it.
func TestSlotsWithoutFaults(t *testing.T) {
	for seed := range uint64(40) {
		p := newParams(source(seed, 1))
		p.calm()
		p.drawMix(source(seed, 7))
		p.roomWithin, p.mix.passes = 5*time.Millisecond, 0 // waiters find the end of a ticket only by asking
		if r := play(t, seed, p); len(r.Violations) > 0 {
			r.Tell(t.Output())
			t.Fail()
		}
	}
}

// idle returns how many holds ended while a call had been waiting for some time, and the longest time
// until the next hold began.
func (r Result) idle() (waited int, longest time.Duration) {
	const while = oracle.Time(10 * time.Millisecond)
	history := r.world.history
	for _, h := range history.holds {
		next := oracle.Never
		for _, w := range history.waits {
			if w.Lock == h.Lock && w.From+while < h.To && w.To > h.To {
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
