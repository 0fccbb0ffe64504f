package reconcile

import (
	"context"
	"errors"
	"fmt"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
)

// maxPageKeys and maxPageBytes limit the rows that are held at a time, unless one parent key has more.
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

// eachParentPage pages through a mapping's table, and calls visit with each page of parent keys.
func (rc *Reconciler) eachParentPage(
	ctx context.Context, r *route.Route, visit func(parentKeys [][]any) error,
) error {
	var after []any
	for {
		parentKeys, err := rc.Sink.Tables.Keys(ctx, rc.Sink.DB, r.Table, after, source.MaxKeys)
		if err != nil {
			return fmt.Errorf("flush: table %s: %w", r.Name, err)
		}
		if len(parentKeys) == 0 {
			return nil
		}

		after = parentKeys[len(parentKeys)-1]
		if err := visit(parentKeys); err != nil {
			return err
		}
	}
}

// eachRowPage pages through a mapping's table, and calls visit with each page of rows, sorted by primary key.
// It lists the parent keys of a page first, and then reads all their rows. If those exceed maxPageBytes, it tries
// again with fewer parent keys.
func (rc *Reconciler) eachRowPage(ctx context.Context, r *route.Route, visit func(page [][]any) error) error {
	var after []any
	limit := firstPageKeys
	for {
		parentKeys, err := rc.Sink.Tables.Keys(ctx, rc.Sink.DB, r.Table, after, limit)
		if err != nil {
			return err
		}
		if len(parentKeys) == 0 {
			return nil
		}

		page, err := rc.Sink.Tables.Read(ctx, rc.Sink.DB, r.Table, parentKeys, maxPageBytes)
		if errors.Is(err, dialect.ErrTooLarge) {
			limit = max(1, len(parentKeys)/pageShrinkFactor)
			continue
		}
		if err != nil {
			return err
		}

		if err := visit(page); err != nil {
			return err
		}
		after = parentKeys[len(parentKeys)-1]
		limit = min(maxPageKeys, growPageSize(limit))
	}
}
