package sink

import (
	"cmp"
	"context"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/internal/flushstate"
)

// ReadCheckpoint returns the checkpoint of a job, or the zero value.
func (s *SQL) ReadCheckpoint(ctx context.Context, job string) (dialect.Checkpoint, error) {
	checkpoint, err := s.Tables.ReadCheckpoint(ctx, s.DB, job)
	if err == nil && checkpoint.Commit == 0 {
		err = s.checkOwnPolicies(ctx)
	}
	return checkpoint, err
}

// AdvanceCheckpoint advances the checkpoint outside a batch. known is the commit number that the caller last saw. If it
// is 0, the checkpoint is created first.
func (s *SQL) AdvanceCheckpoint(ctx context.Context, job string, known int64, next dialect.Checkpoint) error {
	if known == 0 {
		if err := s.Tables.CreateCheckpoint(ctx, s.DB, job); err != nil {
			return s.explainFenceWrite(ctx, err)
		}
	}

	err := s.Tables.AdvanceCheckpoint(ctx, s.DB, job, known, next)
	return s.explainFenceWrite(ctx, err)
}

// HasIdentity reports whether the database has an identity. Unlike sqlfence.Store.Identity, it writes nothing.
func (s *SQL) HasIdentity(ctx context.Context) (bool, error) {
	row, err := s.Fence.Current(ctx, flushstate.IdentityResource)
	if err == nil && row.Owner == "" {
		err = s.checkOwnPolicies(ctx)
	}
	return row.Owner != "", err
}

// CheckConnections calls the user's Guard function, if any. It can detect, for example, that the database file was
// replaced.
func (s *SQL) CheckConnections() error {
	if s.Guard == nil {
		return nil
	}
	return s.Guard()
}

// ReadLocation identifies the database server, including its address and replication history. former is the location
// that the job last recorded.
func (s *SQL) ReadLocation(ctx context.Context, former flushstate.Location) (flushstate.Location, error) {
	location, err := s.Tables.ReadLocation(ctx, s.DB, former.Lineage)
	location.Address = cmp.Or(location.Address, s.Address)
	return flushstate.Location(location), err
}

// FindMissingTables returns those of Lockkeeper's own tables that the database does not have.
func (s *SQL) FindMissingTables(ctx context.Context, tables []string) ([]string, error) {
	return s.Tables.FindMissingTables(ctx, s.DB, tables)
}
