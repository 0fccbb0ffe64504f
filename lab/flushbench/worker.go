package main

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"runtime/pprof"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/adapters/goredisconn"
	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/lab/rig"
	"github.com/lockkeeper/lockkeeper/lab/rig/database"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// asWorker is the environment variable that makes this program a worker.
const asWorker = "LOCKKEEPER_FLUSHBENCH_WORKER"

// The tasks of a worker.
const (
	doFlush = "flush" // flush the buffer
	doLoop  = "loop"  // empty it with a loop that writes many entries at a time
	doBulk  = "bulk"  // write the rows of a mirror in the fastest way of the database
	doLoad  = "load"  // fill an emptied Redis from the rows
)

// A startState is the state of a flush when its clock starts.
type startState string

const (
	cold    startState = ""        // it is connected, and has done nothing else
	running startState = "running" // it is active, and has flushed all that there was
	paused  startState = "paused"  // the same, and the job is paused until the clock starts
)

// An order is the first line of a worker's input. The worker answers when it is ready, begins its
// task at the next line, and answers with the result.
type order struct {
	Do      string            `json:"do"`
	Kind    sqlfence.Dialect  `json:"kind"`
	URL     string            `json:"url"`
	Redis   []string          `json:"redis"`
	Proxies map[string]string `json:"proxies"` // by the addresses in Redis
	Buffer  buffer            `json:"buffer"`
	Batch   int               `json:"batch"`
	Start   startState        `json:"start"`
	Profile string            `json:"profile"` // the file for a CPU profile; "" for none

	UsesPlainPool bool `json:"uses_plain_pool"`
}

// A result is a worker's last answer.
type result struct {
	Error string        `json:"error,omitempty"`
	Rows  int           `json:"rows"`
	Took  time.Duration `json:"took"`
	CPU   time.Duration `json:"cpu"`
	Peak  int64         `json:"peak"` // bytes of memory

	First  firstBatch `json:"first"`
	Method string     `json:"method"` // with which a flush follows

	RowsRead int `json:"rows_read"` // only for a leaderboard
}

// A firstBatch is the part of a result up to the end of the first batch, which bears the fixed cost of starting.
type firstBatch struct {
	Rows int           `json:"rows"`
	Took time.Duration `json:"took"`
}

// errUnheard is the error if a worker's input ends too early.
var errUnheard = errors.New("the coordinator has ended")

// work is the main function of a worker.
func work(ctx context.Context) error {
	lines := make(chan []byte)
	go func() { // ends with the process
		defer close(lines)

		rig.ReadLines(os.Stdin, func(line []byte) { lines <- append([]byte(nil), line...) })
	}()
	line, ok := <-lines
	if !ok {
		return errUnheard
	}

	w := &worker{heard: lines, say: json.NewEncoder(os.Stdout), wrote: make(chan struct{}, 1)}
	if err := json.Unmarshal(line, &w.order); err != nil {
		return err
	}

	err := w.run(ctx)
	if err != nil && !errors.Is(err, errUnheard) {
		_ = w.say.Encode(result{Error: err.Error()}) // fails only if the coordinator has ended
	}

	return err
}

type worker struct {
	order
	heard   <-chan []byte
	say     *json.Encoder
	profile *os.File
	started time.Time
	cpu     time.Duration
	method  string

	rowsRead int

	first   atomic.Pointer[firstBatch]
	written atomic.Int64  // rows
	wrote   chan struct{} // written has grown
}

func (w *worker) openDatabase() (*sql.DB, error) {
	if w.UsesPlainPool {
		return database.OpenPlain(w.Kind, w.URL)
	}

	return database.Open(w.URL)
}

func (w *worker) run(ctx context.Context) error {
	db, err := w.openDatabase()
	if err != nil {
		return err
	}

	defer func() { _ = db.Close() }() // committed rows stay

	switch w.Do {
	case doFlush:
		return w.flush(ctx, db)
	case doLoop:
		return w.runLoop(ctx, db)
	case doLoad:
		return w.loadRows(ctx, db)
	case doBulk:
		return w.bulk(ctx, db)
	}

	return fmt.Errorf("no work %q", w.Do)
}

// begin reports that the worker is ready, and starts the clock on the coordinator's signal.
func (w *worker) begin() error {
	if err := w.say.Encode("ready"); err != nil {
		return err
	}

	if _, ok := <-w.heard; !ok {
		return errUnheard
	}

	if w.Profile != "" {
		f, err := os.Create(w.Profile)
		if err != nil {
			return err
		}

		if err := pprof.StartCPUProfile(f); err != nil {
			return err
		}

		w.profile = f
	}

	w.started, w.cpu = time.Now(), rig.OwnCPU()
	return nil
}

