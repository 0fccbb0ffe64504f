package dialect

import (
	"context"
	"fmt"
)

// FindDuplicateRows returns one error per key: the error that an update would get if the key matches
// several rows, or nil.
func (db *DB) FindDuplicateRows(ctx context.Context, q Queryer, t *Table, keys [][]any) ([]error, error) {
	reasons := make([]error, len(keys))
	err := db.withPlan(ctx, q, t, "read", func(q Queryer, p *plan) error {
		return markDuplicateRows(ctx, q, p, keys, reasons)
	})
	if err != nil && db.Classify(err, db.server.guessCode) == BadRow {
		// One key that is invalid for its column fails the whole query. Bisect to check the others.
		if len(keys) > 1 {
			return db.findDuplicatesInHalves(ctx, q, t, keys)
		}
		return reasons, nil // an invalid key has no rows, so it has no duplicates
	}
	return reasons, err
}

func (db *DB) findDuplicatesInHalves(ctx context.Context, q Queryer, t *Table, keys [][]any) ([]error, error) {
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
	// A unique index on the key rules out duplicates.
	if p.hasKeyIndex() {
		return nil
	}

	// A lookup may match only the first of two equal keys, so each key is sent once.
	distinct, indexesOf := groupEqualKeys(keys)

	// matchRows calls the function once for each stored row, so a second call for a key reveals a duplicate.
	seen := make([]bool, len(distinct))
	return matchRows(ctx, q, p.lookupPlan(), distinct, noLock, func(n int, row []any) error {
		if !seen[n] {
			seen[n] = true
			return nil
		}
		for _, i := range indexesOf[mapKey(distinct[n])] {
			reasons[i] = severalRowsError(p, row)
		}
		return nil
	})
}

// groupEqualKeys returns each key once, and for each mapKey the indexes at which it occurs in keys.
func groupEqualKeys(keys [][]any) (distinct [][]any, indexesOf map[string][]int) {
	indexesOf = make(map[string][]int)
	for i, key := range keys {
		id := mapKey(key)
		if len(indexesOf[id]) == 0 {
			distinct = append(distinct, key)
		}
		indexesOf[id] = append(indexesOf[id], i)
	}
	return distinct, indexesOf
}

func severalRowsError(p *plan, row []any) error {
	return fmt.Errorf("%w %s: add columns to the mapping's key to make it unique, "+
		"or use sql with a WHERE clause such as deleted_at IS NULL", errSeveralRows, p.showKey(row))
}
