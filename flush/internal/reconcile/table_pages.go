package reconcile

import (
	"context"
	"errors"
	"fmt"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
)

// maxPageKeys and maxPageBytes limit the rows that are held at a time, unless one key has more.
const (
	maxPageKeys  = 2000
	maxPageBytes = 1 << 20
)

// Pages start small, grow slowly and shrink quickly, because aborting an oversized read costs a database connection.
const (
	firstPageKeys     = 16
	pageGrowthDivisor = 16
	pageShrinkFactor  = 4
)

// growPageSize returns the page size to try after a successful read.
func growPageSize(size int) int { return size + 1 + size/pageGrowthDivisor }

// eachParentPage pages through a mapping's table, and calls f with each page of parent keys. A parent key is the
// leading part of a primary key that comes from the Redis key.
func (rc *Reconciler) eachParentPage(ctx context.Context, r *route.Route, f func(parents [][]any) error) error {
	var after []any
	for {
		parents, err := rc.Sink.Tables.Keys(ctx, rc.Sink.DB, r.Table, after, source.MaxKeys)
		if err != nil {
			return fmt.Errorf("flush: table %s: %w", r.Name, err)
		}
		if len(parents) == 0 {
			return nil
		}
		after = parents[len(parents)-1]
		if err := f(parents); err != nil {
			return err
		}
	}
}

// eachRowPage calls f with all rows of a mapping's table, some keys at a time. The rows are sorted by their keys.
func (rc *Reconciler) eachRowPage(ctx context.Context, r *route.Route, f func(page [][]any) error) error {
	var after []any
	limit := firstPageKeys
	for {
		keys, err := rc.Sink.Tables.Keys(ctx, rc.Sink.DB, r.Table, after, limit)
		if err != nil {
			return err
		}
		if len(keys) == 0 {
			return nil
		}
		page, err := rc.Sink.Tables.Read(ctx, rc.Sink.DB, r.Table, keys, maxPageBytes)
		if errors.Is(err, dialect.ErrTooLarge) {
			limit = max(1, len(keys)/pageShrinkFactor)
			continue
		}
		if err != nil {
			return err
		}
		if err := f(page); err != nil {
			return err
		}
		after = keys[len(keys)-1]
		limit = min(maxPageKeys, growPageSize(limit))
	}
}
