package dialect

import (
	"context"
	"database/sql"
	"fmt"
	"reflect"
	"slices"
	"strconv"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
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

// withoutKeysOf returns the rows whose key doesn't occur in others.
func (p *plan) withoutKeysOf(rows, others [][]any) [][]any {
	if len(rows) == 0 {
		return nil
	}

	excluded := make(map[string]bool, len(others))
	for _, row := range others {
		excluded[p.encodeKey(row)] = true
	}
	return lists.Filter(rows, func(row []any) bool { return !excluded[p.encodeKey(row)] })
}

// encodeKey returns a string that uniquely identifies a row's key.
// Each value is prefixed with its length, so (ab, c) becomes 2:ab1:c and differs from (a, bc).
func (p *plan) encodeKey(row []any) string {
	b := make([]byte, 0, 64)
	for _, v := range row[:len(p.table.Key)] {
		text := value.Type{}.Text(v)
		if u, ok := v.(Unreadable); ok {
			text = fmt.Sprint(u.raw)
		}
		b = strconv.AppendInt(b, int64(len(text)), 10)
		b = append(b, ':')
		b = append(b, text...)
	}
	return string(b)
}

// mapKey returns a string under which a list of values can be stored in a map.
func mapKey(values []any) string { return fmt.Sprintf("%#v", values) }

// showKey formats a row's key for a message.
func (p *plan) showKey(row []any) string {
	key := row[:len(p.table.Key)]
	return "(" + commaList(lists.Map(key, value.Show)) + ")"
}

// Predict returns the result of applying row to a stored row. It fails if their values can't be merged.
func (t *Table) Predict(stored, row []any) (after []any, err error) {
	after = slices.Clone(stored)
	if t.Write == Insert {
		return after, nil
	}

	for i := len(t.Key); i < len(stored); i++ {
		if isAbsent(row[i]) {
			continue
		}
		c := &t.Columns[i-len(t.Key)]
		if !c.hasMerge() {
			after[i] = row[i]
			continue
		}
		after[i], err = c.mergeValues(stored[i], row[i])
		if err != nil {
			return after, err
		}
	}
	return after, nil
}

// mergeValues combines an old value with a later one, using the column's merge rule.
func (c *Column) mergeValues(old, later any) (merged any, err error) {
	// merge: first keeps any stored value, so only the other rules need to be able to read it.
	if unreadable, ok := old.(Unreadable); ok && !c.Merge.KeepsStored() {
		old, err = c.convertUnreadable(unreadable)
		if err != nil {
			return nil, err
		}
	}

	merged, err = c.Merge.Combine(c.Type, old, later)
	if err != nil {
		return nil, fmt.Errorf("%w: column %q: %w", errMerge, c.Name, err)
	}
	return merged, nil
}

// convertUnreadable recovers a decimal that the application has stored as a float. It fails for all other values.
func (c *Column) convertUnreadable(stored Unreadable) (any, error) {
	_, isFloat := stored.raw.(float64)
	if !isFloat || c.Type.Kind != value.Decimal {
		return nil, fmt.Errorf("%w: column %q contains %s, which is not a valid %s",
			errMerge, c.Name, stored.Text, c.Type)
	}

	decimal, err := c.Type.Convert(value.PlainText(stored.raw), value.Rules{})
	if err != nil {
		return nil, fmt.Errorf("%w: column %q: %w", errMerge, c.Name, err)
	}
	return decimal, nil
}

// isChangedBy reports whether writing sent should change the stored value.
func (c *Column) isChangedBy(stored, sent any) bool {
	if _, ok := stored.(Unreadable); ok {
		return c.changesUnreadable(sent)
	}

	merged, err := c.mergeValues(stored, sent)
	return err != nil || !value.Equal(merged, stored)
}

// changesUnreadable reports whether writing sent is sure to change an unreadable value. The result of a merge is
// unknown, so that is only true of a nonzero delta or a plain overwrite.
func (c *Column) changesUnreadable(sent any) bool {
	if isAbsent(sent) {
		return false
	}
	if c.Merge.Accumulates() {
		return !value.Equal(sent, c.zero())
	}
	return !c.hasMerge()
}

// zero returns 0 in the Go type of a numeric column's values.
func (c *Column) zero() any {
	zero, _ := c.Type.Convert("0", value.Rules{}) // this can't fail for a numeric type
	return zero
}
