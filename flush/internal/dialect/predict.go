package dialect

import (
	"context"
	"slices"
)

// LookUp returns for each of rows the table's row that Apply would change, or nil. A table that is only inserted
// into gives only the key. LookUp takes no locks, and returns ErrTooLarge as Read does.
func (db *DB) LookUp(ctx context.Context, q Queryer, t *Table, rows [][]any, maxBytes int) (stored [][]any, err error) {
	err = db.withPlan(ctx, q, t, "read", func(q Queryer, p *plan) (err error) {
		stored, err = db.lookUpRows(ctx, q, p, rows, false, maxBytes)
		return err
	})
	if err == nil || !(lacksCharacter(err) || db.Classify(err, guessCode) == BadRow) {
		return stored, err
	}
	if len(rows) == 1 { // no row has a key that its column refuses
		return [][]any{nil}, nil
	}
	first, err := db.LookUp(ctx, q, t, rows[:len(rows)/2], maxBytes)
	if err != nil {
		return nil, err
	}
	second, err := db.LookUp(ctx, q, t, rows[len(rows)/2:], maxBytes)
	return append(first, second...), err
}

// Predict returns what Apply would make of a stored row, or why the values can't be merged.
func (t *Table) Predict(stored, row []any) (after []any, err error) {
	after = slices.Clone(stored)
	for i := len(t.Key); i < len(stored) && t.Write != Insert && err == nil; i++ {
		switch c := &t.Columns[i-len(t.Key)]; {
		case isAbsent(row[i]):
		case c.Merge == "":
			after[i] = row[i]
		default:
			after[i], err = c.mergeValues(stored[i], row[i])
		}
	}
	return after, err
}

// ChangedColumns returns the indexes of the values that differ between a stored row and its prediction.
func ChangedColumns(stored, after []any) (changed []int) {
	for i := range stored {
		if !isSameStored(stored[i], after[i]) {
			changed = append(changed, i)
		}
	}
	return changed
}
