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
	if err != nil {
		return true
	}
	return !value.Equal(merged, stored)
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
