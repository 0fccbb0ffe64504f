package ledger

import (
	"cmp"
	"context"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
)

// A parked key or entry can expire or be deleted before its value is written. This file finds the records of
// such keys.

var presentScript = loadScript("present")

// FindRemovedParked checks one page of parked keys and entries, and returns those that have been removed from
// Redis. It skips dirty keys, because their batch knows whether the application deleted them. Pass "" as the
// first cursor.
func (l *Ledger) FindRemovedParked(
	ctx context.Context, cursor string,
) (removed []Parked, next string, err error) {
	const firstCursor = "0"
	names, values, next, err := l.readHashPage(ctx, l.keys.Parked, cmp.Or(cursor, firstCursor))
	if err != nil {
		return nil, next, err
	}

	removed, err = l.selectRemoved(ctx, parseAllParked(names, values))
	if err != nil {
		return nil, next, err
	}
	removed, err = l.withoutDirtyKeys(ctx, removed)
	return removed, next, err
}

// selectRemoved returns the records whose key or entry no longer exists in Redis. It checks only the records that a
// removal resolves (Cause.IsInRedis).
func (l *Ledger) selectRemoved(ctx context.Context, records []Parked) ([]Parked, error) {
	candidates := make([]Parked, 0, len(records))
	for i := range records {
		if records[i].IsInRedis {
			candidates = append(candidates, records[i])
		}
	}
	if len(candidates) == 0 {
		return nil, nil
	}

	replies, err := l.redis.EvalAll(ctx, presentScript, lists.Map(candidates, presenceCall))
	if err != nil {
		return nil, err
	}

	const absent int64 = 0
	var removed []Parked
	for i, reply := range replies {
		if reply == absent {
			removed = append(removed, candidates[i])
		}
	}
	return removed, nil
}

// presenceCall builds the present.lua request that checks whether a parked key or entry still exists.
func presenceCall(p Parked) source.Call {
	if p.isWholeKey() {
		return source.Call{Keys: []string{p.Key}}
	}
	return source.Call{Keys: []string{p.Key}, Args: []string{p.EntryName()}}
}

// withoutDirtyKeys leaves out the records of whole keys that are dirty. It keeps all records of entries.
func (l *Ledger) withoutDirtyKeys(ctx context.Context, records []Parked) ([]Parked, error) {
	if len(records) == 0 {
		return nil, nil
	}

	keys := lists.Map(records, func(p Parked) string { return p.Key })
	versions, err := l.getFields(ctx, l.keys.Versions, keys...)
	if err != nil {
		return nil, err
	}

	var kept []Parked
	for i, version := range versions {
		isDirty := version != nil
		if isDirty && records[i].isWholeKey() {
			continue
		}
		kept = append(kept, records[i])
	}
	return kept, nil
}
