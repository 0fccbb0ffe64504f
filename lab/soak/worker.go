package main

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"os"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockkeeper/lockkeeper"
)

// An assignment has the settings that the parent writes to a worker's standard input. The worker
// ends when its input does.
type assignment struct {
	Name     string   `json:"name"`
	Topology string   `json:"topology"`
	Redis    []string `json:"redis"` // the first addresses of its client
	// Routes has the address of its proxy for each server address that it may hear of.
	Routes     map[string]string `json:"routes"`
	Pause      time.Duration     `json:"pause"` // Config.FailoverPause
	Pace       time.Duration     `json:"pace"`  // how many times longer the worker waits between calls
	User       string            `json:"user"`
	Password   string            `json:"password"`
	Adapter    string            `json:"adapter"`
	Database   string            `json:"database"`
	Journal    string            `json:"journal"`
	Tickets    string            `json:"tickets"`
	Locks      []lockSpec        `json:"locks"`
	Loops      int               `json:"loops"`
	Seed       uint64            `json:"seed"`
	CloseFirst bool              `json:"close_first"` // call Client.Close while other calls are in progress
	Lull       bool              `json:"lull"`        // make no calls until told to
	Scenes     bool              `json:"scenes"`      // make only the calls of the scenes that follow on the input
	Generator  bool              `json:"crowd"`       // make only the calls of a load generator
}

// A lockSpec is one of the few locks that all workers use.
type lockSpec struct {
	Name string        `json:"name"`
	TTL  time.Duration `json:"ttl"`
	Slow bool          `json:"slow"` // few long holds, which faults meet; else many short ones
	// Slots is the n of a semaphore, or lockkeeper.MaxSlots for readers. With 0, all calls use the mutex.
	Slots int `json:"slots,omitempty"`
}

// A worker is a process that uses the locks.
type worker struct {
	assignment
	journal *journal
	client  *lockkeeper.Client
	ledger  *ledger
	tickets *journal
	calls   atomic.Int64
	closing atomic.Bool
	lull    atomic.Bool // no new calls
	linger  atomic.Bool // long holds only
	waiters waiters
	scenes  chan *scene
}

// Messages of the parent after the assignment.
const (
	lullLine   = "lull"
	lingerLine = "linger"
	goOnLine   = "go on"
)

// Bounds of a worker's end, far above the usual time.
const (
	closeWithin = 20 * time.Second
	joinWithin  = 10 * time.Second
)

// work is the program of a worker process.
func work(in io.Reader) error {
	before := runtime.NumGoroutine()
	w := &worker{waiters: waiters{pending: make(map[string]map[int64]*wait)}, scenes: make(chan *scene)}
	lines := bufio.NewScanner(in)
	if !lines.Scan() {
		return errors.New("no assignment")
	}

	if err := json.Unmarshal(lines.Bytes(), &w.assignment); err != nil {
		return fmt.Errorf("assignment: %w", err)
	}

	w.lull.Store(w.Lull)
	j, err := openJournal(w.Journal)
	if err != nil {
		return err
	}

	w.journal = j
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()

	var input sync.WaitGroup
	input.Go(func() {
		for lines.Scan() {
			w.takeMessage(lines.Bytes())
		}

		cancel() // the end of the input is also a message
	})
	j.write(event{What: starts, Text: w.Adapter})
	if err := w.serve(ctx); err != nil {
		return err
	}

	input.Wait()
	w.checkGoroutines(before)
	j.write(event{What: bye})
	return j.close()
}

// takeMessage takes in a line of the parent: a scene, or one of the three messages.
func (w *worker) takeMessage(line []byte) {
	if s := new(scene); json.Unmarshal(line, s) == nil {
		w.scenes <- s
		return
	}

	var told string
	_ = json.Unmarshal(line, &told) // the parent sends nothing else
	w.lull.Store(told == lullLine)
	w.linger.Store(told == lingerLine)
}

// serve uses the locks until ctx ends, and then closes everything that it has opened.
func (w *worker) serve(ctx context.Context) error {
	link, err := connect(ctx, &w.assignment)
	if err != nil {
		return err
	}

	if link == nil {
		return nil // the worker was told to end before it reached Redis
	}

	defer link.close()

	if w.ledger, err = openLedger(w.Database); err != nil {
		return err
	}

	defer w.ledger.close()

	logger := slog.New(slog.NewTextHandler(os.Stderr, nil)) // the parent has redirected it to a file
	if w.Scenes {
		return w.serveScenes(ctx, link.conn, logger)
	}

	if w.Generator {
		return w.generateLoad(ctx, link, logger)
	}

	conn := &recorder{Conn: link.conn, journal: w.journal}
	defer conn.close()

	w.client, err = lockkeeper.New(conn, lockkeeper.Config{
		TTL: 500 * time.Millisecond, FailoverPause: w.Pause, UnsafeFailover: true, Label: w.Name, Logger: logger,
	})
	if err != nil {
		return err
	}

	if w.tickets, err = appendTo(w.Tickets, 0); err != nil {
		return err
	}

	defer func() { _ = w.tickets.close() }() // each line is written at once

	w.use(ctx)
	w.checkLibrary()
	return nil
}

