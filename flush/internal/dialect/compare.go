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

// isSameStored compares two values that were read. A value that doesn't convert to the mapping's type is read as an
// Unreadable, which needs reflect.DeepEqual because package value doesn't know that type.
func isSameStored(a, b any) bool { return value.Equal(a, b) || reflect.DeepEqual(a, b) }

// IgnoreFormatDifferences prepares stored rows (have) for a comparison with expected rows (want). If the database
// considers two values equal, such as 09:30:00 and 09:30, it overwrites the one in have with the one in want. want[n]
// and have[n] must have the same key.
func (db *DB) IgnoreFormatDifferences(ctx context.Context, q Queryer, t *Table, want, have [][]any) error {
	p, err := db.currentPlan(ctx, q, t)
	if err != nil {
		return err
	}
	for i := len(t.Key); i < len(p.columns); i++ {
		if p.codecs[i].equalSQL == "" { // the column doesn't reformat values, so comparing them in Go is enough
			continue
		}
		var differingWant, differingHave [][]any
		for n, row := range want {
			expected := row[i]
			stored := have[n][i]
			if expected != nil && stored != nil && !value.Equal(expected, stored) {
				differingWant = append(differingWant, row)
				differingHave = append(differingHave, have[n])
			}
		}
		if err := db.compareColumn(ctx, q, p, i, differingWant, differingHave); err != nil {
			return fmt.Errorf("compare with column %q of table %q: %w", p.columns[i].Name, t.Name, err)
		}
	}
	return nil
}

// compareColumn asks the database which rows already store the expected value in column i, and copies those values
// from want to have.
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
			return err // the error may have aborted the transaction, so no retry is possible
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
		return query(ctx, q, ignoreRow, "SELECT 1") // distinguishes a rejected value from a database outage
	}
	half := len(want) / 2
	if err := db.compareColumn(ctx, q, p, i, want[:half], have[:half]); err != nil {
		return err
	}
	return db.compareColumn(ctx, q, p, i, want[half:], have[half:])
}
