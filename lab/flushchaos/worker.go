package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/adapters/goredisconn"
	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/lab/rig"
	"github.com/lockkeeper/lockkeeper/lab/rig/database"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// asWorker is the environment variable that makes this program, or its test, a worker.
const asWorker = "LOCKKEEPER_FLUSHCHAOS_WORKER"

// ttl is the TTL of the workers' lock.
const ttl = time.Second

// passEvery is the pause of a worker that has nothing to flush.
const passEvery = 50 * time.Millisecond

// An assignment is the first line of a worker's input. Each line after it is a command.
type assignment struct {
	Name    string           `json:"name"`
	Redis   access           `json:"redis"`
	Takes   bool             `json:"takes"`
	Follows bool             `json:"follows"`
	Kind    sqlfence.Dialect `json:"kind"`
	URL     string           `json:"url"`
	Deaf    bool             `json:"deaf"`  // while it is frozen, it does not notice the loss of its lease
	Plant   string           `json:"plant"` // the bug, or ""
	Edit    edit             `json:"edit"`
	Load    flush.Prefer     `json:"load"` // if it is set, the process loads Redis instead of flushing
}

// Commands to a deaf worker.
const (
	freezeWrite = "freeze before the next write"
	freezeAck   = "freeze before the next acknowledgement"
	goOn        = "go on"
	neverMind   = "never mind"
)

// loseCommit is a command to any worker.
const loseCommit = "lose the answer to the next commit"

// An event is a line of a worker's output.
type event struct {
	Kind  string      `json:"kind"`
	Epoch int64       `json:"epoch,omitempty"`
	Stats flush.Stats `json:"stats,omitzero"`
	Table string      `json:"table,omitempty"`
	Error string      `json:"error,omitempty"`
}

// The kinds of events.
const (
	began      = "began"       // the worker has claimed the job
	wrote      = "wrote"       // a batch is written and acknowledged
	wroteFirst = "wrote first" // the same, for a batch that was read before the frozen one
	freezing   = "freezing"    // the worker is ready to be stopped
	refusedDB  = "refused"     // the database has refused a stale write
	refusedAck = "refused ack" // Redis has refused a stale acknowledgement
	ended      = "ended"       // the worker's term is over
	lostCommit = "lost commit" // the worker has obeyed loseCommit
	loading    = "loading"     // a load has written some keys of a table
)

type worker struct {
	assignment
	log    *slog.Logger
	resume chan struct{}

	// The latest freeze command, or "". The worker is deaf from the command until the stale write is
	// refused.
	frozen atomic.Value

	// open counts the batches of this pass that were read and not yet reported as written, and first
	// those of them that were read before the frozen one. Only the engine's goroutine uses them.
	reported struct{ open, first int }

	engine *flush.Engine
	rdb    redis.UniversalClient

	losesCommit atomic.Bool

	mu  sync.Mutex
	say *json.Encoder
}

func (w *worker) tell(e event) {
	w.mu.Lock()
	defer w.mu.Unlock()

	_ = w.say.Encode(e) // fails only if the parent has ended
}

// work is the main function of a worker. The worker ends with its input.
func work(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	w := &worker{log: slog.New(slog.NewTextHandler(os.Stderr, nil)), resume: make(chan struct{}, 1), say: json.NewEncoder(os.Stdout)}
	w.frozen.Store("")
	assigned := make(chan error, 1)
	go func() { // ends with the process
		first := true
		rig.ReadLines(os.Stdin, func(line []byte) {
			if first {
				first = false
				assigned <- json.Unmarshal(line, &w.assignment)
				return
			}

			w.hear(line)
		})
		cancel()
	}()
	select {
	case err := <-assigned:
		if err != nil {
			return err
		}
	case <-ctx.Done():
		return errors.New("no assignment")
	}

	return w.run(ctx)
}

func (w *worker) hear(line []byte) {
	var command string
	_ = json.Unmarshal(line, &command) // other lines are ignored
	switch command {
	case freezeWrite, freezeAck:
		w.frozen.Store(command)
	case neverMind:
		w.frozen.Store("")
		w.letGo()
	case loseCommit:
		w.losesCommit.Store(true)
	case goOn:
		w.letGo()
	}
}

func (w *worker) letGo() {
	select {
	case w.resume <- struct{}{}:
	default:
	}
}

func (w *worker) isFrozen() bool { return w.frozen.Load() != "" }

// freeze waits if the parent has told the worker to freeze at this place. The parent stops the process,
// and resumes it when another worker is active.
func (w *worker) freeze(at string) {
	if w.frozen.Load() != at {
		return
	}

	select { // discards a command that came too late for the last freeze
	case <-w.resume:
	default:
	}

	w.reported.first = w.reported.open - 1
	w.tell(event{Kind: freezing})
	<-w.resume
}

