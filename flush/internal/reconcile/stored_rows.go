package reconcile

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// eachStored calls f for each row with what a table of the mapping has for it. It holds the values of one batch at a
// time, or of one key if that has more.
func (rc *Reconciler) eachStored(ctx context.Context, t *dialect.Table, list []batch.Row, f func(row *batch.Row, stored [][]any)) error {
	if len(list) == 0 {
		return nil
	}
	stored, err := rc.readStored(ctx, t, list)
	if errors.Is(err, dialect.ErrTooLarge) {
		half := len(list) / 2
		if err := rc.eachStored(ctx, t, list[:half], f); err != nil {
			return err
		}
		return rc.eachStored(ctx, t, list[half:], f)
	}
	if err != nil {
		return fmt.Errorf("flush: table %s: %w", t.Name, err)
	}
	if err := rc.reformat(ctx, t, list, stored); err != nil {
		return err
	}
	for i := range list {
		f(&list[i], stored[i])
	}
	return nil
}

// maxStoredBytes limits one read. A batch can be somewhat larger than batch.MaxBytes.
const maxStoredBytes = 2 * batch.MaxBytes

// readStored returns the table's rows for each of list. A mirror finds them only under their exact keys.
// For other mappings the database compares the keys, as in a write.
func (rc *Reconciler) readStored(ctx context.Context, t *dialect.Table, list []batch.Row) ([][][]any, error) {
	if list[0].Set != nil && list[0].Route.HasPath {
		return rc.lookUpElements(ctx, t, list)
	}
	keys := lists.Map(list, func(row batch.Row) []any { return row.Key() })
	found := make([][][]any, len(list))
	if !list[0].Route.IsMirror {
		stored, err := rc.Sink.Tables.LookUp(ctx, rc.Sink.DB, t, keys, maxStoredBytes)
		for i := range stored {
			if stored[i] != nil {
				found[i] = stored[i : i+1]
			}
		}
		return found, err
	}
	distinct := slices.SortedFunc(slices.Values(keys), rows.CompareKeys)
	distinct = slices.CompactFunc(distinct, func(a, b []any) bool { return rows.CompareKeys(a, b) == 0 })
	stored, err := rc.Sink.Tables.Read(ctx, rc.Sink.DB, t, distinct, maxStoredBytes)
	for i, key := range keys { // rows are sorted by their keys
		first, _ := slices.BinarySearchFunc(stored, key, func(row, key []any) int { return -rows.CompareKeys(key, row) })
		last := first
		for last < len(stored) && rows.CompareKeys(key, stored[last]) == 0 {
			last++
		}
		found[i] = stored[first:last]
	}
	return found, err
}

// lookUpElements returns for each of list the table's row for each of its elements, or nil in its place.
func (rc *Reconciler) lookUpElements(ctx context.Context, t *dialect.Table, list []batch.Row) ([][][]any, error) {
	var wanted [][]any
	places := make(map[string]int) // a database may find a row only for the first of two equal keys
	for i := range list {
		for _, cells := range list[i].Set {
			if _, known := places[rowID(t, cells)]; !known {
				places[rowID(t, cells)] = len(wanted)
				wanted = append(wanted, cells)
			}
		}
	}
	maxBytes := maxStoredBytes
	if len(list) == 1 {
		maxBytes = math.MaxInt
	}
	stored, err := rc.Sink.Tables.LookUp(ctx, rc.Sink.DB, t, wanted, maxBytes)
	found := make([][][]any, len(list))
	for i := 0; i < len(list) && err == nil; i++ {
		for _, cells := range list[i].Set {
			found[i] = append(found[i], stored[places[rowID(t, cells)]])
		}
	}
	return found, err
}

// rowID returns a text that only rows with the same key have.
func rowID(t *dialect.Table, row []any) string { return rows.KeyID(row[:len(t.Key)]) }

// reformat replaces stored values by those of Redis, if the column's own type only has another format for them.
func (rc *Reconciler) reformat(ctx context.Context, t *dialect.Table, list []batch.Row, stored [][][]any) error {
	if t.Write == dialect.Insert || len(t.Columns) == 0 {
		return nil
	}
	var want, have [][]any
	for i := range list {
		wanted := list[i].TableRows()
		pairs, _ := list[i].Route.Mapper.PairRows(wanted, stored[i])
		for n, row := range wanted {
			if pairs[n] != nil {
				want, have = append(want, withoutUnsetValues(t, row)), append(have, pairs[n])
			}
		}
	}
	return rc.Sink.Tables.Respell(ctx, rc.Sink.DB, t, want, have)
}

// withoutUnsetValues returns a row with NULL for each value that its column does not get as it is.
func withoutUnsetValues(t *dialect.Table, row []any) []any {
	row = slices.Clone(row)
	for n, c := range t.Columns {
		if cell := &row[len(t.Key)+n]; c.Merge.Accumulates() || *cell == (value.Absent{}) {
			*cell = nil
		}
	}
	return row
}

func isUnreadable(v any) bool {
	_, is := v.(dialect.Unreadable)
	return is
}
