package dialect

import (
	"fmt"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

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
	if u, ok := old.(Unreadable); ok && !c.Merge.KeepsStored() {
		// The application may have stored a decimal as a float. Other unreadable values can't be merged.
		if _, isFloat := u.raw.(float64); !isFloat || c.Type.Kind != value.Decimal {
			return nil, fmt.Errorf("%w: column %q contains %s, which is not a valid %s", errMerge, c.Name, u.Text, c.Type)
		}
		old, err = c.Type.Convert(value.PlainText(u.raw), value.Rules{})
		if err != nil {
			return nil, fmt.Errorf("%w: column %q: %w", errMerge, c.Name, err)
		}
	}
	merged, err = c.Merge.Combine(c.Type, old, later)
	if err != nil {
		return nil, fmt.Errorf("%w: column %q: %w", errMerge, c.Name, err)
	}
	return merged, nil
}

// isChangedBy reports whether writing v should change the stored value.
func (c *Column) isChangedBy(stored, v any) bool {
	if _, ok := stored.(Unreadable); ok {
		// The result of a merge is unknown, so only a nonzero delta or a plain overwrite is sure to be a change.
		if isAbsent(v) {
			return false
		}
		if c.Merge.Accumulates() {
			return !value.Equal(v, c.zero())
		}
		return !c.hasMerge()
	}
	merged, err := c.mergeValues(stored, v)
	if err != nil {
		return true
	}
	return !value.Equal(merged, stored)
}

// zero returns 0 in the Go type of a numeric column's values.
func (c *Column) zero() any {
	zero, _ := c.Type.Convert("0", value.Rules{}) // this can't fail for a numeric type
	return zero
}