func (w *worker) run(ctx context.Context) error {
	db, err := database.Open(w.URL)
	if err != nil {
		return err
	}

	defer func() { _ = db.Close() }() // committed rows stay

	w.rdb = w.Redis.newClient()
	defer func() { _ = w.rdb.Close() }() // all requests have ended

	conn := goredisconn.New(w.rdb)
	sink, err := flush.NewSQL(db, w.Kind, w.config().Mappings)
	if err != nil {
		return err
	}

	w.engine, err = flush.New(conn, &watched{sink, w}, w.config())
	if err != nil {
		return err
	}

	if w.Load != "" {
		return w.loadUntilKilled(ctx, sink)
	}

	locks, err := lockkeeper.New(conn, lockkeeper.Config{TTL: ttl, Label: w.Name, Logger: w.log, Sentinel: w.Redis.sentinelConfig()})
	if err != nil {
		return err
	}

	if w.Deaf {
		err = w.standDeaf(ctx, locks)
	} else {
		err = w.engine.Run(ctx, locks)
	}

	if ctx.Err() == nil {
		return fmt.Errorf("gave up: %w", err)
	}

	closing, cancel := context.WithTimeout(context.WithoutCancel(ctx), 5*time.Second)
	defer cancel()

	_ = locks.Close(closing) // leases that are left expire
	return nil
}

func (w *worker) config() flush.Config {
	mappings, batch := w.Edit.editedMappings(), 100
	if w.Takes {
		mappings, batch = takeMappings(), 1000
	}

	if w.Plant == plantNoOrder {
		for i := range mappings {
			mappings[i].After = nil
		}
	}

	if w.Follows {
		mappings = followMappings()
	}

	interval := passEvery
	if w.Edit.AddsIdleMappings {
		mappings = append(mappings, idleMappings()...)
		interval = idleInterval
	}

	return flush.Config{
		Job: job, Mappings: mappings, Batch: batch, Interval: interval, MaxParked: 1, Label: w.Name, Logger: w.log,
		Trace: flush.Trace{
			Began: func(epoch int64) { w.tell(event{Kind: began, Epoch: epoch}) },
			Read:  func(int) { w.reported.open++ },
			Wrote: w.wrote,
			Ended: func(error) { w.tell(event{Kind: ended}) },
		},
	}
}

// wrote reports batches in the order in which they were read.
func (w *worker) wrote(s flush.Stats) {
	kind := wrote
	if w.reported.first > 0 {
		w.reported.first--
		kind = wroteFirst
	}

	w.reported.open--
	w.tell(event{Kind: kind, Stats: s})
}

// standDeaf stands for election like flush.Engine.Run. But while the worker is frozen, the context of its
// work does not end with the lease, as if the worker's clock were wrong.
func (w *worker) standDeaf(ctx context.Context, locks *lockkeeper.Client) error {
	election := locks.Election(flush.LockName(job))
	for ctx.Err() == nil {
		err := election.Run(ctx, w.leadDeaf)
		if ctx.Err() == nil {
			w.log.Warn("term failed", "error", err)
			_ = pause(ctx, time.Second) // the loop checks ctx
		}
	}

	return ctx.Err()
}

func (w *worker) leadDeaf(ctx context.Context, lease *lockkeeper.Lease) error {
	work, cancel := context.WithCancelCause(context.WithoutCancel(ctx))
	defer cancel(nil)

	stop := context.AfterFunc(ctx, func() {
		if !w.isFrozen() {
			cancel(context.Cause(ctx))
		}
	})
	defer stop()

	session, err := w.engine.Begin(work, lease)
	if err != nil {
		return err
	}

	for ctx.Err() == nil || w.isFrozen() {
		w.reported.open, w.reported.first = 0, 0
		if _, err = session.Pass(work); err == nil {
			_ = pause(ctx, passEvery) // the loop checks ctx
			continue
		}

		if errors.Is(err, sqlfence.ErrFenced) {
			w.refused(session, err)
			break
		}

		w.log.Warn("pass failed; trying again", "error", err)
		if work.Err() != nil || errors.Is(err, flush.ErrSteppedDown) {
			break
		}

		_ = pause(ctx, 100*time.Millisecond)
	}

	w.tell(event{Kind: ended, Epoch: session.Epoch()})
	return err
}

func (w *worker) refused(session *flush.Session, err error) {
	beforeAck := w.frozen.Swap("") == freezeAck
	kind := refusedAck
	var fenced *sqlfence.FencedError
	// The database may refuse the next batch at the same time. Then the error contains both refusals.
	if errors.As(err, &fenced) && !(beforeAck && strings.Contains(err.Error(), "Redis has epoch")) {
		kind = refusedDB
	}

	w.tell(event{Kind: kind, Epoch: session.Epoch(), Error: err.Error()})
}
