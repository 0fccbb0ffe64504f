package dialect

import (
	"context"
	"fmt"
)

// FindAmbiguous returns for each key why an update would refuse it because it has several rows, or nil.
func (db *DB) FindAmbiguous(ctx context.Context, q Queryer, t *Table, keys [][]any) (reasons []error, err error) {
	reasons = make([]error, len(keys))
	err = db.withPlan(ctx, q, t, "read", func(q Queryer, p *plan) error {
		if p.keyIndex() != nil {
			return nil
		}
		var distinct [][]any // a database may find a row only for the first of two equal keys
		places := make(map[string][]int)
		for i, key := range keys {
			id := fmt.Sprintf("%#v", key)
			if places[id] = append(places[id], i); len(places[id]) == 1 {
				distinct = append(distinct, key)
			}
		}
		isFound := make([]bool, len(distinct))
		return matchRows(ctx, q, p.lookupPlan(), distinct, noLock, func(n int, row []any) error {
			if isFound[n] {
				for _, i := range places[fmt.Sprintf("%#v", distinct[n])] {
					reasons[i] = refuseSeveralRows(p, row)
				}
			}
			isFound[n] = true
			return nil
		})
	})
	switch {
	case err == nil || db.Classify(err, db.server.guessCode) != BadRow:
		return reasons, err
	case len(keys) <= 1: // no row has a key that its column refuses
		return reasons, nil
	}
	if reasons, err = db.FindAmbiguous(ctx, q, t, keys[:len(keys)/2]); err != nil {
		return nil, err
	}
	later, err := db.FindAmbiguous(ctx, q, t, keys[len(keys)/2:])
	return append(reasons, later...), err
}

func refuseSeveralRows(p *plan, row []any) error {
	return fmt.Errorf("%w %s: add the columns that tell them apart to key, or use sql with a WHERE that picks the row, such as deleted_at IS NULL", errSeveralRows, p.showKey(row))
}
