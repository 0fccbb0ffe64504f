package flush

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/internal/script"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// Config says what an Engine flushes and how.
type Config struct {
	// Job is the name of the job, and part of its keys, its election and its claim in the
	// database. All processes of a job use the same name. 1 to 200 bytes, no braces or spaces.
	Job string

	// Prefix is the prefix of the keys on Redis. It must be that of the lock client; ""
	// means lockkeeper.DefaultPrefix.
	Prefix string

	// Mappings say which keys become which rows; at least one.
	Mappings []Mapping

	// Batch is how many keys go into one transaction. 0 means 500; at most 5,000.
	Batch int

	// Interval is the pause when nothing is left to flush. 0 means a second.
	Interval time.Duration

	// MaxParked is the largest share of a mapping's keys, from 0 to 1, that one pass may park.
	// If more keys than that can't be written, and more than 20, the mapping is paused instead.
	// 0 means 0.05. With 1, no mapping is paused for this reason.
	MaxParked float64

	// AdoptDatabase allows the job another database than before, such as a new one. Without it,
	// the process refuses to work, because its URL may be wrong. The new database lacks the
	// rows of the old one until Engine.Resync.
	AdoptDatabase bool

	// AcceptEmpty lets the job go on by itself when Redis has lost its data, so that the keys that the
	// application writes afterwards replace their rows. Without it, the job holds: see ErrEmptied.
	AcceptEmpty bool

	// Label is the name of this process in the status; "" means the host name and the
	// process ID.
	Label string

	// Logger gets messages about terms, parked keys and errors. nil logs nothing.
	Logger *slog.Logger

	// Trace is called at steps of the engine, in its goroutine.
	Trace Trace
}

// A Trace is called at steps of an engine. Each function may be nil. The engine waits
// until it returns.
type Trace struct {
	Began func(epoch int64)  // a term began: the job is claimed
	Read  func(keys int)     // a batch was read and is about to be written
	Wrote func(Stats)        // a batch was written and acknowledged
	Ended func(reason error) // the term is over

	Transaction func(TransactionTrace) // a transaction of the database has ended
}

// A TransactionTrace is a transaction that has ended. A batch is one, unless the database refuses a row.
type TransactionTrace struct {
	Took   time.Duration
	Err    error            // if it is not nil, no row was written
	Tables map[string]Stats // by table, with Upserts and Deletes alone
}

// Stats count the work of a batch or a pass.
type Stats struct {
	Keys    int `json:"keys"`    // marks that were read
	Upserts int `json:"upserts"` // rows that were set
	Deletes int `json:"deletes"` // rows that were deleted
	Parked  int `json:"parked"`  // keys that can't be flushed
	Held    int `json:"held"`    // keys that were put aside
	Missing int `json:"missing"` // changed keys that no longer existed, and whose rows were kept
	Changed int `json:"changed"` // keys that changed again during the write, and stay marked
}

// Add adds the counts of o.
func (s *Stats) Add(o Stats) {
	s.Keys += o.Keys
	s.Upserts += o.Upserts
	s.Deletes += o.Deletes
	s.Parked += o.Parked
	s.Held += o.Held
	s.Missing += o.Missing
	s.Changed += o.Changed
}

// count counts a row.
func (s *Stats) count(row *Row) {
	switch {
	case row.Delete:
		s.Deletes++
	case row.Values != nil:
		s.Upserts++
	default:
		s.Upserts += len(row.Children)
	}
}

// An Engine flushes one job. It is safe for concurrent use, except that Run may be called
// only once at a time.
type Engine struct {
	conn    lockkeeper.Conn
	sink    Sink
	cfg     Config
	keys    Keys
	routes  []*route
	layout  *layout
	ledger  *ledger.Ledger
	dialect script.Dialect
	self    self

	observes bool // it has no mappings, and no sink
}

