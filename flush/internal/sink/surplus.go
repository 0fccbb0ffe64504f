package sink

import (
	"context"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
)

// This file finds the rows that "missing: delete" removes. For a hash cart:7 with the fields a and b:
//
//	(7, a)  stays, because it matches a field exactly
//	(7, B)  stays if the database considers "B" equal to "b"
//	(7, c)  is surplus
//
// The leading columns that identify the Redis key, here (7), are a row's owner.

// FindSurplus implements batch.RowFinder. Given the current contents of some Redis keys, it returns for each the
// primary keys of its surplus rows: those whose entries are no longer in Redis. After an error, the result may include
// rows that do have an entry.
//
// A row belongs to a Redis key only if it matches the key's placeholder values exactly, even in a case-insensitive
// column. Entries, however, are matched to rows by the database, as in a write.
func (s *SQL) FindSurplus(ctx context.Context, contents []batch.Contents) ([][]primaryKey, error) {
	narrow, wide := s.splitBySuspects(ctx, contents)
	stored, err := s.readOwnedKeys(ctx, wide)
	if err != nil {
		return nil, err
	}
	for i := range narrow {
		suspects, err := s.readKeys(ctx, narrow[i].Route, narrow[i].Suspects)
		if err != nil {
			return nil, err
		}
		stored = append(stored, suspects...)
	}

	// Every stored row counts as surplus until an entry is found for it.
	search := newSurplusSearch(stored)
	search.ruleOutReturned(narrow)
	unmatchedEntries := search.ruleOutExactMatches(wide)
	candidates := search.filterSurplus(stored)
	if len(candidates) == 0 {
		return make([][]primaryKey, len(contents)), nil
	}

	// An unmatched entry is either new, or stored in an equivalent form, such as "A" for "a". Only the database can
	// tell. One lookup covers all contents, because they belong to the same mapping.
	equivalentRows, err := s.readKeys(ctx, contents[0].Route, unmatchedEntries)
	search.ruleOut(equivalentRows)
	return search.groupByOwner(candidates, contents), err
}

// splitBySuspects returns the contents for which reading the Suspects is enough, and those that need all their rows.
func (s *SQL) splitBySuspects(ctx context.Context, contents []batch.Contents) (narrow, wide []batch.Contents) {
	for _, c := range contents {
		if c.HasSuspects && !s.mayShareSuspects(ctx, &c) {
			narrow = append(narrow, c)
		} else {
			wide = append(wide, c)
		}
	}
	return narrow, wide
}

// mayShareSuspects reports whether a remaining entry may need the row of a removed one, as "bob" needs that of "Bob" in
// some collations. Only looking up every entry can rule that out.
func (s *SQL) mayShareSuspects(ctx context.Context, c *batch.Contents) bool {
	hasSpaces := slices.ContainsFunc(c.Suspects, hasTrailingSpace) || slices.ContainsFunc(c.PrimaryKeys, hasTrailingSpace)

	ctx, cancel := context.WithTimeout(ctx, job.WriteTimeout)
	defer cancel()
	return s.Tables.HasAmbiguousSuffix(ctx, s.DB, c.Route.Table, c.Route.Mapper.OwnerWidth, hasSpaces)
}

func hasTrailingSpace(key primaryKey) bool {
	return slices.ContainsFunc(key, func(cell any) bool {
		bytes, _ := cell.([]byte)
		text, _ := cell.(string)
		return strings.HasSuffix(text, " ") || strings.HasSuffix(string(bytes), " ")
	})
}

// A surplusSearch is true for the stored rows that have no entry in Redis. It has the rows.KeyID of every primary key
// seen so far, whether in the table or in Redis.
type surplusSearch map[string]bool

func newSurplusSearch(stored []primaryKey) surplusSearch {
	search := make(surplusSearch, len(stored))
	for _, key := range stored {
		search[rows.KeyID(key)] = true
	}
	return search
}

// ruleOutReturned rules out the suspects whose entries are in Redis after all.
func (search surplusSearch) ruleOutReturned(contents []batch.Contents) {
	for _, content := range contents {
		for _, key := range content.PrimaryKeys {
			delete(search, rows.KeyID(key))
		}
	}
}

// ruleOutExactMatches rules out the rows that have an entry with an identical primary key. It returns the distinct
// primary keys of the other entries.
func (search surplusSearch) ruleOutExactMatches(contents []batch.Contents) (unmatched []primaryKey) {
	for _, content := range contents {
		for _, key := range content.PrimaryKeys {
			id := rows.KeyID(key)
			if _, seen := search[id]; !seen {
				unmatched = append(unmatched, key)
			}
			search[id] = false
		}
	}
	return unmatched
}

// filterSurplus returns the stored rows that still count as surplus. It overwrites its argument.
func (search surplusSearch) filterSurplus(stored []primaryKey) []primaryKey {
	return slices.DeleteFunc(stored, func(key primaryKey) bool {
		return !search[rows.KeyID(key)] || !couldComeFromRedis(key)
	})
}

// couldComeFromRedis reports whether an entry could have written a primary key. Other rows are never deleted.
func couldComeFromRedis(key primaryKey) bool {
	return lists.Every(key, func(cell any) bool {
		_, isUnreadable := cell.(dialect.Unreadable)
		return cell != nil && !isUnreadable
	})
}

func (search surplusSearch) ruleOut(keys []primaryKey) {
	for _, key := range keys {
		search[rows.KeyID(key)] = false
	}
}

// groupByOwner ends the search. For each element of contents, it returns the candidates that belong to it and are still
// surplus.
func (search surplusSearch) groupByOwner(candidates []primaryKey, contents []batch.Contents) [][]primaryKey {
	indexByOwner := make(map[string]int)
	for i, content := range contents {
		indexByOwner[rows.KeyID(content.Owner)] = i
	}

	ownerWidth := contents[0].Route.Mapper.OwnerWidth
	surplus := make([][]primaryKey, len(contents))
	for _, key := range candidates {
		id := rows.KeyID(key)
		owner := key[:ownerWidth]
		i, isOwned := indexByOwner[rows.KeyID(owner)]
		if !isOwned || !search[id] {
			continue
		}
		surplus[i] = append(surplus[i], key)

		// A table without a unique index can have the same primary key twice, but it must be listed only once.
		search[id] = false
	}
	return surplus
}

// IsLocked reports whether another session has locked the whole table of a mapping. It ignores other errors, and leaves
// it to FindSurplus to report them.
func (s *SQL) IsLocked(ctx context.Context, r *route.Route) bool {
	ctx, cancel := context.WithTimeout(ctx, job.WriteTimeout)
	defer cancel()
	err := s.Tables.ProbeLock(ctx, s.DB, r.Table)
	return err != nil && s.IsBusy(err)
}
