package demo

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/lockkeeper/lockkeeper/flush"
)

// A Takeover is a change of the active worker.
type Takeover struct {
	Cause string  `json:"cause"` // killed, stopped, or lost
	From  string  `json:"from"`
	To    string  `json:"to"`
	Epoch int64   `json:"epoch"`
	GapMS float64 `json:"gap_ms"` // the time without an active worker
}

// A board tracks the workers' state from their events, for the fault injector and the screen. It is safe for
// concurrent use.
type board struct {
	start time.Time

	mu       sync.Mutex
	changed  chan struct{} // closed and replaced at every change
	order    []string
	workers  map[string]*workerState
	active   string
	outage   *outage
	flushed  flush.Stats
	batches  int
	refused  int
	takeover []Takeover
	messages []string
	emptied  bool // Redis was emptied; epochs ended by that or the load don't count as takeovers or stale writes
}

// A workerState is the last known state of one worker.
type workerState struct {
	state string // starting, standing by, active, stopped or killed
	since time.Time
	epoch int64
}

// An outage is a period without an active worker.
type outage struct {
	cause string
	from  string
	at    time.Time
}

func newBoard(names []string) *board {
	b := &board{start: time.Now(), changed: make(chan struct{}), order: names, workers: make(map[string]*workerState)}
	for _, name := range names {
		b.workers[name] = &workerState{state: "starting", since: b.start}
	}

	return b
}

// change runs f with the mutex held, and wakes the goroutines in wait.
func (b *board) change(f func()) {
	b.mu.Lock()
	defer b.mu.Unlock()

	f()
	close(b.changed)
	b.changed = make(chan struct{})
}

// wait blocks until cond is true. It returns false if the timeout expires or ctx is canceled first.
func (b *board) wait(ctx context.Context, timeout time.Duration, cond func() bool) bool {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()

	for {
		b.mu.Lock()
		ok, changed := cond(), b.changed
		b.mu.Unlock()
		if ok {
			return true
		}

		select {
		case <-changed:
		case <-ctx.Done():
			return false
		}
	}
}

// apply updates the board with an event.
func (b *board) apply(r report) {
	b.change(func() {
		w := b.workers[r.worker.name]
		if b.emptied && (r.Kind == refused || r.Kind == endedTerm) {
			return
		}

		switch r.Kind {
		case standsBy:
			w.set("standing by", r)
			if b.active == r.worker.name {
				b.active = ""
			}
		case active:
			b.begin(w, r)
		case wrote:
			b.batches++
			b.flushed.Add(r.Stats)
		case freezing:
			w.set("stopped", r)
			b.markInactive("stopped", r.worker.name, r.at)
			b.logLocked(r.at, "%s is stopped between reading a batch and writing it", r.worker.name)
		case refused:
			b.refused++
			b.logLocked(r.at, "the database REFUSED a stale write from %s (epoch %d)", r.worker.name, r.Epoch)
		case endedTerm:
			if b.markInactive("lost", r.worker.name, r.at) {
				b.logLocked(r.at, "%s is no longer active: %s", r.worker.name, r.Error)
			}
		}
	})
}

func (w *workerState) set(state string, r report) {
	*w = workerState{state: state, since: r.at, epoch: r.Epoch}
}

// begin records that a worker has become active. b.mu must be held.
func (b *board) begin(w *workerState, r report) {
	w.set("active", r)
	if o := b.outage; o != nil {
		gap := r.at.Sub(o.at)
		b.takeover = append(b.takeover, Takeover{o.cause, o.from, r.worker.name, r.Epoch, millis(gap)})
		b.logLocked(r.at, "%s took over from %s after %.2f s (epoch %d)", r.worker.name, o.from, gap.Seconds(), r.Epoch)
	} else if !b.emptied {
		b.logLocked(r.at, "%s is active (epoch %d)", r.worker.name, r.Epoch)
	}

	b.active, b.outage = r.worker.name, nil
}

// markInactive records that a worker has stopped working, and reports whether it was active. b.mu must be held.
func (b *board) markInactive(cause, name string, at time.Time) bool {
	if b.active != name {
		return false
	}

	b.active, b.outage = "", &outage{cause, name, at}
	return true
}

// logLocked appends a timestamped message. b.mu must be held.
func (b *board) logLocked(at time.Time, format string, args ...any) {
	b.messages = append(b.messages, fmt.Sprintf("%6.2f s  ", at.Sub(b.start).Seconds())+fmt.Sprintf(format, args...))
}

func (b *board) log(format string, args ...any) {
	b.change(func() { b.logLocked(time.Now(), format, args...) })
}

func millis(d time.Duration) float64 {
	return float64(d.Round(100*time.Microsecond).Microseconds()) / 1000
}
