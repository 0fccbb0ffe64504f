package flush

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// eachRead calls f for each key with its rows in a table of the mapping. It holds the values of one
// batch at a time, or of one key if that has more.
func (s *SQL) eachRead(ctx context.Context, r *route, t *dialect.Table, keys []Row, f func(key *Row, have [][]any)) error {
	if len(keys) == 0 {
		return nil
	}
	have, err := s.readRows(ctx, r, t, keys)
	if errors.Is(err, dialect.ErrTooLarge) {
		half := len(keys) / 2
		if err := s.eachRead(ctx, r, t, keys[:half], f); err != nil {
			return err
		}
		return s.eachRead(ctx, r, t, keys[half:], f)
	}
	if err != nil {
		return err
	}
	for i := range keys {
		f(&keys[i], have[i])
	}
	return nil
}

// readRows returns the rows of each key.
func (s *SQL) readRows(ctx context.Context, r *route, t *dialect.Table, keys []Row) ([][][]any, error) {
	if !r.isMirror && t == r.table {
		return s.lookUpRows(ctx, r, keys)
	}
	parents := make([][]any, len(keys))
	for i := range keys {
		parents[i] = keys[i].Key
		if keys[i].entry != "" { // its stream can have many other entries
			parents[i] = slices.Concat(keys[i].Key, keys[i].Children[0][:1])
		}
	}
	distinct := slices.Clone(parents)
	slices.SortFunc(distinct, rows.CompareKeys)
	distinct = slices.CompactFunc(distinct, func(a, b []any) bool { return rows.CompareKeys(a, b) == 0 })
	stored, err := s.tables.Read(ctx, s.db, t, distinct, 2*maxBatchBytes) // a batch can be somewhat larger than maxBatchBytes
	if err != nil {
		return nil, fmt.Errorf("flush: table %s: %w", r.Table, err)
	}
	found := make([][][]any, len(keys))
	for i, parent := range parents { // rows are sorted by their keys
		first, _ := slices.BinarySearchFunc(stored, parent, func(row, parent []any) int { return -rows.CompareKeys(parent, row) })
		last := first
		for last < len(stored) && rows.CompareKeys(parent, stored[last]) == 0 {
			last++
		}
		found[i] = stored[first:last]
	}
	return found, s.respell(ctx, r, t, keys, found)
}

// lookUpRows is readRows for a mapping that is no mirror. As in a write, the database compares the keys.
func (s *SQL) lookUpRows(ctx context.Context, r *route, list []Row) ([][][]any, error) {
	keys, found := make([][]any, len(list)), make([][][]any, len(list))
	for i := range list {
		keys[i] = list[i].Key
	}
	stored, err := s.tables.LookUp(ctx, s.db, r.table, keys, 2*maxBatchBytes)
	if err != nil {
		return nil, fmt.Errorf("flush: table %s: %w", r.Table, err)
	}
	for i := range stored {
		if stored[i] != nil {
			found[i] = stored[i : i+1]
		}
	}
	return found, s.respell(ctx, r, r.table, list, found)
}

// respell replaces values of the database by those of Redis, if the column's own type only
// spells them in another way.
func (s *SQL) respell(ctx context.Context, r *route, t *dialect.Table, keys []Row, found [][][]any) error {
	if t.Write == dialect.Insert || !s.tables.Respells(t) {
		return nil
	}
	var want, have [][]any
	for i := range keys {
		addPair := func(row, stored []any) {
			row = slices.Concat(keys[i].Key, row)
			for n, c := range t.Columns {
				if cell := &row[len(t.Key)+n]; c.Merge == value.Add || *cell == (value.Absent{}) {
					*cell = nil // the column does not get this value
				}
			}
			want, have = append(want, row), append(have, stored)
		}
		if r.items == nil {
			r.mapper.EachPair(keys[i].cells(), found[i], addPair)
		} else if len(found[i]) > 0 {
			addPair(keys[i].Values, found[i][0])
		}
	}
	return s.tables.Respell(ctx, s.db, t, want, have)
}

// eachPage calls f with all rows of a mapping's table, some keys at a time. The rows are sorted by primary key.
func (s *SQL) eachPage(ctx context.Context, r *route, maxKeys, maxBytes int, f func(page [][]any) error) error {
	var after []any
	for limit := 16; ; {
		keys, err := s.tables.Keys(ctx, s.db, r.table, after, limit)
		if err != nil || len(keys) == 0 {
			return err
		}
		page, err := s.tables.Read(ctx, s.db, r.table, keys, maxBytes)
		if errors.Is(err, dialect.ErrTooLarge) {
			limit = max(1, len(keys)/4)
			continue
		}
		if err != nil {
			return err
		}
		if err := f(page); err != nil {
			return err
		}
		after, limit = keys[len(keys)-1], min(maxKeys, limit+1+limit/16) // a page that is too large costs a connection
	}
}

func isUnreadable(v any) bool {
	_, is := v.(dialect.Unreadable)
	return is
}