// New makes an engine that reads from conn and writes to sink. It sends nothing. The sink needs the
// same mappings and columns, in any order. The error lists everything that is wrong with the
// config.
func New(conn lockkeeper.Conn, sink Sink, cfg Config) (*Engine, error) {
	if conn == nil || sink == nil {
		return nil, errors.New("flush: nil Conn or Sink")
	}
	cfg = cfg.withDefaults()
	errs := []error{checkJob(cfg.Job)}
	if cfg.Batch < 1 || cfg.Batch > MaxBatch {
		errs = append(errs, fmt.Errorf("flush: batch of %d keys: it must be 1 to %d", cfg.Batch, MaxBatch))
	}
	if cfg.Interval < 0 {
		errs = append(errs, fmt.Errorf("flush: interval %s: it can't be negative", cfg.Interval))
	}
	if !(cfg.MaxParked >= 0 && cfg.MaxParked <= 1) {
		errs = append(errs, fmt.Errorf("flush: max parked %v: it is a share from 0 to 1", cfg.MaxParked))
	}
	if len(cfg.Mappings) == 0 {
		errs = append(errs, errors.New("flush: no mappings"))
	}
	var routes []*route
	for i := range cfg.Mappings {
		r, err := newRoute(&cfg.Mappings[i], i)
		errs = append(errs, err)
		routes = append(routes, r)
	}
	errs = append(errs, checkTables(cfg.Mappings))
	if err := errors.Join(errs...); err != nil {
		return nil, err
	}
	if s, ok := sink.(interface{ fits([]*route) error }); ok { // a *SQL, or a type that embeds one
		if err := s.fits(routes); err != nil {
			return nil, err
		}
	}
	return newEngine(conn, sink, cfg, routes), nil
}

func newEngine(conn lockkeeper.Conn, sink Sink, cfg Config, routes []*route) *Engine {
	k := KeysOf(cfg.Prefix, cfg.Job)
	e := &Engine{conn: conn, sink: sink, cfg: cfg, keys: k, routes: routes, layout: newLayout(k, routes)}
	e.self.kick = make(chan struct{}, 1)
	e.ledger = &ledger.Ledger{Eval: e.eval, Keys: ledger.Keys{
		Dirty: k.Dirty, Versions: k.Versions, Clock: k.Clock, Changed: k.Changed, Deleted: k.Deleted, Parked: k.Parked,
		Waiting: k.Waiting, Epoch: k.Epoch, Control: k.Control, Digests: k.Digests, Held: k.Held,
		Witness: func(slot uint16) string { return e.keyInSlot(slot, "lk-witness") },
	}}
	return e
}

// MaxBatch is the largest Config.Batch. A Lua script can pass on only so many arguments.
const MaxBatch = 5000

func (c Config) withDefaults() Config {
	if c.Batch == 0 {
		c.Batch = 500
	}
	if c.Interval == 0 {
		c.Interval = time.Second
	}
	if c.MaxParked == 0 {
		c.MaxParked = 0.05
	}
	if c.Label == "" {
		host, _ := os.Hostname() // an unknown host name is no reason to fail
		c.Label = fmt.Sprintf("%s/%d", host, os.Getpid())
	}
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	return c
}

// checkTables refuses two mappings for one table, because chance would decide which of them
// writes a row. It also refuses a mapping that would never get a key.
func checkTables(mappings []Mapping) error {
	var errs []error
	used := make(map[string]string)
	for i := range mappings {
		m := &mappings[i]
		table := strings.ToLower(m.Table)
		if other, taken := used[table]; taken {
			errs = append(errs, fmt.Errorf("flush: mapping of %q: the table %s is already that of %q", m.Keys, m.Table, other))
		}
		used[table] = m.Keys
		for i := range mappings[:i] {
			if mappings[i].Covers(m) {
				errs = append(errs, fmt.Errorf("flush: mapping of %q: no key is left for it: all fit %q, which comes before it", m.Keys, mappings[i].Keys))
			}
		}
	}
	return errors.Join(errs...)
}

// A Session is one term of an engine: from its claim until the next claim. Only one goroutine
// may use it.
type Session struct {
	engine *Engine
	term   Term
	number int64 // of the last transaction

	paused  map[string]bool          // tables of paused mappings, as far as this session knows
	tries   map[string]int           // failed attempts by row, see patience
	tally   map[string]*tally        // counts of this pass, by table
	warned  map[*column]bool         // columns whose values seem to be times in another unit, and were logged
	retryAt map[string]time.Time     // when a paused mapping is tried again, by table
	retryIn map[string]time.Duration // the length of that pause, by table
	freed   time.Time                // when waiting marks were last brought back
	again   bool                     // the next pass is due at once
	failed  bool                     // the last pass failed

	unconfirmed []*receipt // with digests, and without an answer of Redis, see confirmAgain
	probed      uint16     // the slot whose witness was probed last

	parksLate bool // an acknowledgement that parks keys got no answer, and may still run after their entries are written
}

// A tally counts the keys of one mapping in a pass.
type tally struct {
	keys, parked, waits int

	names []string // of parked keys that may have been parked before the pass
	since int64    // when the pass met the first key of the mapping, in microseconds of Redis's clock
}

