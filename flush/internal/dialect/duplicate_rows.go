package dialect

import (
	"context"
	"fmt"
)

// FindDuplicateRows returns one error per key: the error that an update would get if the key matches several rows, or nil.
func (db *DB) FindDuplicateRows(ctx context.Context, q Queryer, t *Table, keys [][]any) ([]error, error) {
	reasons := make([]error, len(keys))
	err := db.withPlan(ctx, q, t, "read", func(q Queryer, p *plan) error {
		return markDuplicateRows(ctx, q, p, keys, reasons)
	})
	if err == nil {
		return reasons, nil
	}
	if db.Classify(err, db.server.guessCode) != BadRow {
		return reasons, err
	}

	// One of the keys is invalid for its column, and so has no row. Bisect to check the others.
	if len(keys) <= 1 {
		return reasons, nil
	}
	half := len(keys) / 2
	first, err := db.FindDuplicateRows(ctx, q, t, keys[:half])
	if err != nil {
		return nil, err
	}
	second, err := db.FindDuplicateRows(ctx, q, t, keys[half:])
	return append(first, second...), err
}

// markDuplicateRows sets reasons[i] if keys[i] matches several rows.
func markDuplicateRows(ctx context.Context, q Queryer, p *plan, keys [][]any, reasons []error) error {
	if p.keyIndexColumns() != nil {
		return nil
	}
	var distinct [][]any // a lookup may match only the first of two equal keys
	indexes := make(map[string][]int)
	for i, key := range keys {
		id := mapKey(key)
		if len(indexes[id]) == 0 {
			distinct = append(distinct, key)
		}
		indexes[id] = append(indexes[id], i)
	}
	seen := make([]bool, len(distinct))
	return matchRows(ctx, q, p.lookupPlan(), distinct, noLock, func(n int, row []any) error {
		if seen[n] {
			for _, i := range indexes[mapKey(distinct[n])] {
				reasons[i] = severalRowsError(p, row)
			}
		}
		seen[n] = true
		return nil
	})
}

func severalRowsError(p *plan, row []any) error {
	return fmt.Errorf("%w %s: add columns to the mapping's key to make it unique, or use sql with a WHERE clause such as deleted_at IS NULL", errSeveralRows, p.showKey(row))
}
