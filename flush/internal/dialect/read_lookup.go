package dialect

import (
	"context"
	"database/sql"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
)

// LookUp returns, for each row, the stored row that Apply would change, or nil. For an insert-only table, it reads
// only the key. It takes no locks, and returns ErrTooLarge like Read.
func (db *DB) LookUp(ctx context.Context, q Queryer, t *Table, rows [][]any, maxBytes int) (stored [][]any, err error) {
	err = db.withPlan(ctx, q, t, "read", func(q Queryer, p *plan) (err error) {
		stored, err = lookUpRows(ctx, q, p, rows, noLock, maxBytes)
		return err
	})
	if err == nil {
		return stored, nil
	}
	if db.Classify(err, db.server.guessCode) != BadRow {
		return stored, err
	}
	if len(rows) == 1 { // the key is invalid for its column, so it has no row
		return [][]any{nil}, nil
	}
	return ReadHalves(rows, func(half [][]any) ([][]any, error) { return db.LookUp(ctx, q, t, half, maxBytes) })
}

// lookUpRows returns the stored row for the key of each row, or nil if there is none, and takes the given lock. With
// updateLock, it fails if a key matches several rows.
func lookUpRows(ctx context.Context, q Queryer, p *plan, rows [][]any, lock rowLock, maxBytes int) ([][]any, error) {
	stored := make([][]any, len(rows))
	err := matchRows(ctx, q, p.lookupPlan(), rows, lock, func(n int, row []any) error {
		matchedBefore := stored[n] != nil
		if matchedBefore && lock == updateLock {
			return severalRowsError(p, row)
		}
		stored[n] = slices.Clone(row)
		maxBytes -= sizeOf(row)
		if maxBytes < 0 && len(rows) > 1 {
			return ErrTooLarge
		}
		return nil
	})
	return stored, err
}

// matchRows looks up the keys of rows, and calls visit for each match with its index in rows and the stored values
// of p's columns. The database compares the keys. visit must not retain stored.
func matchRows(ctx context.Context, q Queryer, p *plan, rows [][]any, lock rowLock, visit func(n int, stored []any) error) error {
	keyWidth := len(p.table.Key)
	keys := lists.Map(rows, func(row []any) []any { return row[:keyWidth] })

	// The keys are sent in groups that fit into a statement. Each result row has match, then the non-key columns.
	// match is the index of the key in its group, or the integer key itself if the server's returnsKey is true.
	var match int64
	stored := make([]any, len(p.columns))
	dest := []any{&match}
	for i := keyWidth; i < len(stored); i++ {
		dest = append(dest, &stored[i])
	}

	offset := 0
	maxKeys, maxBytes := p.server.lookupLimits(p, lock)
	return forEachGroup(keys, maxKeys, maxBytes, func(group [][]any) error {
		groupStart := offset
		offset += len(group)
		var indexOfKey map[int64]int
		matchIsKey := p.server.returnsKey(p)
		if matchIsKey {
			indexOfKey = indexIntegerKeys(group)
		}
		return p.server.lookUpRows(ctx, q, p, group, lock, func(result *sql.Rows) error {
			if err := result.Scan(dest...); err != nil {
				return err
			}
			n := int(match)
			if matchIsKey {
				n = indexOfKey[match]
			}
			copy(stored, group[n]) // the key columns aren't selected, so use the key as it was sent
			for i := keyWidth; i < len(stored); i++ {
				stored[i] = p.decodeValue(i, stored[i])
			}
			return visit(groupStart+n, stored)
		})
	})
}

// indexIntegerKeys maps each integer key to the index of its first occurrence.
func indexIntegerKeys(keys [][]any) map[int64]int {
	indexes := make(map[int64]int, len(keys))
	for n, key := range slices.Backward(keys) {
		if id, ok := key[0].(int64); ok {
			indexes[id] = n
		}
	}
	return indexes
}
