package sink

import (
	"context"
	"math"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
)

// FindSurplus implements batch.RowFinder. A row belongs to a key only if it has the very parts of its name, even where
// the column ignores case. But the database decides which rows the entries have, as it does in a write.
func (s *SQL) FindSurplus(ctx context.Context, contents []batch.Contents) ([][][]any, error) {
	r := contents[0].Route
	stored, err := s.readOwnedKeys(ctx, contents)
	if err != nil {
		return nil, err
	}
	places, isStored := make(map[string]int), make(map[string]bool)
	for _, key := range stored {
		isStored[rows.KeyID(key)] = true
	}
	var unmatched [][]any // they are new, or their columns have another spelling
	for i, c := range contents {
		places[rows.KeyID(c.Owner)] = i
		for _, key := range c.Keys {
			id := rows.KeyID(key)
			if _, isKnown := isStored[id]; !isKnown {
				unmatched = append(unmatched, key)
			}
			isStored[id] = false
		}
	}
	stored = slices.DeleteFunc(stored, func(key []any) bool { return !isStored[rows.KeyID(key)] || slices.ContainsFunc(key, isNoKey) })
	surplus := make([][][]any, len(contents))
	if len(stored) == 0 {
		return surplus, nil
	}
	respelled, err := s.readKeys(ctx, r, unmatched)
	for _, key := range respelled {
		isStored[rows.KeyID(key)] = false
	}
	for _, key := range stored {
		id := rows.KeyID(key)
		if i, isOwned := places[rows.KeyID(key[:r.Mapper.OwnerWidth])]; isOwned && isStored[id] {
			surplus[i] = append(surplus[i], key)
			isStored[id] = false // without a unique index, a key may be there twice
		}
	}
	return surplus, err
}

// IsLocked reports whether another session has locked the whole table of a mapping. FindSurplus reports other errors.
func (s *SQL) IsLocked(ctx context.Context, r *route.Route) bool {
	ctx, cancel := context.WithTimeout(ctx, job.WriteTimeout)
	defer cancel()
	err := s.Tables.ProbeLock(ctx, s.DB, r.Table)
	return err != nil && s.IsBusy(err)
}

// isNoKey reports whether no entry can have written a value of a key column.
func isNoKey(v any) bool {
	_, isUnreadable := v.(dialect.Unreadable)
	return v == nil || isUnreadable
}

// readOwnedKeys returns the keys of the rows that may belong to some contents.
func (s *SQL) readOwnedKeys(ctx context.Context, contents []batch.Contents) (keys [][]any, err error) {
	r := contents[0].Route
	if r.Mapper.OwnerWidth == 0 {
		err = s.eachKeyPage(ctx, r, func(page [][]any) bool {
			keys = append(keys, page...)
			return true
		})
		return keys, err
	}
	owners := lists.Map(contents, func(c batch.Contents) []any { return c.Owner })
	return s.readKeys(ctx, r, owners)
}

// readKeys returns the keys of the rows that begin with one of some distinct parents. A parent that its column refuses has none.
func (s *SQL) readKeys(ctx context.Context, r *route.Route, parents [][]any) ([][]any, error) {
	if len(parents) <= source.MaxKeys {
		limited, cancel := context.WithTimeout(ctx, job.WriteTimeout)
		defer cancel()
		keys, err := s.Tables.Read(limited, s.DB, r.KeysOnly, parents, math.MaxInt)
		if err == nil || s.Classify(err) != dialect.BadRow {
			return keys, err
		}
		if len(parents) == 1 {
			return nil, nil
		}
	}
	return dialect.ReadHalves(parents, func(half [][]any) ([][]any, error) { return s.readKeys(ctx, r, half) })
}

// CountRows implements batch.RowFinder.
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

// eachKeyPage calls f with the keys of all rows of a table, some at a time, until it returns false.
func (s *SQL) eachKeyPage(ctx context.Context, r *route.Route, f func(page [][]any) bool) error {
	const pageSize = 5000
	for after := []any(nil); ; {
		limited, cancel := context.WithTimeout(ctx, job.WriteTimeout)
		page, err := s.Tables.Keys(limited, s.DB, r.KeysOnly, after, pageSize)
		cancel()
		if err != nil || !f(page) || len(page) < pageSize {
			return err
		}
		after = page[len(page)-1]
	}
}
