package demo

import (
	"bufio"
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/internal/sql/sqlopen"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// An assignment is the first line on a worker's standard input, as JSON. Each further line is a command.
type assignment struct {
	Name    string        `json:"name"`
	DB      string        `json:"db"`
	Job     string        `json:"job"`
	Mapping flush.Mapping `json:"mapping"`
	TTL     time.Duration `json:"ttl"`
}

// Commands to a worker.
const (
	// cmdFreeze makes the worker block after reading its next batch, so that the parent can suspend it there. Any
	// later, it might hold SQLite's write lock and block the other workers. It also makes the worker ignore the
	// loss of its lease.
	cmdFreeze = "freeze"
	// cmdResume unblocks the worker.
	cmdResume = "go on"
	// cmdCancelFreeze undoes cmdFreeze.
	cmdCancelFreeze = "never mind"
)

// An event is one line on a worker's standard output.
type event struct {
	Kind  string      `json:"kind"`
	Epoch int64       `json:"epoch,omitempty"`
	Stats flush.Stats `json:"stats,omitzero"`
	Error string      `json:"error,omitempty"`
}

// The kinds of events.
const (
	standsBy  = "stands by" // the worker waits for the lock
	active    = "active"    // the worker has claimed the job
	wrote     = "wrote"     // a batch is in the database, and acknowledged
	freezing  = "freezing"  // the worker has read a batch, and waits to be stopped
	refused   = "refused"   // the database rejected the worker's write
	endedTerm = "ended"     // the worker is no longer active
)

// runWorker runs a worker until ctx is canceled or standard input is closed.
func runWorker(ctx context.Context, app *cli.App) error {
	lines := bufio.NewScanner(app.Stdin)
	if !lines.Scan() {
		return errors.New("demo worker: no assignment")
	}

	var a assignment
	if err := json.Unmarshal(lines.Bytes(), &a); err != nil {
		return fmt.Errorf("demo worker: assignment: %w", err)
	}

	w := &worker{assignment: a, app: app, out: json.NewEncoder(app.Stdout), resumed: make(chan struct{}, 1)}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	go func() { // may run until the process exits, because reading standard input can't be interrupted
		defer cancel()

		for lines.Scan() {
			switch lines.Text() {
			case cmdFreeze:
				w.frozen.Store(true)
			case cmdResume:
				w.release()
			case cmdCancelFreeze:
				w.frozen.Store(false)
				w.release()
			}
		}
	}()
	return w.run(ctx)
}

type worker struct {
	assignment
	app     *cli.App
	resumed chan struct{}
	frozen  atomic.Bool // set from cmdFreeze until the write is rejected; lease loss is ignored meanwhile
	epoch   int64       // the latest epoch; only the engine accesses it

	mu  sync.Mutex
	out *json.Encoder
}

func (w *worker) emit(e event) {
	w.mu.Lock()
	defer w.mu.Unlock()

	_ = w.out.Encode(e) // fails if the parent has exited, in which case this process will too
}

// run runs the flush job, as the active worker or a standby, until ctx is canceled.
func (w *worker) run(ctx context.Context) error {
	db, dialect, err := sqlopen.Open(ctx, "sqlite:"+w.DB)
	if err != nil {
		return err
	}
	defer func() { _ = db.Close() }()

	server, err := w.app.Connect()
	if err != nil {
		return err
	}
	defer server.Close()

	engine, err := w.engine(ctx, server.Conn, db, dialect)
	if err != nil {
		return err
	}

	locks, err := lockkeeper.New(server.Conn, lockkeeper.Config{Prefix: w.app.KeyPrefix(), TTL: w.TTL, Label: w.Name, Logger: cli.WithoutLossWarnings(w.app.Log)})
	if err != nil {
		return err
	}
	defer func() {
		closing, cancel := context.WithTimeout(context.WithoutCancel(ctx), 5*time.Second)
		defer cancel()

		_ = locks.Close(closing) // otherwise the lock expires
	}()

	w.emit(event{Kind: standsBy})
	if err := engine.Run(ctx, locks); ctx.Err() == nil {
		return err
	}

	return nil
}

func (w *worker) engine(ctx context.Context, conn lockkeeper.Conn, db *sql.DB, dialect sqlfence.Dialect) (*flush.Engine, error) {
	mappings := []flush.Mapping{w.Mapping, viewsMapping(w.Job)}
	sink, err := flush.NewSQL(db, dialect, mappings)
	if err != nil {
		return nil, err
	}

	return flush.New(conn, &frozenSink{sink, w}, flush.Config{
		Prefix:   w.app.KeyPrefix(),
		Job:      w.Job,
		Mappings: mappings,
		Interval: 50 * time.Millisecond,
		Label:    w.Name,
		Logger:   w.app.Log,
		Trace: flush.Trace{
			Began: func(epoch int64) {
				w.epoch = epoch
				w.emit(event{Kind: active, Epoch: epoch})
			},
			Read: func(marks int) {
				if marks > 0 { // other batches may contain nothing for the database to reject
					w.freezeIfRequested(ctx)
				}
			},
			Wrote: func(s flush.Stats) {
				if s != (flush.Stats{}) {
					w.emit(event{Kind: wrote, Stats: s})
				}
			},
			Ended: func(err error) { w.reportEnd(ctx, err) },
		},
	})
}

// release unblocks freezeIfRequested.
func (w *worker) release() {
	select {
	case w.resumed <- struct{}{}:
	default:
	}
}

// freezeIfRequested runs between reading a batch and writing it. After cmdFreeze, it blocks so that the parent can
// suspend the process until its lease has expired.
func (w *worker) freezeIfRequested(ctx context.Context) {
	if !w.frozen.Load() {
		return
	}

	select { // drop a release that came before this wait
	case <-w.resumed:
	default:
	}

	w.emit(event{Kind: freezing})
	select {
	case <-w.resumed:
	case <-ctx.Done():
	}
}

// reportEnd reports why the worker is no longer active.
func (w *worker) reportEnd(ctx context.Context, err error) {
	if errors.Is(err, sqlfence.ErrFenced) {
		w.frozen.Store(false)
		w.emit(event{Kind: refused, Epoch: w.epoch, Error: err.Error()})
	}

	why := fmt.Sprint(err)
	if ctx.Err() != nil { // by the signal at the end of the demo
		why = "shutdown requested"
	}

	w.emit(event{Kind: endedTerm, Epoch: w.epoch, Error: why})
	w.emit(event{Kind: standsBy})
}

// A frozenSink writes a frozen worker's batch even after the lease is lost, as a worker with a faulty clock would.
// It is then up to the database to reject the batch.
type frozenSink struct {
	*flush.SQL
	worker *worker
}

// Claim returns a term whose Write ignores cancellation while the worker is frozen.
func (s *frozenSink) Claim(ctx context.Context, job string, holder sqlfence.Holder) (flush.Term, error) {
	term, err := s.SQL.Claim(ctx, job, holder)
	return &frozenTerm{term, s.worker}, err
}

type frozenTerm struct {
	flush.Term
	worker *worker
}

func (t *frozenTerm) Write(ctx context.Context, number int64, rows []flush.Row) error {
	if t.worker.frozen.Load() {
		ctx = context.WithoutCancel(ctx)
	}

	return t.Term.Write(ctx, number, rows)
}

func pause(ctx context.Context, d time.Duration) { _ = cli.Sleep(ctx, d) } // callers check ctx
