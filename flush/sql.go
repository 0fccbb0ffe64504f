package flush

import (
	"context"
	"database/sql"
	"errors"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/guard"
	"github.com/lockkeeper/lockkeeper/flush/internal/sink"
	"github.com/lockkeeper/lockkeeper/flush/internal/take"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// SQL is a Sink on a database/sql database. It is safe for concurrent use.
type SQL struct{ db *sink.SQL }

var _ Sink = (*SQL)(nil)

// NewSQL makes a sink for the tables of mappings. An engine that writes to it may have these
// mappings, or some of them, in any order. The caller closes the database, and opens it as the
// constants of sqlfence.Dialect describe. NewSQL sends nothing.
func NewSQL(db *sql.DB, d sqlfence.Dialect, mappings []Mapping) (*SQL, error) {
	fence, err := sqlfence.New(db, d)
	if err != nil {
		return nil, err
	}
	tables, err := dialect.New(d)
	if err != nil {
		return nil, err
	}
	if err := errors.Join(checkEach(mappings)...); err != nil {
		return nil, err
	}
	s := &SQL{&sink.SQL{
		DB: db, Fence: fence, Tables: tables, Routes: compileMappings(mappings), Code: ErrorCode,
		TableError: func(table string, err error) error { return &TableError{table, err} },
	}}
	if err := s.db.CheckNames(); err != nil {
		return nil, err
	}
	return s, nil
}

// These methods also reach a SQL that another sink embeds.
func (s *SQL) checkpointStore() guard.Store { return s.db }
func (s *SQL) rowFinder() batch.RowFinder   { return s.db }
func (s *SQL) tableSink() *sink.SQL         { return s.db }
func (s *SQL) takeStore() take.Store        { return s.db }

// Guard installs a check that runs before every transaction, and again after its commit, before the
// marks are removed: for example that other processes still find the same database. If it returns an
// error, the marks stay.
// Call Guard before the sink is used. nil checks nothing.
func (s *SQL) Guard(check func() error) { s.db.Guard = check }

// SetAddress names the place at which this process reaches the database, such as "db.example.com:5432/app". While no
// worker is active, a server that the job does not know counts as the job's database only at a known address, or if it
// shows that it has replicated from the last one. Without an address, the name of the database is enough then, so a copy
// on another server passes too. See ErrOtherDatabase. Call SetAddress before the sink is used.
func (s *SQL) SetAddress(address string) { s.db.Address = address }

// Codes installs a function that returns the database's own code of a driver's error, for
// drivers that ErrorCode does not know: the SQLSTATE of PostgreSQL, the error number of
// MySQL and MariaDB, the primary result code of SQLite, in digits; "" for errors that
// do not come from the database. Call it before the sink is used.
func (s *SQL) Codes(code func(error) string) { s.db.Code = code }

// ErrorCode reads the code from errors with a method SQLState, as PostgreSQL's drivers have,
// or Code, as modernc.org/sqlite has.
func ErrorCode(err error) string { return dialect.ReadCode(err) }

// Migration returns the SQL that Migrate runs.
func (s *SQL) Migration() string { return s.db.Migration() }

// Migrate creates Lockkeeper's own tables, and the tables of the mappings with Create, if they do
// not exist. It changes no existing table.
func (s *SQL) Migrate(ctx context.Context) error { return s.db.Migrate(ctx) }

// Check implements Sink: the database answers, has Lockkeeper's own tables, and lets this user write to them.
func (s *SQL) Check(ctx context.Context) error { return s.db.Check(ctx) }

// CheckTables returns why the tables of the mappings do not fit, joined, or nil: a table or a
// column is missing, the key has no index, or a statement does not prepare.
func (s *SQL) CheckTables(ctx context.Context) error { return s.db.CheckTables(ctx) }

// CheckMappings returns for each mapping what CheckTables finds, or else what CheckWrites finds, joined.
func (s *SQL) CheckMappings(ctx context.Context) error { return s.db.CheckMappings(ctx) }

// CheckWrites returns why the database would refuse all rows of a mapping although its table fits,
// joined, or nil. A right may be missing, for example. CheckWrites writes nothing.
func (s *SQL) CheckWrites(ctx context.Context) error { return s.db.CheckRights(ctx) }

// CheckZones returns an error for each column that has Now and a Column.Zone where Column.StoredIn is evidently meant:
// its type has no zone, and the database's is not UTC. A worker writes UTC to such a column.
func (s *SQL) CheckZones(ctx context.Context) error { return s.db.CheckZones(ctx) }

// Losses returns sentences about the columns that keep less than the types of the mappings, and change
// values without an error: a DATETIME without a fraction, or a DECIMAL with fewer digits after the
// point. In a key, such a column may give different keys the same row.
func (s *SQL) Losses(ctx context.Context) ([]string, error) {
	ofTables, err := s.db.CollectWarnings(ctx, s.db.Tables.Losses)
	if err != nil {
		return ofTables, err
	}
	ofStatements, err := s.db.CollectStatementLosses(ctx)
	return append(ofTables, ofStatements...), err
}

// SideEffects returns sentences about what the flush does to the database beyond the mapped columns. Above
// all, it makes and deletes whole rows, also in a table that has other columns or cascades its deletes.
func (s *SQL) SideEffects(ctx context.Context) ([]string, error) {
	return s.db.CollectWarnings(ctx, s.db.Tables.SideEffects)
}

// Identity returns a text that identifies this database. It is created at the first call, and kept
// in the table lockkeeper_fence, so a restored backup has it too.
func (s *SQL) Identity(ctx context.Context) (string, error) { return s.db.Fence.Identity(ctx) }

// Current returns the last claim of a job.
func (s *SQL) Current(ctx context.Context, job string) (sqlfence.Row, error) {
	return s.db.Current(ctx, job)
}

// Class implements Sink.
func (s *SQL) Class(err error) Class { return Class(s.db.Classify(err)) }

// Code returns the database's own code of an error, or "".
func (s *SQL) Code(err error) string { return s.db.Code(err) }

// Claim implements Sink.
func (s *SQL) Claim(ctx context.Context, job string, holder sqlfence.Holder) (Term, error) {
	claim, err := s.db.Claim(ctx, job, holder)
	if err != nil {
		return nil, err
	}
	return &sqlTerm{claim, sink.Writer{SQL: s.db, Claim: claim, Job: job}}, nil
}

// sqlTerm is the Term of a SQL sink.
type sqlTerm struct {
	*sqlfence.Claim
	writer sink.Writer
}

// Write implements Term for a sink that wraps this one, and may have edited the rows.
func (t *sqlTerm) Write(ctx context.Context, number int64, rows []Row) error {
	var edited []batch.Row
	var origins []*batch.Row // of each edited row
	for i := range rows {
		edited = rows[i].appendImported(edited)
		for len(origins) < len(edited) {
			origins = append(origins, rows[i].origin)
		}
	}
	err := t.writer.Write(ctx, number, edited)
	for _, origin := range origins {
		origin.Result = batch.Written
	}
	for i, origin := range origins {
		if origin.Result != batch.Waiting {
			origin.Result = edited[i].Result
		}
	}
	return err
}
