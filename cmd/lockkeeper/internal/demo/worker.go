package demo

import (
	"bufio"
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/internal/store"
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
	// cmdFreeze makes the worker wait after it has read the next batch, so that the parent can stop the
	// process there. A moment later, the worker could have SQLite's write lock, and would block all others.
	// From this command on, the worker ignores the loss of its lease.
	cmdFreeze = "freeze"
	// cmdGoOn ends the wait.
	cmdGoOn = "go on"
	// cmdNeverMind revokes cmdFreeze.
	cmdNeverMind = "never mind"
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
	refused   = "refused"   // the database has refused the worker's write
	endedTerm = "ended"     // the worker is no longer active
)

// runWorker runs a worker process until ctx or its standard input ends.
func runWorker(ctx context.Context, app *cli.App) error {
	lines := bufio.NewScanner(app.Stdin)
	if !lines.Scan() {
		return errors.New("demo worker: no assignment")
	}

	var a assignment
	if err := json.Unmarshal(lines.Bytes(), &a); err != nil {
		return fmt.Errorf("demo worker: assignment: %w", err)
	}

	w := &worker{assignment: a, app: app, log: app.Log, out: json.NewEncoder(app.Stdout), goOn: make(chan struct{}, 1)}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	go func() { // until the process ends, because a read of standard input can't be interrupted
		defer cancel()

		for lines.Scan() {
			switch lines.Text() {
			case cmdFreeze:
				w.frozen.Store(true)
			case cmdGoOn:
				w.release()
			case cmdNeverMind:
				w.frozen.Store(false)
				w.release()
			}
		}
	}()
	return w.run(ctx)
}

type worker struct {
	assignment
	app    *cli.App
	log    *slog.Logger
	goOn   chan struct{}
	frozen atomic.Bool // from cmdFreeze to the refused write; the worker then ignores the loss of its lease
	epoch  int64       // of the last term; only the engine uses it

	mu  sync.Mutex
	out *json.Encoder
}

func (w *worker) tell(e event) {
	w.mu.Lock()
	defer w.mu.Unlock()

	_ = w.out.Encode(e) // fails if the parent has ended; then this process soon ends too
}

// run stands by and works until ctx ends.
func (w *worker) run(ctx context.Context) error {
	db, dialect, err := store.Open(ctx, "sqlite:"+w.DB)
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

	locks, err := lockkeeper.New(server.Conn, lockkeeper.Config{Prefix: w.app.KeyPrefix(), TTL: w.TTL, Label: w.Name, Logger: cli.WithoutLossWarnings(w.log)})
	if err != nil {
		return err
	}

	defer func() {
		closing, cancel := context.WithTimeout(context.WithoutCancel(ctx), 5*time.Second)
		defer cancel()

		_ = locks.Close(closing) // otherwise the lock expires
	}()

	w.tell(event{Kind: standsBy})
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
		Logger:   w.log,
		Trace: flush.Trace{
			Began: func(epoch int64) {
				w.epoch = epoch
				w.tell(event{Kind: active, Epoch: epoch})
			},
			Read: func(marks int) {
				if marks > 0 { // other batches may have nothing that the database could refuse
					w.freezeIfTold(ctx)
				}
			},
			Wrote: func(s flush.Stats) {
				if s != (flush.Stats{}) {
					w.tell(event{Kind: wrote, Stats: s})
				}
			},
			Ended: func(err error) { w.ended(ctx, err) },
		},
	})
}

// release ends the wait of freezeIfTold.
func (w *worker) release() {
	select {
	case w.goOn <- struct{}{}:
	default:
	}
}

// freezeIfTold runs between reading a batch and writing it. After cmdFreeze it waits there: the parent stops
// the process, and continues it after the lease has expired.
func (w *worker) freezeIfTold(ctx context.Context) {
	if !w.frozen.Load() {
		return
	}

	select { // drop a release that came before this wait
	case <-w.goOn:
	default:
	}

	w.tell(event{Kind: freezing})
	select {
	case <-w.goOn:
	case <-ctx.Done():
	}
}

// ended tells why a term is over.
func (w *worker) ended(ctx context.Context, err error) {
	if errors.Is(err, sqlfence.ErrFenced) {
		w.frozen.Store(false)
		w.tell(event{Kind: refused, Epoch: w.epoch, Error: err.Error()})
	}

	why := fmt.Sprint(err)
	if ctx.Err() != nil { // by the signal at the end of the demo
		why = "shutdown requested"
	}

	w.tell(event{Kind: endedTerm, Epoch: w.epoch, Error: why})
	w.tell(event{Kind: standsBy})
}

// A frozenSink writes the batch of a frozen worker even if the lease is lost, as with a wrong clock. So the
// database has to refuse the batch.
type frozenSink struct {
	*flush.SQL
	worker *worker
}

// Claim returns a term with this Write.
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
