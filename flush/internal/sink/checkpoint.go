package sink

import (
	"cmp"
	"context"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/internal/flushstate"
)

// ReadCheckpoint returns the checkpoint of a job, or the zero value.
func (s *SQL) ReadCheckpoint(ctx context.Context, job string) (dialect.Checkpoint, error) {
	return s.Tables.ReadCheckpoint(ctx, s.DB, job)
}

// AdvanceCheckpoint advances the checkpoint outside a batch. If known is 0, it creates the checkpoint first.
func (s *SQL) AdvanceCheckpoint(ctx context.Context, job string, known int64, next dialect.Checkpoint) error {
	if known == 0 {
		if err := s.Tables.CreateCheckpoint(ctx, s.DB, job); err != nil {
			return s.explain(ctx, s.explainMissingKey(ctx, err))
		}
	}
	err := s.Tables.AdvanceCheckpoint(ctx, s.DB, job, known, next)
	return s.explain(ctx, s.explainMissingKey(ctx, err))
}

// HasIdentity reports whether the database has an identity. Unlike sqlfence.Store.Identity, it writes nothing.
func (s *SQL) HasIdentity(ctx context.Context) (bool, error) {
	row, err := s.Fence.Current(ctx, flushstate.IdentityResource)
	return row.Owner != "", err
}

// CheckConnections runs the user's guard, which notices for example that the file of the database was replaced.
func (s *SQL) CheckConnections() error {
	if s.Guard == nil {
		return nil
	}
	return s.Guard()
}

// ReadLocation asks the database where it is. former is the job's last location.
func (s *SQL) ReadLocation(ctx context.Context, former flushstate.Location) (flushstate.Location, error) {
	p, err := s.Tables.ReadLocation(ctx, s.DB, former.Lineage)
	p.Address = cmp.Or(p.Address, s.Address)
	return flushstate.Location(p), err
}

// FindMissingTables returns those of Lockkeeper's own tables that the database does not have.
func (s *SQL) FindMissingTables(ctx context.Context, tables []string) ([]string, error) {
	return s.Tables.FindMissingTables(ctx, s.DB, tables)
}
