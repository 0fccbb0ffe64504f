package sink

import (
	"context"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
)

// ReadFirstUses returns when the database first consumed the Redis keys of each pattern, by the pattern's ID.
func (s *SQL) ReadFirstUses(ctx context.Context) (map[string]dialect.FirstUse, error) {
	return s.Tables.ReadFirstUses(ctx, s.DB)
}

// WriteFirstUse records when the database first consumed the Redis keys of a pattern.
func (s *SQL) WriteFirstUse(ctx context.Context, id string, use dialect.FirstUse) error {
	return s.Tables.WriteFirstUse(ctx, s.DB, id, use)
}
