package sink

import (
	"context"
	"math"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
)

// CountRows implements batch.RowFinder. It counts the rows that the mapping may own, and stops reading once it has
// found enough.
func (s *SQL) CountRows(ctx context.Context, r *route.Route, enough int) (count int, err error) {
	err = s.eachKeyPage(ctx, r, func(page [][]any) bool {
		for _, key := range page {
			if r.Mapper.MayOwn(key) {
				count++
			}
		}
		return count < enough
	})
	return count, err
}

// readOwnedKeys returns the primary keys of the stored rows that may belong to the Redis keys in contents.
func (s *SQL) readOwnedKeys(ctx context.Context, contents []batch.Contents) (keys [][]any, err error) {
	r := contents[0].Route
	if r.Mapper.OwnerWidth == 0 { // no column identifies the Redis key, so any row may belong to it
		err = s.eachKeyPage(ctx, r, func(page [][]any) bool {
			keys = append(keys, page...)
			return true
		})
		return keys, err
	}
	owners := lists.Map(contents, func(c batch.Contents) []any { return c.Owner })
	return s.readKeys(ctx, r, owners)
}

// readKeys returns the primary keys that start with one of prefixes, which must be distinct. A prefix that is invalid
// for its column matches no rows.
func (s *SQL) readKeys(ctx context.Context, r *route.Route, prefixes [][]any) ([][]any, error) {
	if len(prefixes) <= source.MaxKeys {
		queryCtx, cancel := context.WithTimeout(ctx, job.WriteTimeout)
		defer cancel()
		keys, err := s.Tables.Read(queryCtx, s.DB, r.KeysOnly, prefixes, math.MaxInt)
		if err == nil {
			return keys, nil
		}
		if s.Classify(err) != dialect.BadRow {
			return keys, err
		}
		if len(prefixes) == 1 { // this is the invalid prefix, such as "abc" for an integer column
			return nil, nil
		}
	}
	// There are too many prefixes for one query, or the database has rejected one of them.
	return dialect.ReadHalves(prefixes, func(half [][]any) ([][]any, error) { return s.readKeys(ctx, r, half) })
}

// eachKeyPage calls f with the keys of all rows of a table, some at a time, until it returns false.
func (s *SQL) eachKeyPage(ctx context.Context, r *route.Route, f func(page [][]any) bool) error {
	const pageSize = 5000
	var after []any
	for {
		queryCtx, cancel := context.WithTimeout(ctx, job.WriteTimeout)
		page, err := s.Tables.Keys(queryCtx, s.DB, r.KeysOnly, after, pageSize)
		cancel()
		if err != nil {
			return err
		}
		if !f(page) || len(page) < pageSize {
			return nil
		}
		after = page[len(page)-1]
	}
}
