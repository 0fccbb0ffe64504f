package sink

import (
	"context"
	"iter"
	"math"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
)

// A primaryKey has one value for each primary key column of a row.
type primaryKey = []any

// CountRows implements batch.RowFinder. It counts the rows that the mapping may own, and stops reading once it has
// found enough.
func (s *SQL) CountRows(ctx context.Context, r *route.Route, enough int) (int, error) {
	count := 0
	for page, err := range s.keyPages(ctx, r) {
		if err != nil {
			return count, err
		}
		for _, key := range page {
			// If the mapping puts constants in the primary key prefix, rows with other values there aren't its own.
			if r.Mapper.MayOwn(key) && !r.ExceptsRow(key) {
				count++
			}
		}
		if count >= enough {
			break
		}
	}
	return count, nil
}

// readOwnedKeys returns the primary keys of the stored rows that may belong to the Redis keys in contents. A row's owner
// is the prefix of its primary key that identifies the Redis key, such as (7) in the row (7, a) of cart:7.
//
// All of the Redis keys must belong to one mapping.
func (s *SQL) readOwnedKeys(ctx context.Context, contents []batch.Contents) ([]primaryKey, error) {
	if len(contents) == 0 {
		return nil, nil
	}
	r := contents[0].Route
	if r.Mapper.OwnerWidth == 0 {
		// No column identifies the Redis key, so any row may belong to it.
		return s.readAllKeys(ctx, r)
	}

	owners := lists.Map(contents, func(c batch.Contents) []any { return c.Owner })
	return s.readKeys(ctx, r, owners)
}

func (s *SQL) readAllKeys(ctx context.Context, r *route.Route) ([]primaryKey, error) {
	var pages [][]primaryKey
	for page, err := range s.keyPages(ctx, r) {
		if err != nil {
			return nil, err
		}
		pages = append(pages, page)
	}
	return slices.Concat(pages...), nil
}

// readKeys returns the primary keys that start with one of prefixes, which must be distinct. A prefix that is invalid
// for its column matches no rows.
func (s *SQL) readKeys(ctx context.Context, r *route.Route, prefixes [][]any) ([]primaryKey, error) {
	if len(prefixes) > source.MaxKeys {
		return s.readKeysInHalves(ctx, r, prefixes)
	}

	queryCtx, cancel := context.WithTimeout(ctx, job.WriteTimeout)
	defer cancel()
	keys, err := s.Tables.Read(queryCtx, s.DB, r.KeysOnly, prefixes, math.MaxInt)
	if err == nil {
		return keys, nil
	}
	if s.Classify(err) != dialect.BadRow {
		return keys, err
	}

	// The database has rejected a prefix, such as "abc" for an integer column. Bisect until it is alone, and skip it.
	if len(prefixes) == 1 {
		return nil, nil
	}
	return s.readKeysInHalves(ctx, r, prefixes)
}

func (s *SQL) readKeysInHalves(ctx context.Context, r *route.Route, prefixes [][]any) ([]primaryKey, error) {
	return dialect.ReadHalves(prefixes, func(half [][]any) ([]primaryKey, error) {
		return s.readKeys(ctx, r, half)
	})
}

// keyPages yields the primary keys of all rows of a mapping's table, a page at a time. It stops after an error.
func (s *SQL) keyPages(ctx context.Context, r *route.Route) iter.Seq2[[]primaryKey, error] {
	const pageSize = 5000

	return func(yield func([]primaryKey, error) bool) {
		var after primaryKey
		for {
			queryCtx, cancel := context.WithTimeout(ctx, job.WriteTimeout)
			page, err := s.Tables.Keys(queryCtx, s.DB, r.KeysOnly, after, pageSize)
			cancel()
			if err != nil {
				yield(nil, err)
				return
			}

			isLastPage := len(page) < pageSize
			if !yield(page, nil) || isLastPage {
				return
			}
			after = page[len(page)-1]
		}
	}
}
