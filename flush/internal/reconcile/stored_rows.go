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

// eachStored calls f with each row and the corresponding stored rows. It keeps about one batch in memory, or one key's
// rows if those are larger.
func (rc *Reconciler) eachStored(ctx context.Context, t *dialect.Table, changes []batch.Change, f func(change *batch.Change, stored [][]any)) error {
	if len(changes) == 0 {
		return nil
	}
	stored, err := rc.readStored(ctx, t, changes)
	if errors.Is(err, dialect.ErrTooLarge) {
		half := len(changes) / 2
		if err := rc.eachStored(ctx, t, changes[:half], f); err != nil {
			return err
		}
		return rc.eachStored(ctx, t, changes[half:], f)
	}
	if err != nil {
		return fmt.Errorf("flush: table %s: %w", t.Name, err)
	}
	if err := rc.ignoreFormatting(ctx, t, changes, stored); err != nil {
		return err
	}
	for i := range changes {
		f(&changes[i], stored[i])
	}
	return nil
}

// maxStoredBytes limits one read. A batch can be somewhat larger than batch.MaxBytes.
const maxStoredBytes = 2 * batch.MaxBytes

// readStored returns the stored rows of each entry: element i of the result holds the rows for list[i]. All entries
// must belong to one mapping.
func (rc *Reconciler) readStored(ctx context.Context, t *dialect.Table, changes []batch.Change) ([][][]any, error) {
	hasRowPerElement := changes[0].Set != nil && changes[0].Route.HasPath
	if hasRowPerElement {
		return rc.lookUpElements(ctx, t, changes)
	}
	keys := lists.Map(changes, func(change batch.Change) []any { return change.PrimaryKey() })
	if changes[0].Route.IsMirror { // a Redis key owns all rows under its parent key, so there may be several
		return rc.readExactMatches(ctx, t, keys)
	}
	return rc.lookUpRows(ctx, t, keys)
}

// lookUpRows returns at most one stored row for each primary key. The database compares the keys, as it does in a
// write, so a match may be case-insensitive.
func (rc *Reconciler) lookUpRows(ctx context.Context, t *dialect.Table, keys [][]any) ([][][]any, error) {
	stored, err := rc.Sink.Tables.LookUp(ctx, rc.Sink.DB, t, keys, maxStoredBytes)
	if err != nil {
		return nil, err
	}
	found := make([][][]any, len(keys))
	for i := range stored {
		if stored[i] != nil {
			found[i] = stored[i : i+1]
		}
	}
	return found, nil
}

// readExactMatches returns, for each key, the stored rows whose primary key starts with exactly those values.
func (rc *Reconciler) readExactMatches(ctx context.Context, t *dialect.Table, keys [][]any) ([][][]any, error) {
	distinct := slices.SortedFunc(slices.Values(keys), rows.CompareKeys)
	distinct = slices.CompactFunc(distinct, func(a, b []any) bool { return rows.CompareKeys(a, b) == 0 })
	stored, err := rc.Sink.Tables.Read(ctx, rc.Sink.DB, t, distinct, maxStoredBytes)
	if err != nil {
		return nil, err
	}
	found := make([][][]any, len(keys))
	for i, key := range keys {
		found[i] = rowsWithKey(stored, key)
	}
	return found, nil
}

// rowsWithKey returns the rows that start with key, from rows sorted by primary key.
func rowsWithKey(sorted [][]any, key []any) [][]any {
	// CompareKeys needs the shorter argument first, so swap the arguments and negate the result.
	first, _ := slices.BinarySearchFunc(sorted, key, func(row, key []any) int { return -rows.CompareKeys(key, row) })
	end := first
	for end < len(sorted) && rows.CompareKeys(key, sorted[end]) == 0 {
		end++
	}
	return sorted[first:end]
}

// lookUpElements reads the stored rows for a mapping with a path, which builds a row from each JSON element. For each
// entry, the result has one row per element, which is nil if the table has no such row.
func (rc *Reconciler) lookUpElements(ctx context.Context, t *dialect.Table, changes []batch.Change) ([][][]any, error) {
	var distinct [][]any
	indexByID := make(map[string]int) // a database may find a row only for the first of two equal keys
	for i := range changes {
		for _, cells := range changes[i].Set {
			if _, known := indexByID[rowID(t, cells)]; !known {
				indexByID[rowID(t, cells)] = len(distinct)
				distinct = append(distinct, cells)
			}
		}
	}
	maxBytes := maxStoredBytes
	if len(changes) == 1 { // eachStored can't split a single entry
		maxBytes = math.MaxInt
	}
	stored, err := rc.Sink.Tables.LookUp(ctx, rc.Sink.DB, t, distinct, maxBytes)
	if err != nil {
		return nil, err
	}
	found := make([][][]any, len(changes))
	for i := range changes {
		for _, cells := range changes[i].Set {
			found[i] = append(found[i], stored[indexByID[rowID(t, cells)]])
		}
	}
	return found, nil
}

// rowID encodes a row's primary key as a map key.
func rowID(t *dialect.Table, row []any) string { return rows.KeyID(row[:len(t.Key)]) }

// ignoreFormatting keeps formatting from being reported as a difference. If a stored value differs from its Redis counterpart
// only in how the column's type formats it, ignoreFormatting overwrites it in stored with the Redis value.
func (rc *Reconciler) ignoreFormatting(ctx context.Context, t *dialect.Table, changes []batch.Change, stored [][][]any) error {
	if t.Write == dialect.Insert || len(t.Columns) == 0 {
		return nil
	}
	var fromRedis, fromDatabase [][]any
	for i := range changes {
		entryRows := changes[i].TableRows()
		counterparts, _ := changes[i].Route.Mapper.PairRows(entryRows, stored[i])
		for n, row := range entryRows {
			if counterparts[n] != nil {
				fromRedis = append(fromRedis, withOnlyComparableValues(t, row))
				fromDatabase = append(fromDatabase, counterparts[n])
			}
		}
	}
	return rc.Sink.Tables.IgnoreFormatDifferences(ctx, rc.Sink.DB, t, fromRedis, fromDatabase)
}

// withOnlyComparableValues returns a copy of a row with NULL for the values that are absent or accumulated.
// Those don't say what the table should hold, and IgnoreFormatDifferences skips NULLs.
func withOnlyComparableValues(t *dialect.Table, row []any) []any {
	row = slices.Clone(row)
	for n, c := range t.Columns {
		i := len(t.Key) + n // the primary key comes first
		if c.Merge.Accumulates() || row[i] == (value.Absent{}) {
			row[i] = nil
		}
	}
	return row
}

// isUnreadable reports whether a stored value couldn't be converted to the type of its mapped column.
func isUnreadable(v any) bool {
	_, ok := v.(dialect.Unreadable)
	return ok
}
