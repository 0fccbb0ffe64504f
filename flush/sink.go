package flush

import (
	"context"
	"fmt"
	"iter"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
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

// epochShift is the position of the epoch in a row's version. The bits below it are the number of
// the transaction.
const epochShift = 40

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
	mark  ledger.Mark // as it was read
	entry string      // ID of the stream's entry, or of the item

	item     *rows.Item // nil for a key that has rows of its own
	taken    *takenItem // nil if the value is still in its key
	hasNoRow bool       // the last transaction has found no row to update
}

// wholeRow returns Key and then Values.
func (r *Row) wholeRow() []any {
	if r.item != nil {
		return r.Key[:len(r.Key)+len(r.Values)] // see batch.emptyRow
	}
	return slices.Concat(r.Key, r.Values)
}

// noRow returns the reason to park a row that Update has not found.
func (r *Row) noRow() *rows.BadValue {
	return &rows.BadValue{Reason: fmt.Sprintf("the table %s has no row with %s: make the row and retry, or set no_row: drop", r.route.Table, r.describeKey())}
}

func (r *Row) describeKey() string {
	var key []string
	for i, c := range r.route.table.Key {
		key = append(key, c.Name+" = "+value.Show(r.Key[i]))
	}
	return strings.Join(key, " and ")
}

// name returns the name of the row among parked keys.
func (r *Row) name() string { return ledger.ParkedName(r.mark.Key, r.entry) }

// cells returns the rows of the table for a key, without the columns that its name gives.
func (r *Row) cells() [][]any {
	if r.Values != nil {
		return [][]any{r.Values}
	}
	return r.Children
}

// sortRows sorts the rows of a mirror by primary key, so that all transactions take locks in the same order. Only
// entries of a stream have the same Key, because a key has only one spelling. They keep the order of their stream.
func sortRows(list []Row) {
	slices.SortFunc(list, func(a, b Row) int {
		if order := rows.CompareKeys(a.Key, b.Key); order != 0 || a.entry == "" {
			return order
		}
		return rows.CompareIDs(a.entry, b.entry)
	})
}

// byRoute yields each run of rows that have the same mapping. A mirror has one run in a batch.
func byRoute(list []Row) iter.Seq2[*route, []Row] {
	return func(yield func(*route, []Row) bool) {
		for len(list) > 0 {
			r, n := list[0].route, 1
			for n < len(list) && list[n].route == r {
				n++
			}
			if !yield(r, list[:n]) {
				return
			}
			list = list[n:]
		}
	}
}

// A coder is a Sink that returns the database's own code of an error.
type coder interface{ Code(err error) string }

func errorCode(s Sink, err error) string {
	if c, ok := s.(coder); ok {
		return c.Code(err)
	}
	return ""
}

// An identifier is a Sink that can tell its database from others.
type identifier interface {
	Identity(ctx context.Context) (string, error)
}

// A claimKeeper is a Sink that remembers a job when Redis has forgotten it.
type claimKeeper interface {
	identifier
	Current(ctx context.Context, job string) (sqlfence.Row, error)
}

// A deleteChecker is a Sink that knows whether two keys can have the same row.
type deleteChecker interface {
	checkDeletes(ctx context.Context, r *route) error
}

// A badValueFinder is a Sink that can find the value of a row that its database has refused.
type badValueFinder interface {
	findBadValue(ctx context.Context, row *Row, refusal error) *rows.BadValue
	hasBadValue(ctx context.Context, rows []Row, table string) bool
}
