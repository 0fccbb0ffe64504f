package dialect

import (
	"context"
	"database/sql"
	"fmt"
	"reflect"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// IsSameRow reports whether two rows that were read or predicted have the same values.
func IsSameRow(a, b []any) bool { return slices.EqualFunc(a, b, isSameStored) }

// isSameStored compares two values that were read, which may be Unreadable.
func isSameStored(a, b any) bool { return value.Equal(a, b) || reflect.DeepEqual(a, b) }

// IgnoreFormatDifferences replaces each value in have by its counterpart in want if the database says that they differ only in
// formatting. want[n] and have[n] must have the same key.
func (db *DB) IgnoreFormatDifferences(ctx context.Context, q Queryer, t *Table, want, have [][]any) error {
	p, err := db.currentPlan(ctx, q, t)
	if err != nil {
		return err
	}
	for i := len(t.Key); i < len(p.columns); i++ {
		if p.codecs[i].equalSQL == "" {
			continue
		}
		var wanted, read [][]any
		for n := range want {
			a, b := want[n][i], have[n][i]
			if a != nil && b != nil && !value.Equal(a, b) {
				wanted = append(wanted, want[n])
				read = append(read, have[n])
			}
		}
		if err := db.compareColumn(ctx, q, p, i, wanted, read); err != nil {
			return fmt.Errorf("compare with column %q of table %q: %w", p.columns[i].Name, t.Name, err)
		}
	}
	return nil
}

// compareColumn is IgnoreFormatDifferences for column i.
func (db *DB) compareColumn(ctx context.Context, q Queryer, p *plan, i int, want, have [][]any) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	if len(want) == 0 {
		return nil
	}
	var equal []bool
	err := db.WithSettings(ctx, q, func(q Queryer) (err error) {
		equal, err = p.server.compareValues(ctx, q, p, i, want)
		return err
	})
	if err != nil {
		if _, inTx := q.(*sql.Tx); inTx {
			return err // it may have aborted the transaction
		}
		return db.compareHalves(ctx, q, p, i, want, have)
	}
	for n := range equal {
		if equal[n] {
			have[n][i] = want[n][i]
		}
	}
	return nil
}

// compareHalves bisects a failed comparison. A value that the database rejects can't be the stored one, so it is
// left as a mismatch.
func (db *DB) compareHalves(ctx context.Context, q Queryer, p *plan, i int, want, have [][]any) error {
	if len(want) == 1 {
		return query(ctx, q, ignoreRow, "SELECT 1") // fails if the value was not the cause
	}
	half := len(want) / 2
	if err := db.compareColumn(ctx, q, p, i, want[:half], have[:half]); err != nil {
		return err
	}
	return db.compareColumn(ctx, q, p, i, want[half:], have[half:])
}
