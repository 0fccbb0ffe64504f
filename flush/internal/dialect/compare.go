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
		// Only a column that may round or reformat its values has an SQL condition for comparing them.
		mayReformat := p.codecs[i].equalSQL != ""
		if !mayReformat {
			continue
		}
		differing := rowPairs{want: want, have: have}.differingIn(i)
		if err := db.adoptEqualValues(ctx, q, p, i, differing); err != nil {
			return fmt.Errorf("compare with column %q of table %q: %w", p.columns[i].Name, t.Name, err)
		}
	}
	return nil
}

// rowPairs pairs each expected row, want[n], with the stored row that has the same key, have[n].
type rowPairs struct {
	want, have [][]any
}

// differingIn returns the pairs whose values in column i are not NULL and differ when compared in Go.
func (pairs rowPairs) differingIn(i int) rowPairs {
	var differing rowPairs
	for n, expected := range pairs.want {
		stored := pairs.have[n]
		if expected[i] != nil && stored[i] != nil && !value.Equal(expected[i], stored[i]) {
			differing.want = append(differing.want, expected)
			differing.have = append(differing.have, stored)
		}
	}
	return differing
}

func (pairs rowPairs) halves() (first, second rowPairs) {
	half := len(pairs.want) / 2
	first = rowPairs{want: pairs.want[:half], have: pairs.have[:half]}
	second = rowPairs{want: pairs.want[half:], have: pairs.have[half:]}
	return first, second
}

// adoptEqualValues asks the database which rows already store the expected value in column i, and copies those
// values from pairs.want to pairs.have.
func (db *DB) adoptEqualValues(ctx context.Context, q Queryer, p *plan, i int, pairs rowPairs) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	if len(pairs.want) == 0 {
		return nil
	}

	var equal []bool
	err := db.WithSettings(ctx, q, func(q Queryer) (err error) {
		equal, err = p.server.compareValues(ctx, q, p, i, pairs.want)
		return err
	})
	if err != nil {
		if _, inTx := q.(*sql.Tx); inTx {
			return err // the error may have aborted the transaction, so no retry is possible
		}
		return db.adoptInHalves(ctx, q, p, i, pairs)
	}

	for n, isEqual := range equal {
		if isEqual {
			pairs.have[n][i] = pairs.want[n][i]
		}
	}
	return nil
}

// adoptInHalves bisects a failed adoptEqualValues, because one value that the database rejects fails the
// whole query.
func (db *DB) adoptInHalves(ctx context.Context, q Queryer, p *plan, i int, pairs rowPairs) error {
	if len(pairs.want) == 1 {
		// If the database still responds, this value caused the failure. A rejected value can't be the stored
		// one, so it remains a mismatch.
		return query(ctx, q, ignoreRow, "SELECT 1")
	}

	first, second := pairs.halves()
	if err := db.adoptEqualValues(ctx, q, p, i, first); err != nil {
		return err
	}
	return db.adoptEqualValues(ctx, q, p, i, second)
}
