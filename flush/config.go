package flush

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/script"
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

	// Batch is how many keys or entries go into one transaction, at most MaxBatch. With 0, the worker begins with
	// DefaultBatchOf(Mappings), and sizes transactions so that they lock rows for about a quarter of a second at most.
	// In both cases, it halves a transaction that times out.
	Batch int

	// Interval is the pause when nothing is left to flush. 0 means DefaultInterval.
	Interval time.Duration

	// MaxParked is the largest share of a mapping's keys, from 0 to 1, that one pass may park.
	// If more keys than that can't be written, and more than 20, the mapping is paused instead.
	// That does not apply to a mapping that has proved right since its last edit, with over 20 more written rows than parked ones.
	// 0 means DefaultMaxParked. With 1, no mapping is paused for this reason.
	MaxParked float64

	// AdoptDatabase allows the job another database than before, such as a new one or a copy. Without it,
	// the process refuses to work, because its URL may be wrong. If the database lacks changes that
	// were written, the mappings without Take write all their keys again.
	AdoptDatabase bool

	// AcceptEmpty lets the job go on by itself when Redis has lost its data or has gone back in time, so that the keys
	// that the application writes afterwards replace their rows. Without it, the job halts: see ErrEmptied.
	AcceptEmpty bool

	// AcceptRestored lets the mappings with Take go on by themselves after a restore, as Engine.AcceptRestored does. Entries
	// that are back in Redis are then written twice. Without it, these mappings halt: see ErrRestored.
	AcceptRestored bool

	// Label is the name of this process in the status; "" means the host name and the
	// process ID.
	Label string

	// Logger gets messages about terms, parked keys and errors. nil logs nothing.
	Logger *slog.Logger

	// Trace is called at steps of the engine, in its goroutine.
	Trace Trace
}

// The defaults of a Config.
const (
	DefaultBatch     = 500
	DefaultInterval  = time.Second
	DefaultMaxParked = 0.05
)

// DefaultBatchOf returns DefaultBatch, or four times as much if all mappings take entries into tables. An entry is
// so little work that a smaller transaction spends much of its time on the commit.
func DefaultBatchOf(mappings []Mapping) int {
	if len(mappings) == 0 || slices.ContainsFunc(mappings, func(m Mapping) bool { return !m.Take || m.isCustom() }) {
		return DefaultBatch
	}
	return 4 * DefaultBatch
}

// MaxBatch is the largest Config.Batch. A Lua script can pass on only so many arguments.
const MaxBatch = 5000

func (c Config) withDefaults() Config {
	c.Batch = cmp.Or(c.Batch, DefaultBatchOf(c.Mappings))
	c.Interval = cmp.Or(c.Interval, DefaultInterval)
	c.MaxParked = cmp.Or(c.MaxParked, DefaultMaxParked)
	c.Label = cmp.Or(c.Label, script.DefaultLabel())
	c.Logger = cmp.Or(c.Logger, slog.New(slog.DiscardHandler))
	return c
}

// check returns everything that is wrong with the config, joined, or nil.
func (c *Config) check() error {
	errs := []error{checkJob(c.Job)}
	if c.Batch < 1 || c.Batch > MaxBatch {
		errs = append(errs, fmt.Errorf("flush: batch of %d keys: it must be 1 to %d", c.Batch, MaxBatch))
	}
	if c.Interval < 0 {
		errs = append(errs, fmt.Errorf("flush: interval %s: it can't be negative", c.Interval))
	}
	if !(c.MaxParked >= 0 && c.MaxParked <= 1) {
		errs = append(errs, fmt.Errorf("flush: max parked %v: it is a share from 0 to 1", c.MaxParked))
	}
	if len(c.Mappings) == 0 {
		errs = append(errs, errors.New("flush: no mappings"))
	}
	return errors.Join(append(errs, errors.Join(checkEach(c.Mappings)...), CheckMappings(c.Mappings))...)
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

// A TransactionTrace is a transaction that has ended. A batch is one, unless it would take too long, or a row is
// refused or busy.
type TransactionTrace struct {
	Took   time.Duration
	Err    error            // if it is not nil, no row was written
	Tables map[string]Stats // by table, with Upserts, Deletes, Taken and Dropped alone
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

	Taken   int `json:"taken,omitempty"`   // of Upserts, the entries that have left Redis
	Dropped int `json:"dropped,omitempty"` // values without a row that NoRowDrop has forgotten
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
	s.Taken += o.Taken
	s.Dropped += o.Dropped
}

// A Progress says how far a long operation is.
type Progress struct {
	Table string  // the table of the current mapping
	Done  int     // keys that were looked at
	Share float64 // of all the work, from 0 to 1, as an estimate; negative if unknown, as on a Redis Cluster
}
