package sink

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// SQL is the database of a job. It is safe for concurrent use once its fields are set.
type SQL struct {
	DB     *sql.DB
	Fence  *sqlfence.Store
	Tables *dialect.DB
	Routes route.Routes

	Address    string                              // the server's address, which helps to tell the database from a copy
	Guard      func() error                        // the user's check that the connections are still valid; may be nil
	Code       func(error) string                  // extracts a driver's error code
	TableError func(table string, err error) error // labels an error of Write with the name of the mapping that caused it

	statements sync.Map // caches the *dialect.Statements of each *route.Route
}

// CheckNames checks that the routes' tables and statements are valid in this dialect, without contacting the
// database.
func (s *SQL) CheckNames() error {
	var errs []error
	for _, r := range s.Routes {
		if !r.IsCustom() {
			errs = append(errs, s.Tables.Check(r.Table))
		} else if r.Func == nil {
			_, err := s.statementsOf(r)
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}

// Current returns the last claim of a job.
func (s *SQL) Current(ctx context.Context, job string) (sqlfence.Row, error) {
	return s.Fence.Current(ctx, resource(job))
}

// Claim makes holder the job's only writer. From then on, the database rejects writes under earlier claims.
func (s *SQL) Claim(ctx context.Context, job string, holder sqlfence.Holder) (*sqlfence.Claim, error) {
	if err := s.CheckConnections(); err != nil {
		return nil, err
	}
	claim, err := s.Fence.Claim(ctx, resource(job), holder)
	return claim, s.explain(ctx, s.explainMissingKey(ctx, err))
}

// explainMissingKey annotates err if one of Lockkeeper's own tables has no primary key, as happens during a restore.
func (s *SQL) explainMissingKey(ctx context.Context, err error) error {
	if err == nil || errors.Is(err, sqlfence.ErrFenced) {
		return err
	}
	mayLackPrimaryKey := s.Classify(err) == dialect.BadSchema || errors.Is(err, dialect.ErrCheckpointMoved)
	if !mayLackPrimaryKey {
		return err
	}
	if cause := s.Tables.CheckOwnKeys(ctx, s.DB); cause != nil {
		return fmt.Errorf("%s: %w", cause.Error(), err)
	}
	return err
}

// explain prefixes err with its underlying cause, if that can be diagnosed.
func (s *SQL) explain(ctx context.Context, err error) error {
	if err == nil || errors.Is(err, sqlfence.ErrFenced) {
		return err
	}
	if cause := s.Tables.Cause(ctx, s.DB, err, s.Code(err)); cause != "" {
		return fmt.Errorf("%s: %w", cause, err)
	}
	return err
}

// resource returns the name of a job's row in the fence's table.
func resource(job string) string { return "flush:" + job }

// statementsOf parses the SQL of a mapping once.
func (s *SQL) statementsOf(r *route.Route) (*dialect.Statements, error) {
	if known, ok := s.statements.Load(r); ok {
		return known.(*dialect.Statements), nil
	}
	statements, err := s.Tables.ParseStatements(r.SQL, slices.Concat(r.Table.Key, r.Table.Columns))
	if err != nil {
		return nil, err
	}
	s.statements.Store(r, statements)
	return statements, nil
}

// ReadPositions returns, for each hash slot, the position up to which its staging log has been committed.
func (s *SQL) ReadPositions(ctx context.Context, job string) (map[int]string, error) {
	return s.Tables.ReadPositions(ctx, s.DB, job)
}

// MovePositions updates staging log positions in a separate transaction. It returns dialect.ErrMoved unless every hash
// slot was at its expected position.
func (s *SQL) MovePositions(ctx context.Context, job string, moves []dialect.Move) error {
	return dialect.InTransaction(ctx, s.DB, func(tx *sql.Tx) error { return s.Tables.MovePositions(ctx, tx, job, moves) })
}

// ListParked returns one page of the parked entries after afterID, with truncated values.
func (s *SQL) ListParked(ctx context.Context, job string, afterID int64, onlyWaiting bool) ([]dialect.ParkedEntry, error) {
	return s.Tables.ListParked(ctx, s.DB, job, afterID, onlyWaiting, source.MaxKeys)
}

// CountParked counts each mapping's parked entries after afterID, excluding those that are waiting for a retry. It also
// returns the highest ID counted.
func (s *SQL) CountParked(ctx context.Context, job string, afterID int64) (map[string]int, int64, error) {
	return s.Tables.CountParked(ctx, s.DB, job, afterID)
}

// ReadParked reads the complete parked entries with the given ascending IDs, up to a size limit. It also returns how
// many of the IDs it has processed.
func (s *SQL) ReadParked(ctx context.Context, job string, ids []int64) ([]dialect.ParkedEntry, int, error) {
	const maxRetryBytes = batch.MaxBytes / 4 // the share of a batch that retried entries may fill
	return s.Tables.ReadParked(ctx, s.DB, job, ids, maxRetryBytes)
}