// use runs the loops, and closes the client either after they have ended or while they run.
func (w *worker) use(ctx context.Context) {
	inner, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()

	var loops, pulse sync.WaitGroup
	for i := range w.Loops {
		rng := rand.New(rand.NewPCG(w.Seed, uint64(i)))
		loops.Go(func() { w.loop(inner, rng) })
	}

	for i := range briefLoops {
		rng := rand.New(rand.NewPCG(w.Seed, uint64(w.Loops+i)))
		loops.Go(func() { w.hurry(inner, rng) })
	}

	loops.Go(func() { w.adoptTickets(inner, rand.New(rand.NewPCG(w.Seed, uint64(w.Loops+briefLoops)))) })
	pulse.Go(func() { w.pulse(inner) })
	<-ctx.Done()
	if !w.CloseFirst {
		cancel()
		loops.Wait()
	}

	w.close()
	loops.Wait() // they end because the client is closed
	cancel()
	pulse.Wait()
}

func (w *worker) close() {
	ctx, cancel := context.WithTimeout(context.Background(), closeWithin)
	defer cancel()

	w.closing.Store(true)
	w.journal.write(event{What: closing})
	began := time.Now()
	if err := w.client.Close(ctx); err != nil {
		w.reportViolation(0, "", "Close: %v", err)
	}

	w.journal.write(event{What: closed, N: int64(time.Since(began))})
}

// loop makes one call after the other, until the client is closed or ctx ends.
func (w *worker) loop(ctx context.Context, rng *rand.Rand) {
	for ctx.Err() == nil {
		if w.lull.Load() {
			pause(ctx, 10*time.Millisecond)
			continue
		}

		if !w.call(ctx, rng) {
			return
		}

		pause(ctx, exponential(rng, 6*time.Millisecond*w.Pace))
	}
}

// Limits by which pulse sees that a process got no processor.
const (
	pulseEvery = 20 * time.Millisecond
	pulseLate  = 100 * time.Millisecond
)

// pulse notes when the process gets no processor for a while: then it misses its deadlines
// through no fault of the lock. If a signal has stopped the process, the pulse looks the same,
// but the parent knows.
func (w *worker) pulse(ctx context.Context) {
	last := monotonic()
	for ctx.Err() == nil {
		pause(ctx, pulseEvery)
		now := monotonic()
		if late := now - last - int64(pulseEvery); late > int64(pulseLate) {
			w.journal.write(event{At: last, What: stall, Text: "processor", N: late})
		}

		last = now
	}
}

// reportViolation records something that must never happen. The parent fails the run.
func (w *worker) reportViolation(call int64, name, format string, args ...any) {
	w.journal.write(event{What: unexpected, Call: call, Name: name, Text: fmt.Sprintf(format, args...)})
}

// checkLibrary checks that Close has joined the library's own goroutines. Those of the Redis
// client still run.
func (w *worker) checkLibrary() {
	const library = "\ngithub.com/lockkeeper/lockkeeper."
	left := func() []string {
		var found []string
		for _, stack := range stacks() {
			if strings.Contains(stack, library) {
				found = append(found, stack)
			}
		}

		return found
	}
	// A goroutine that has just reported its end may still run its last instructions.
	if !within(time.Second, func() bool { return len(left()) == 0 }) {
		w.journal.write(event{What: leak, Text: "after Client.Close:\n" + strings.Join(left(), "\n\n")})
	}
}

// checkGoroutines checks that no goroutine is left once the Redis client is closed, too.
func (w *worker) checkGoroutines(before int) {
	if !within(joinWithin, func() bool { return runtime.NumGoroutine() <= before+w.forgotten() }) {
		w.journal.write(event{What: leak, Text: fmt.Sprintf("%d goroutines at the start, now:\n%s",
			before, strings.Join(stacks(), "\n\n"))})
	}
}

// forgotten counts the goroutines of connections that rueidis 1.0.79 has forgotten. In a failover
// it leaves a server while it still connects to it, and never closes that connection.
func (w *worker) forgotten() (n int) {
	if w.Topology == "" {
		return 0
	}

	for _, stack := range stacks() {
		if strings.Contains(stack, "rueidis.(*pipe)._background") {
			n++
		}
	}

	return n
}

// stacks returns the stacks of all goroutines.
func stacks() []string {
	buf := make([]byte, 1<<20)
	return strings.Split(string(buf[:runtime.Stack(buf, true)]), "\n\n")
}

// within waits until a condition holds, and reports whether it does.
func within(d time.Duration, cond func() bool) bool {
	for deadline := time.Now().Add(d); !cond(); {
		if time.Now().After(deadline) {
			return false
		}

		time.Sleep(5 * time.Millisecond)
	}

	return true
}

// pause sleeps, but not beyond the end of ctx.
func pause(ctx context.Context, d time.Duration) {
	timer := time.NewTimer(d)
	defer timer.Stop()

	select {
	case <-timer.C:
	case <-ctx.Done():
	}
}

// exponential returns a random time with the given mean, and at most ten times as long.
func exponential(rng *rand.Rand, mean time.Duration) time.Duration {
	return min(time.Duration(rng.ExpFloat64()*float64(mean)), 10*mean)
}
