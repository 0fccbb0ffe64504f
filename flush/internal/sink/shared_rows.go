package sink

import (
	"context"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
)

// MayShareRows reports whether the columns that identify a mapping's Redis key may treat different names as equal.
// A collation that only ignores trailing spaces, such as utf8mb4_bin, counts if one of redisKeys has any.
func (s *SQL) MayShareRows(ctx context.Context, r *route.Route, redisKeys []string) (bool, error) {
	hasSpaces := slices.ContainsFunc(redisKeys, func(key string) bool {
		placeholders, _ := r.Match(key)
		return slices.ContainsFunc(placeholders, func(text string) bool { return strings.HasSuffix(text, " ") })
	})
	width := r.Table.PKPrefixWidth
	if r.DeletesEntries {
		width = r.Mapper.OwnerWidth
	}

	ctx, cancel := context.WithTimeout(ctx, job.WriteTimeout)
	defer cancel()
	return s.Tables.HasAmbiguousPrefix(ctx, s.DB, r.Table, width, hasSpaces)
}

// SharesRows reports whether the stored rows of a primary key prefix are also those of one of the Redis keys. That
// counts as true if there are none yet, because the batch may be about to insert them for such a key.
func (s *SQL) SharesRows(ctx context.Context, r *route.Route, prefix []any, redisKeys []string) (bool, error) {
	stored, err := s.readKeys(ctx, r, [][]any{prefix})
	if err != nil {
		return false, err
	}
	if len(stored) == 0 {
		return true, nil
	}

	var prefixes [][]any
	for _, key := range redisKeys {
		placeholders, _ := r.Match(key)
		if pkPrefix, bad := r.Mapper.PKPrefix(placeholders); bad == nil {
			prefixes = append(prefixes, pkPrefix)
		}
	}
	others, err := s.readKeys(ctx, r, prefixes)
	if err != nil {
		return false, err
	}

	// Two prefixes match either the same rows or none in common, so one row decides.
	id := rows.KeyID(stored[0])
	return slices.ContainsFunc(others, func(key primaryKey) bool { return rows.KeyID(key) == id }), nil
}
