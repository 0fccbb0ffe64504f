package reconcile

import (
	"context"
	"errors"
	"fmt"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
)

// maxPageKeys and maxPageBytes limit the rows that are held at a time, unless one PK prefix has more.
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

// eachPKPrefixPage pages through a mapping's table, and calls visit with each page of PK prefixes.
func (rc *Reconciler) eachPKPrefixPage(
	ctx context.Context, r *route.Route, visit func(pkPrefixes [][]any) error,
) error {
	var after []any
	for {
		pkPrefixes, err := rc.Sink.Tables.Keys(ctx, rc.Sink.DB, r.Table, after, source.MaxKeys)
		if err != nil {
			return fmt.Errorf("flush: table %s: %w", r.Name, err)
		}
		if len(pkPrefixes) == 0 {
			return nil
		}

		after = pkPrefixes[len(pkPrefixes)-1]
		if err := visit(pkPrefixes); err != nil {
			return err
		}
	}
}

// eachRowPage pages through a mapping's table, and calls visit with each page of rows, sorted by primary key.
// It lists the PK prefixes of a page first, and then reads all their rows. If those exceed maxPageBytes, it tries
// again with fewer PK prefixes.
func (rc *Reconciler) eachRowPage(ctx context.Context, r *route.Route, visit func(page [][]any) error) error {
	var after []any
	limit := firstPageKeys
	for {
		pkPrefixes, err := rc.Sink.Tables.Keys(ctx, rc.Sink.DB, r.Table, after, limit)
		if err != nil || len(pkPrefixes) == 0 {
			return err
		}

		page, err := rc.Sink.Tables.Read(ctx, rc.Sink.DB, r.Table, pkPrefixes, maxPageBytes)
		if errors.Is(err, dialect.ErrTooLarge) {
			limit = max(1, len(pkPrefixes)/pageShrinkFactor)
			continue
		}
		if err != nil {
			return err
		}

		if err := visit(page); err != nil {
			return err
		}
		after = pkPrefixes[len(pkPrefixes)-1]
		limit = min(maxPageKeys, growPageSize(limit))
	}
}