// Begin claims the job before anything is read: first in the database, which counts the
// epochs, and then on Redis, so that only this term can acknowledge.
func (e *Engine) Begin(ctx context.Context, holder sqlfence.Holder) (*Session, error) {
	if e.observes {
		return nil, errObserver
	}
	c, err := e.bindDatabase(ctx, e.sink)
	if err != nil {
		return nil, err
	}
	term, err := e.claim(ctx, e.sink, holder)
	if err != nil {
		return nil, err
	}
	if err := e.adoptMappings(ctx, c); err != nil {
		return nil, err
	}
	e.cfg.Logger.Info("term began", "job", e.cfg.Job, "epoch", term.Epoch())
	if e.cfg.Trace.Began != nil {
		e.cfg.Trace.Began(term.Epoch())
	}
	// The transactions of a term are numbered from a random start. Otherwise, after both the
	// database and Redis have lost the epoch, row versions could repeat those of an older term.
	number := rand.Int64N(1 << (epochShift - 1))
	return &Session{engine: e, term: term, number: number, tries: make(map[string]int), warned: make(map[*column]bool), freed: time.Now(),
		retryAt: make(map[string]time.Time), retryIn: make(map[string]time.Duration)}, nil
}

// claim claims the job in the database, and installs the epoch of the claim on Redis.
func (e *Engine) claim(ctx context.Context, sink Sink, holder sqlfence.Holder) (Term, error) {
	term, err := sink.Claim(ctx, e.cfg.Job, holder)
	if err != nil {
		return nil, err
	}
	for {
		epoch := term.Epoch()
		stands, err := e.install(ctx, epoch)
		if err != nil {
			return nil, err
		}
		if stands == 0 {
			return term, nil
		}
		// Redis has an epoch that is not smaller: the database was restored from a backup, or
		// is new.
		e.cfg.Logger.Warn("the database's epoch is behind; raised", "job", e.cfg.Job, "database", epoch, "redis", stands)
		if err := term.RaiseEpoch(ctx, stands); err != nil {
			return nil, err
		}
	}
}

// Epoch returns the session's epoch.
func (s *Session) Epoch() int64 { return s.term.Epoch() }

// install sets the epoch on Redis and returns 0. If Redis has one that is not smaller, it returns that.
func (e *Engine) install(ctx context.Context, epoch int64) (int64, error) {
	reply, err := e.eval(ctx, epochScript, []string{e.keys.Epoch}, formatInt(epoch))
	if err != nil {
		return 0, err
	}
	if reply == int64(1) {
		return 0, nil
	}
	text, _ := reply.(string)
	stands, err := strconv.ParseInt(text, 10, 64)
	if err != nil || stands <= 0 {
		return 0, fmt.Errorf("flush: the key %s has %q, which is no epoch", e.keys.Epoch, text)
	}
	return stands, nil
}

// Pass flushes until no key is dirty, and returns what it did. It stops at the first error.
// An error that matches sqlfence.ErrFenced or ErrSteppedDown ends the session, and the
// caller should release the lease. An error that matches ErrPaused means that an operator has paused
// the job, that a load runs, or that the job holds (ErrEmptied). Keys that were not flushed stay marked.
func (s *Session) Pass(ctx context.Context) (Stats, error) { return s.pass(ctx, ctx) }

// pass is Pass, but also ends between two batches when ctx ends.
func (s *Session) pass(ctx, work context.Context) (Stats, error) {
	s.again = false
	if !s.failed { // a pass after a failed one meets the same keys, and continues its counts
		s.tally = make(map[string]*tally)
	}
	stats, err := s.batches(ctx, work)
	s.failed = err != nil && !errors.Is(err, ErrPaused)
	return stats, err
}

// batches reads and writes batches. While it writes one, it acknowledges the batch before, and
// then reads the next one.
func (s *Session) batches(ctx, work context.Context) (Stats, error) {
	var total Stats
	var written *receipt // of the batch before
	var stops error
	if err := s.confirmAgain(work, &total); err != nil {
		return total, err
	}
	b, err := s.readBatch(work, nil)
	if err == nil {
		err = s.settle(work, b.page)
	}
	for err == nil && ctx.Err() == nil {
		if len(b.marks) == 0 && written != nil {
			// Marks may have moved up since this batch was read: look again after the acknowledgement.
			if err = s.confirm(work, written, &total); err == nil {
				b, err = s.readBatch(work, nil)
			}
			written = nil
			continue
		}
		if stops = b.stops; stops != nil || len(b.marks) == 0 {
			break
		}
		ahead := s.readAhead(work, written, b)
		receipt, failed := s.store(work, b)
		next, unread := ahead.wait()
		err = errors.Join(failed, s.confirmed(written, &total), unread)
		b, written = next, receipt
		if b == nil {
			break
		}
	}
	// A written batch is acknowledged, even if something else has failed.
	if err = errors.Join(err, s.confirm(work, written, &total)); err == nil {
		err = stops
	}
	return total, err
}
