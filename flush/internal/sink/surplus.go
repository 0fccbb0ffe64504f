package sink

import (
	"context"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
)

// This file finds the rows that "missing: delete" removes. If the hash cart:7 has the fields a and b, and the table has the
// rows (7, a), (7, b) and (7, c), then (7, c) is surplus. The leading columns that identify the Redis key are its owner.
// In the names below, "key" means a primary key, as a []any with one value per column.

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
	isSurplus, unmatched := matchExactly(stored, contents)
	candidates := slices.DeleteFunc(stored, func(key []any) bool {
		return !isSurplus[rows.KeyID(key)] || slices.ContainsFunc(key, isInvalidKeyValue)
	})
	if len(candidates) == 0 {
		return make([][][]any, len(contents)), nil
	}
	// An unmatched entry is either new, or stored in an equivalent form, such as another case. Only the database can tell.
	matchedByDatabase, err := s.readKeys(ctx, r, unmatched)
	for _, key := range matchedByDatabase {
		isSurplus[rows.KeyID(key)] = false
	}
	return groupByOwner(candidates, isSurplus, contents), err // after an error, the result may include rows that have an entry
}

// matchExactly compares the primary keys of stored rows with those of the entries in Redis. isSurplus, which is keyed by
// rows.KeyID, is true for the rows without an entry. unmatched lists the entries without a row.
func matchExactly(stored [][]any, contents []batch.Contents) (isSurplus map[string]bool, unmatched [][]any) {
	isSurplus = make(map[string]bool)
	for _, key := range stored {
		isSurplus[rows.KeyID(key)] = true
	}
	for _, c := range contents {
		for _, key := range c.Keys {
			id := rows.KeyID(key)
			if _, isKnown := isSurplus[id]; !isKnown {
				unmatched = append(unmatched, key)
			}
			isSurplus[id] = false
		}
	}
	return isSurplus, unmatched
}

// groupByOwner returns the surplus primary keys that belong to each element of contents. It clears them in isSurplus, so
// that a primary key is listed once even if a table without a unique index has it twice.
func groupByOwner(candidates [][]any, isSurplus map[string]bool, contents []batch.Contents) [][][]any {
	ownerWidth := contents[0].Route.Mapper.OwnerWidth
	ownerIndex := make(map[string]int)
	for i, c := range contents {
		ownerIndex[rows.KeyID(c.Owner)] = i
	}
	surplus := make([][][]any, len(contents))
	for _, key := range candidates {
		id := rows.KeyID(key)
		i, isOwned := ownerIndex[rows.KeyID(key[:ownerWidth])]
		if isOwned && isSurplus[id] {
			surplus[i] = append(surplus[i], key)
			isSurplus[id] = false
		}
	}
	return surplus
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
