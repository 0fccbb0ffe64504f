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
	"sync/atomic"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/adapters/goredisconn"
	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/internal/store"
	"github.com/lockkeeper/lockkeeper/lab/rig"
	"github.com/lockkeeper/lockkeeper/lab/rig/database"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// asWorker is the environment variable that makes this program a worker.
const asWorker = "LOCKKEEPER_FLUSHBENCH_WORKER"

// The tasks of a worker.
const (
	doFlush = "flush" // flush until no key is dirty
	doLoad  = "load"  // fill an emptied Redis from the rows
	doRows  = "rows"  // write the same rows one by one, each in its own transaction
	doBulk  = "bulk"  // write the same rows in the fastest way of the database

	doScan   = "scan"   // flush keys without marks, until the first scan has ended
	doFollow = "follow" // the same, and follow their changes afterwards
	doStream = "stream" // flush a stream with large entries

	doTake    = "take"    // flush a buffer into a table
	doSQL     = "sql"     // flush it with a statement for each entry
	doBatches = "batches" // empty it with a loop that writes many entries at a time
	doSingles = "singles" // empty it with a loop that writes one entry at a time
)

// An order is the first line of a worker's input. The worker answers when it is ready, begins its
// task at the next line, and answers with the result.
type order struct {
	Do      string           `json:"do"`
	Kind    sqlfence.Dialect `json:"kind"`
	URL     string           `json:"url"`
	Redis   string           `json:"redis"` // for a cluster, its addresses with commas
	Rows    int              `json:"rows"`
	Buffer  buffer           `json:"buffer"`
	Edition int              `json:"edition"`
	Batch   int              `json:"batch"`
	Within  time.Duration    `json:"within"`  // doRows and doSingles end after this time, even if rows are left
	Profile string           `json:"profile"` // the file for a CPU profile; "" for none
}

// A result is a worker's last answer.
type result struct {
	Error string        `json:"error,omitempty"`
	Rows  int           `json:"rows"`
	Took  time.Duration `json:"took"`
	CPU   time.Duration `json:"cpu"`
	Peak  int64         `json:"peak"` // bytes of memory

	Trips  int64  `json:"trips"`  // round trips to Redis
	Method string `json:"method"` // with which doFollow follows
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
	w := &worker{heard: lines, say: json.NewEncoder(os.Stdout)}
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
	ended   time.Time // of the work, if the worker has heard of that later
	method  string
	trips   atomic.Int64
}

func (w *worker) run(ctx context.Context) error {
	db, err := database.Open(w.URL)
	if err != nil {
		return err
	}
	defer func() { _ = db.Close() }() // committed rows stay
	switch w.Do {
	case doFlush:
		return w.flush(ctx, db, players())
	case doScan, doFollow:
		return w.flush(ctx, db, unmarkedPlayers(w.Do == doFollow))
	case doStream:
		return w.flush(ctx, db, largeStreams())
	case doTake, doSQL:
		return w.flush(ctx, db, w.Buffer.mappings(w.Do == doSQL))
	case doBatches:
		return w.runLoop(ctx, db, w.Batch)
	case doSingles:
		return w.runLoop(ctx, db, 1)
	case doLoad:
		return w.loadRows(ctx, db)
	case doRows:
		return w.rowByRow(ctx, db)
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
	r := result{Rows: rows, Took: time.Since(w.started), CPU: rig.OwnCPU() - w.cpu, Peak: rig.PeakMemory(), Trips: w.trips.Load(), Method: w.method}
	if !w.ended.IsZero() {
		r.Took = w.ended.Sub(w.started)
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

// flush runs an engine as lockkeeper flush run does, with election and fence.
func (w *worker) flush(ctx context.Context, db *sql.DB, mappings []flush.Mapping) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	rdb := newClient(w.Redis, &w.trips)
	defer func() { _ = rdb.Close() }() // all requests have ended
	conn := goredisconn.New(rdb)
	log := slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelWarn}))
	sink, err := flush.NewSQL(db, w.Kind, mappings)
	if err != nil {
		return err
	}
	sink.Codes(store.ErrorCode)
	flushed := make(chan struct{})
	rows := 0
	if w.Rows == 0 {
		close(flushed)
	}
	engine, err := flush.New(conn, sink, flush.Config{
		Job: job, Mappings: mappings, Batch: w.Batch, Label: ownLabel(), Logger: log,
		// The default pause after the first pass, which finds no mark yet, would make two scans seem more alike.
		Interval: map[string]time.Duration{doScan: 50 * time.Millisecond}[w.Do],
		Trace: flush.Trace{Wrote: func(s flush.Stats) {
			if rows += s.Upserts; rows >= w.Rows && rows-s.Upserts < w.Rows {
				close(flushed)
			}
		}},
	})
	if err != nil {
		return err
	}
	locks, err := lockkeeper.New(conn, lockkeeper.Config{Logger: log})
	if err != nil {
		return err
	}
	if err := errors.Join(rdb.Ping(ctx).Err(), db.PingContext(ctx)); err != nil {
		return err
	}
	if err := w.begin(); err != nil {
		return err
	}
	ran := make(chan error, 1)
	go func() { ran <- engine.Run(ctx, locks) }()
	select {
	case <-flushed:
		if err = w.awaitFirstScan(ctx); err == nil {
			err = w.end(w.Rows)
		}
	case err = <-ran:
		return err
	}
	cancel()
	<-ran
	return errors.Join(err, locks.Close(context.WithoutCancel(ctx)))
}
