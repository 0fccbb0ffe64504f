package flush

import (
	"context"
	"errors"
	"fmt"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// A Sink is a database that takes batches. NewSQL makes one; the engine's tests have
// another, in memory.
type Sink interface {
	// Check returns nil if the database can be reached and claimed. Otherwise the process
	// does not stand for election.
	Check(ctx context.Context) error

	// Claim gives the job to the holder. From now on, only its batches are accepted.
	Claim(ctx context.Context, job string, holder sqlfence.Holder) (Term, error)

	// Class says what an error of Term.Write means for the rows of the batch.
	Class(err error) Class
}

// A Term is the time in which one holder may write.
type Term interface {
	// Epoch is the term's number in the database. It only grows.
	Epoch() int64

	// RaiseEpoch gives the term an epoch above seen.
	RaiseEpoch(ctx context.Context, seen int64) error

	// Write writes a batch in one transaction, whose last statement checks that the term
	// is still valid. If it is not, nothing is written and the error matches
	// sqlfence.ErrFenced. After any other error, the batch may have been written. The
	// number orders the batches of a term.
	Write(ctx context.Context, number int64, rows []Row) error
}

// A Class says what an error of the database means for the rows of a batch.
type Class int

// The classes. An error that matches sqlfence.ErrFenced has none.
const (
	Transient    Class = iota // write the same rows again later: a broken connection, a deadlock, a full disk
	BadRow                    // one of the rows can't be written: find it, and park it
	BadReference              // one of the rows refers to a missing row, which may still come
	BadSchema                 // no row of the table can be written until the table is changed
	Unclear                   // one of the rows may be the cause: it is parked if it keeps failing while the database works
)

// A TableError says which table an error of Term.Write is about.
type TableError struct {
	Table string
	Err   error
}

func (e *TableError) Error() string { return fmt.Sprintf("table %s: %s", e.Table, e.Err) }

// Unwrap returns the error of the database.
func (e *TableError) Unwrap() error { return e.Err }

// A Row says what to write for one key, or for one entry of a stream. A batch has each
// primary key of a table at most once.
type Row struct {
	Mapping *Mapping
	Key     []any // values of the key's parts, in the order of Mapping.Key
	Delete  bool  // delete all rows of the key

	// Values are the row of a key that has one row, in the order of Mapping.Columns; nil
	// for a delete.
	Values []any

	// Children are the rows of a set, list or sorted set, which replace all rows of the key,
	// or one entry of a stream, which is added. Each has first the value that completes the
	// primary key, and then the other columns in the order of Mapping.Columns.
	Children [][]any

	route *route
	mark  mark   // as it was read
	entry string // ID of the stream's entry
}

// name returns the name of the row among parked keys.
func (r *Row) name() string { return parkedName(r.mark.key, r.entry) }

// A coder is a Sink that returns the database's own code of an error.
type coder interface{ Code(err error) string }

func errorCode(s Sink, err error) string {
	if c, ok := s.(coder); ok {
		return c.Code(err)
	}
	return ""
}

// ErrOtherDatabase means that the job was flushed into another database before: the URL of
// this process is wrong, or the database is new. See Config.AdoptDatabase.
var ErrOtherDatabase = errors.New("flush: this is another database than the one that the job was flushed into")

// An identifier is a Sink that can tell its database from others.
type identifier interface {
	Identity(ctx context.Context) (string, error)
}

// bindDatabase makes sure that the job has one database. Processes with the same mappings
// and different databases would write in turns, and each database would lack changes. It begins
// a hold if the database knows the job and Redis does not.
func (e *Engine) bindDatabase(ctx context.Context, sink Sink) (ledger.Control, error) {
	database, ok := sink.(identifier)
	if !ok {
		return e.ledger.ReadControl(ctx)
	}
	ours, err := database.Identity(ctx)
	if err != nil {
		return ledger.Control{}, err
	}
	claimed, err := e.wasClaimed(ctx, sink)
	if err != nil {
		return ledger.Control{}, err
	}
	c, err := e.ledger.BindDatabase(ctx, ours, claimed, e.cfg.AdoptDatabase)
	if err != nil {
		return c, err
	}
	return c, sameDatabase(c.Database(), ours)
}

// checkDatabase checks for a standby that the job has no other database. It writes nothing.
func (e *Engine) checkDatabase(ctx context.Context) error {
	sink, ok := e.sink.(identifier)
	if !ok || e.cfg.AdoptDatabase {
		return nil
	}
	ours, err := sink.Identity(ctx)
	if err != nil {
		return err
	}
	c, err := e.ledger.ReadControl(ctx)
	if err != nil {
		return nil // without Redis, no process is elected either
	}
	return sameDatabase(c.Database(), ours)
}

func sameDatabase(known, ours string) error {
	if known == ours || known == "" {
		return nil
	}
	return fmt.Errorf("%w: that was %v, this is %s", ErrOtherDatabase, known, ours)
}
