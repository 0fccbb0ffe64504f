package rig

import (
	"context"
	"os"
	"runtime"
	"runtime/metrics"
	"slices"
	"strings"
	"sync"
	"time"
)

const (
	// Moment is the time that a LoadGenerator sums up in one Tally.
	Moment = 100 * time.Millisecond

	// SuccessTimeout is how long a call or a command may take and still count as working.
	SuccessTimeout = time.Second
)

// A LoadGenerator simulates a busy service. It starts calls at a fixed rate, whether or not earlier ones have returned.
// Meanwhile, one goroutine sends the application's own commands.
type LoadGenerator struct {
	Rate    float64                                // calls a second
	Call    func(ctx context.Context, n int) error // the n-th call
	Command func(ctx context.Context) error

	mu      sync.Mutex
	began   time.Time
	tallies []Tally
}

// A Tally counts the calls and commands that were due in one Moment, and has the peaks of the process in that time.
type Tally struct {
	From           time.Time
	Calls          int
	Working        int // that have succeeded within SuccessTimeout
	Pending        int // that have not returned yet
	FailedCommands int
	Usage
}

// Works reports whether 99 % of the calls have worked.
func (t Tally) Works() bool { return 100*t.Working >= 99*t.Calls }

// Add returns the sums and the peaks of two tallies.
func (t Tally) Add(other Tally) Tally {
	t.Calls, t.Working, t.Pending = t.Calls+other.Calls, t.Working+other.Working, t.Pending+other.Pending
	t.FailedCommands += other.FailedCommands
	t.Usage = t.Max(other.Usage)
	return t
}

// Usage is what a process has at one time.
type Usage struct {
	Connections, Goroutines int
	Heap                    uint64 // bytes in use, with garbage
}

// Max returns the larger value of each figure.
func (u Usage) Max(other Usage) Usage {
	return Usage{max(u.Connections, other.Connections), max(u.Goroutines, other.Goroutines), max(u.Heap, other.Heap)}
}

// Run makes calls until ctx ends, and waits for them.
func (g *LoadGenerator) Run(ctx context.Context) {
	var all sync.WaitGroup
	defer all.Wait()

	g.began = time.Now()
	all.Go(func() { every(ctx, Moment/5, g.noteUsage) })
	all.Go(func() { every(ctx, Moment/5, func() { g.sendCommand(ctx) }) })
	for n := 0; ctx.Err() == nil; n++ {
		due := g.began.Add(time.Duration(float64(n) / g.Rate * float64(time.Second)))
		time.Sleep(time.Until(due))
		g.update(due, func(t *Tally) {
			t.Calls++
			t.Pending++
		})
		all.Go(func() {
			works := g.Call(ctx, n) == nil && time.Since(due) <= SuccessTimeout
			g.update(due, func(t *Tally) {
				t.Pending--
				if works {
					t.Working++
				}
			})
		})
	}
}

// Tallies returns the moments so far, in their order. Those of the last SuccessTimeout are not final.
func (g *LoadGenerator) Tallies() []Tally {
	g.mu.Lock()
	defer g.mu.Unlock()

	return slices.Clone(g.tallies)
}

func (g *LoadGenerator) update(at time.Time, change func(*Tally)) {
	i := int(at.Sub(g.began) / Moment)
	g.mu.Lock()
	defer g.mu.Unlock()

	for len(g.tallies) <= i {
		g.tallies = append(g.tallies, Tally{From: g.began.Add(time.Duration(len(g.tallies)) * Moment)})
	}

	change(&g.tallies[i])
}

func (g *LoadGenerator) sendCommand(ctx context.Context) {
	sent := time.Now()
	limited, cancel := context.WithTimeout(ctx, SuccessTimeout)
	defer cancel()

	hasFailed := g.Command(limited) != nil || time.Since(sent) > SuccessTimeout
	if hasFailed && ctx.Err() == nil {
		g.update(sent, func(t *Tally) { t.FailedCommands++ })
	}
}

func (g *LoadGenerator) noteUsage() {
	heap := []metrics.Sample{{Name: "/memory/classes/heap/objects:bytes"}}
	metrics.Read(heap)
	now := Usage{countSockets(), runtime.NumGoroutine(), heap[0].Value.Uint64()}
	g.update(time.Now(), func(t *Tally) { t.Usage = t.Max(now) })
}

// countSockets returns how many sockets this process has open, or 0 if the system does not tell.
func countSockets() (count int) {
	files, _ := os.ReadDir("/proc/self/fd")
	for _, file := range files {
		target, _ := os.Readlink("/proc/self/fd/" + file.Name()) // the file may have been closed since
		if strings.HasPrefix(target, "socket:") {
			count++
		}
	}

	return count
}

// every calls f again and again until ctx ends, with a pause after each call.
func every(ctx context.Context, pause time.Duration, f func()) {
	for ctx.Err() == nil {
		f()
		time.Sleep(pause)
	}
}
