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

// FindSurplus implements batch.RowFinder. Given the current contents of some Redis keys, it returns for each the
// primary keys of its surplus rows: those whose entries are no longer in Redis.
//
// A row belongs to a Redis key only if it matches the key's placeholder values exactly, even in a case-insensitive
// column. Entries, however, are matched to rows by the database, as in a write.
func (s *SQL) FindSurplus(ctx context.Context, contents []batch.Contents) ([][][]any, error) {
	r := contents[0].Route
	stored, err := s.readOwnedKeys(ctx, contents)
	if err != nil {
		return nil, err
	}
	ownerIndex := make(map[string]int)
	isSurplus := make(map[string]bool) // true for a stored row until an entry matches it
	for _, key := range stored {
		isSurplus[rows.KeyID(key)] = true
	}
	var unmatched [][]any // new, or stored in a different but equivalent form
	for i, c := range contents {
		ownerIndex[rows.KeyID(c.Owner)] = i
		for _, key := range c.Keys {
			id := rows.KeyID(key)
			if _, isKnown := isSurplus[id]; !isKnown {
				unmatched = append(unmatched, key)
			}
			isSurplus[id] = false
		}
	}
	stored = slices.DeleteFunc(stored, func(key []any) bool {
		return !isSurplus[rows.KeyID(key)] || slices.ContainsFunc(key, isInvalidKeyValue)
	})
	surplus := make([][][]any, len(contents))
	if len(stored) == 0 {
		return surplus, nil
	}
	matchedByDatabase, err := s.readKeys(ctx, r, unmatched)
	for _, key := range matchedByDatabase {
		isSurplus[rows.KeyID(key)] = false
	}
	for _, key := range stored {
		id := rows.KeyID(key)
		owner := key[:r.Mapper.OwnerWidth]
		i, isOwned := ownerIndex[rows.KeyID(owner)]
		if isOwned && isSurplus[id] {
			surplus[i] = append(surplus[i], key)
			isSurplus[id] = false // without a unique index, a key may be there twice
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

// isInvalidKeyValue reports whether v is a key column value that no entry could have written.
func isInvalidKeyValue(v any) bool {
	_, isUnreadable := v.(dialect.Unreadable)
	return v == nil || isUnreadable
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

// readKeys returns the primary keys that start with one of parents, which must be distinct. A parent that is invalid
// for its column matches no rows.
func (s *SQL) readKeys(ctx context.Context, r *route.Route, parents [][]any) ([][]any, error) {
	if len(parents) <= source.MaxKeys {
		limited, cancel := context.WithTimeout(ctx, job.WriteTimeout)
		defer cancel()
		keys, err := s.Tables.Read(limited, s.DB, r.KeysOnly, parents, math.MaxInt)
		if err == nil {
			return keys, nil
		}
		if s.Classify(err) != dialect.BadRow {
			return keys, err
		}
		if len(parents) == 1 {
			return nil, nil
		}
	}
	// There are too many parents for one query, or the database has rejected one of them.
	return dialect.ReadHalves(parents, func(half [][]any) ([][]any, error) { return s.readKeys(ctx, r, half) })
}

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

// eachKeyPage calls f with the keys of all rows of a table, some at a time, until it returns false.
func (s *SQL) eachKeyPage(ctx context.Context, r *route.Route, f func(page [][]any) bool) error {
	const pageSize = 5000
	var after []any
	for {
		limited, cancel := context.WithTimeout(ctx, job.WriteTimeout)
		page, err := s.Tables.Keys(limited, s.DB, r.KeysOnly, after, pageSize)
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
