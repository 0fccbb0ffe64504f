package ledger

import (
	"cmp"
	"context"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
)

// A parked key or entry can expire or be deleted before its value is written. This file finds the records of such keys.

var presentScript = loadScript("present")

// FindRemovedParked checks one page of parked keys and entries, and returns those that have been removed from Redis. It
// skips dirty keys, because their batch knows whether the application deleted them. Pass "" as the first cursor.
func (l *Ledger) FindRemovedParked(ctx context.Context, cursor string) (removed []Parked, next string, err error) {
	names, values, next, err := l.readHashPage(ctx, l.keys.Parked, cmp.Or(cursor, "0"))
	if err != nil {
		return nil, next, err
	}
	list, err := l.selectRemoved(ctx, parseAllParked(names, values))
	if err != nil {
		return nil, next, err
	}
	if len(list) == 0 {
		return nil, next, nil
	}
	versions, err := l.getFields(ctx, l.keys.Versions, lists.Map(list, func(p Parked) string { return p.Key })...)
	if err != nil {
		return nil, next, err
	}
	for i, version := range versions {
		isDirtyKey := list[i].isWholeKey() && version != nil
		if !isDirtyKey {
			removed = append(removed, list[i])
		}
	}
	return removed, next, nil
}

// selectRemoved returns the parked keys and entries whose cause has been removed from Redis.
func (l *Ledger) selectRemoved(ctx context.Context, list []Parked) (removed []Parked, err error) {
	list = slices.DeleteFunc(slices.Clone(list), func(p Parked) bool { return !p.IsInRedis })
	if len(list) == 0 {
		return nil, nil
	}
	replies, err := l.redis.EvalAll(ctx, presentScript, lists.Map(list, presenceCall))
	if err != nil {
		return nil, err
	}
	const absent int64 = 0
	for i, reply := range replies {
		if reply == absent {
			removed = append(removed, list[i])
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
