package flush

import (
	"context"
	"fmt"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/guard"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/sink"
	"github.com/lockkeeper/lockkeeper/flush/internal/take"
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
	// primary key, and then the other columns in the order of Mapping.Columns. With Each.Path, Key is
	// nil, and each child has the whole key.
	Children [][]any

	origin *batch.Row
}

// exportRow returns a row as a Term gets it. mappings are those of the engine.
func exportRow(origin *batch.Row, mappings []Mapping) Row {
	r := origin.Route
	if r == route.Unmapped {
		return Row{Mapping: &Mapping{}, origin: origin}
	}
	parent := r.Table.Parent
	row := Row{Mapping: &mappings[r.Rank], Key: origin.Cells[:parent:parent], Delete: origin.IsDelete, origin: origin}
	switch {
	case row.Delete:
	case r.HasPath:
		row.Key, row.Children = nil, origin.Set
	case parent == len(r.Table.Key):
		row.Values = origin.Cells[parent:]
	default:
		row.Children = lists.Map(origin.TableRows(), func(cells []any) []any { return cells[parent:] })
	}
	return row
}

// appendImported is the reverse of exportRow. A Term may have edited a row of a mirror, so that it stands for no row
// of the table, or for several.
func (r *Row) appendImported(list []batch.Row) []batch.Row {
	row := *r.origin
	row.Cells, row.Set, row.IsDelete = r.Key, nil, r.Delete
	all := r.Children
	if r.Values != nil || (all == nil && !row.Route.IsMirror) {
		all = [][]any{r.Values}
	}
	all = lists.Map(all, func(cells []any) []any { return slices.Concat(r.Key, cells) })
	switch {
	case row.IsDelete:
		return append(list, row)
	case row.Route.HasPath:
		row.Cells, row.Set = r.origin.Cells, append([][]any{}, r.Children...)
		return append(list, row)
	case row.Route.ReplacesSet:
		row.Set = all
		return append(list, row)
	}
	for _, cells := range all {
		row.Cells = cells
		list = append(list, row)
	}
	return list
}

// A writeFunc is Term.Write for the engine's own rows.
type writeFunc func(ctx context.Context, number int64, rows []batch.Row) error

// writerOf returns the function that writes with a term. Only a term that is not that of SQL needs public rows.
func writerOf(term Term, mappings []Mapping) writeFunc {
	if own, ok := term.(*sqlTerm); ok {
		return own.writer.Write
	}
	return func(ctx context.Context, number int64, rows []batch.Row) error {
		exported := make([]Row, len(rows))
		for i := range rows {
			exported[i] = exportRow(&rows[i], mappings)
		}
		return term.Write(ctx, number, exported)
	}
}

// A resolvedSink is a Sink with all that it can do beyond that interface. A sink of the user's own has defaults.
type resolvedSink struct {
	Sink
	database guard.Database
	code     func(err error) string // the database's own code of an error, or ""
	store    take.Store             // nil if the sink can only mirror keys
	rows     batch.RowFinder        // nil if store is
	tables   *sink.SQL              // nil unless the sink is a *SQL, or embeds one
}

func resolveSink(s Sink) resolvedSink {
	resolved := resolvedSink{Sink: s, code: func(error) string { return "" }}
	if has, ok := s.(interface{ Code(error) string }); ok {
		resolved.code = has.Code
	}
	if has, ok := s.(interface {
		Identity(context.Context) (string, error)
	}); ok {
		resolved.database.Identity = has.Identity
	}
	if has, ok := s.(interface {
		Current(context.Context, string) (sqlfence.Row, error)
	}); ok && resolved.database.Identity != nil {
		resolved.database.Current = has.Current
	}
	if has, ok := s.(interface{ takeStore() take.Store }); ok && resolved.database.Current != nil {
		resolved.store = has.takeStore()
	}
	if has, ok := s.(interface{ rowFinder() batch.RowFinder }); ok {
		resolved.rows = has.rowFinder()
	}
	if has, ok := s.(interface{ checkpointStore() guard.Store }); ok && resolved.database.Current != nil {
		resolved.database.Store = has.checkpointStore()
	}
	if has, ok := s.(interface{ tableSink() *sink.SQL }); ok {
		resolved.tables = has.tableSink()
	}
	return resolved
}

// checkDeletes refuses deletes if two keys can have the same row, as far as the sink knows.
func (s *resolvedSink) checkDeletes(ctx context.Context, r *route.Route) error {
	if s.tables == nil {
		return nil
	}
	return s.tables.CheckDeletes(ctx, r)
}
