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
	// Moment is the time that a Crowd sums up in one Tally.
	Moment = 100 * time.Millisecond

	// InTime is how long a call or a command may take and still count as working.
	InTime = time.Second
)

// A Crowd is a busy service. Its calls arrive at a fixed rate, whether or not earlier ones have returned. Beside them,
// one goroutine sends the application's own commands.
type Crowd struct {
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
	Working        int // that have succeeded within InTime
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
func (c *Crowd) Run(ctx context.Context) {
	var all sync.WaitGroup
	defer all.Wait()

	c.began = time.Now()
	all.Go(func() { every(ctx, Moment/5, c.noteUsage) })
	all.Go(func() { every(ctx, Moment/5, func() { c.sendCommand(ctx) }) })
	for n := 0; ctx.Err() == nil; n++ {
		due := c.began.Add(time.Duration(float64(n) / c.Rate * float64(time.Second)))
		time.Sleep(time.Until(due))
		c.update(due, func(t *Tally) {
			t.Calls++
			t.Pending++
		})
		all.Go(func() {
			works := c.Call(ctx, n) == nil && time.Since(due) <= InTime
			c.update(due, func(t *Tally) {
				t.Pending--
				if works {
					t.Working++
				}
			})
		})
	}
}

// Tallies returns the moments so far, in their order. Those of the last InTime are not final.
func (c *Crowd) Tallies() []Tally {
	c.mu.Lock()
	defer c.mu.Unlock()

	return slices.Clone(c.tallies)
}

func (c *Crowd) update(at time.Time, change func(*Tally)) {
	i := int(at.Sub(c.began) / Moment)
	c.mu.Lock()
	defer c.mu.Unlock()

	for len(c.tallies) <= i {
		c.tallies = append(c.tallies, Tally{From: c.began.Add(time.Duration(len(c.tallies)) * Moment)})
	}

	change(&c.tallies[i])
}

func (c *Crowd) sendCommand(ctx context.Context) {
	sent := time.Now()
	limited, cancel := context.WithTimeout(ctx, InTime)
	defer cancel()

	hasFailed := c.Command(limited) != nil || time.Since(sent) > InTime
	if hasFailed && ctx.Err() == nil {
		c.update(sent, func(t *Tally) { t.FailedCommands++ })
	}
}

func (c *Crowd) noteUsage() {
	heap := []metrics.Sample{{Name: "/memory/classes/heap/objects:bytes"}}
	metrics.Read(heap)
	now := Usage{countSockets(), runtime.NumGoroutine(), heap[0].Value.Uint64()}
	c.update(time.Now(), func(t *Tally) { t.Usage = t.Max(now) })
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