// end stops the clock and sends the result. It returns only when the coordinator has read the CPU time
// of the servers, because processes of the database end with the worker's connections.
func (w *worker) end(rows int) error {
	r := result{Rows: rows, Took: time.Since(w.started), CPU: rig.OwnCPU() - w.cpu, Peak: rig.PeakMemory(), Method: w.method, RowsRead: w.rowsRead}
	if batch := w.first.Load(); batch != nil {
		r.First = *batch
	}

	if w.profile != nil {
		pprof.StopCPUProfile()
		if err := w.profile.Close(); err != nil {
			return err
		}
	}

	if err := w.say.Encode(r); err != nil {
		return err
	}

	for range w.heard { // waits for the end of the input
	}

	return nil
}

// flush runs an engine with leader election and fencing, as lockkeeper flush run or a Go service does.
func (w *worker) flush(ctx context.Context, db *sql.DB) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)

	rdb := newClient(w.Redis, w.Proxies)
	defer func() { _ = rdb.Close() }() // all requests have ended

	log := slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelWarn}))
	locks, err := lockkeeper.New(goredisconn.New(rdb), lockkeeper.Config{Logger: log})
	if err != nil {
		return err
	}

	engine, err := w.newEngine(ctx, locks, db, log)
	if err != nil {
		return err
	}

	if err := errors.Join(rdb.Ping(ctx).Err(), db.PingContext(ctx)); err != nil {
		return err
	}

	if w.Start == cold {
		if err := w.begin(); err != nil {
			return err
		}
	}

	var run sync.WaitGroup
	run.Go(func() { cancel(engine.Run(ctx, locks)) })
	err = w.watch(ctx, engine, db)
	cancel(nil)
	run.Wait()
	return errors.Join(err, locks.Close(context.WithoutCancel(ctx)))
}

func (w *worker) newEngine(ctx context.Context, locks *lockkeeper.Client, db *sql.DB, log *slog.Logger) (*flush.Engine, error) {
	trace := flush.Trace{Wrote: func(s flush.Stats) { w.countWritten(s.Upserts + s.Deletes) }}
	cfg := flush.Config{Job: job, Mappings: w.Buffer.mappings(), Batch: w.Batch, Label: ownLabel(), Logger: log, Trace: trace}
	if w.UsesPlainPool {
		return flush.Open(ctx, locks, db, w.Kind, cfg)
	}

	sink, err := flush.NewSQL(db, w.Kind, cfg.Mappings)
	if err != nil {
		return nil, err
	}

	return flush.New(locks.Conn(), sink, cfg)
}

// countWritten counts the rows of a committed batch.
func (w *worker) countWritten(rows int) {
	if w.Start == cold && rows > 0 && w.first.Load() == nil {
		w.first.Store(&firstBatch{rows, time.Since(w.started)})
	}

	w.written.Add(int64(rows))
	select {
	case w.wrote <- struct{}{}:
	default:
	}
}

// watch stops the clock when a running engine has written all entries.
func (w *worker) watch(ctx context.Context, engine *flush.Engine, db *sql.DB) error {
	if w.Buffer.Layout == leaderboard {
		return w.measureBoard(ctx, engine, db)
	}

	if w.Start != cold {
		if err := w.warmUp(ctx, engine); err != nil {
			return err
		}
	}

	for w.written.Load() < int64(w.Buffer.Entries) {
		select {
		case <-w.wrote:
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-time.After(patience):
			return fmt.Errorf("the flush stands still after %d of %d entries", w.written.Load(), w.Buffer.Entries)
		}
	}

	return w.end(w.Buffer.Entries)
}

// warmUp brings the engine into the state of the order, and starts the clock.
func (w *worker) warmUp(ctx context.Context, engine *flush.Engine) error {
	if err := w.awaitIdle(ctx, engine); err != nil {
		return err
	}

	w.written.Store(0)
	if w.Start == running {
		return w.begin()
	}

	if err := engine.Pause(ctx, flush.Pause{Reason: "Redis is being filled"}); err != nil {
		return err
	}

	if err := w.begin(); err != nil {
		return err
	}

	return engine.Resume(ctx, "")
}

// ownLabel tells this worker's reports from those of earlier ones.
func ownLabel() string { return strconv.Itoa(os.Getpid()) }

// awaitIdle waits until the worker has made a pass and its first scans, hears of changes if it follows, and has no dirty key.
func (w *worker) awaitIdle(ctx context.Context, engine *flush.Engine) error {
	follows := w.Buffer.Layout == followed || w.Buffer.Follows
	scans := len(w.Buffer.mappings())
	if w.Buffer.Layout == mirror {
		scans = 0
	}

	return poll(ctx, 50*time.Millisecond, func() error {
		s, err := engine.Status(ctx)
		for _, m := range s.Members {
			switch {
			case s.Dirty > 0, m.Label != ownLabel(), m.Epoch == 0, m.LastPass.IsZero(), len(m.Scans) < scans:
			case !follows:
				return nil
			case m.Follow != nil && m.Follow.Gap == "":
				w.method = m.Follow.Method
				return nil
			}
		}

		return errors.Join(err, fmt.Errorf("the worker is not idle: %+v", s))
	})
}
