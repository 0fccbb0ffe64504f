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

// Respell replaces a value that was read by the wanted one if the database says that its column only
// formats it in another way. The rows of want and have are pairs with the same key.
func (db *DB) Respell(ctx context.Context, q Queryer, t *Table, want, have [][]any) error {
	p, err := db.currentPlan(ctx, q, t)
	if err != nil {
		return err
	}
	for i := len(t.Key); i < len(p.columns); i++ {
		if p.fits[i].same == "" {
			continue
		}
		var wanted, read [][]any
		for n := range want {
			if a, b := want[n][i], have[n][i]; a != nil && b != nil && !value.Equal(a, b) {
				wanted, read = append(wanted, want[n]), append(read, have[n])
			}
		}
		if err := db.compareColumn(ctx, q, p, i, wanted, read); err != nil {
			return fmt.Errorf("compare with the column %q of the table %q: %w", p.columns[i].Name, t.Name, err)
		}
	}
	return nil
}

// compareColumn is Respell for one column. If the database refuses a value, it does not have it, and the
// other values are found by halving.
func (db *DB) compareColumn(ctx context.Context, q Queryer, p *plan, i int, want, have [][]any) error {
	n := len(want)
	if n == 0 || ctx.Err() != nil {
		return ctx.Err()
	}
	var same []bool
	err := db.WithSettings(ctx, q, func(q Queryer) (err error) {
		same, err = p.server.compareValues(ctx, q, p, i, want)
		return err
	})
	if _, inTx := q.(*sql.Tx); err != nil && inTx {
		return err // it may have ended the transaction
	}
	if err != nil && n == 1 {
		return query(ctx, q, ignoreRow, "SELECT 1") // fails if the value was not the cause
	}
	if err != nil {
		if err := db.compareColumn(ctx, q, p, i, want[:n/2], have[:n/2]); err != nil {
			return err
		}
		return db.compareColumn(ctx, q, p, i, want[n/2:], have[n/2:])
	}
	for n, is := range same {
		if is {
			have[n][i] = want[n][i]
		}
	}
	return nil
}
