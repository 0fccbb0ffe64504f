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
)

// maxStoredBytes limits one read. A batch can be somewhat larger than batch.MaxBytes.
const maxStoredBytes = 2 * batch.MaxBytes

// storedRows holds the rows that the database has for one change.
type storedRows = [][]any

// eachStored calls visit with each change and its stored rows. All changes must belong to one mapping.
//
// If the rows exceed maxStoredBytes, it handles each half of the changes separately. The rows of a single change
// are read regardless of their size.
func (rc *Reconciler) eachStored(
	ctx context.Context, t *dialect.Table, changes []batch.Change, visit func(*batch.Change, storedRows),
) error {
	if len(changes) == 0 {
		return nil
	}

	stored, err := rc.readStored(ctx, t, changes)
	if errors.Is(err, dialect.ErrTooLarge) {
		half := len(changes) / 2
		if err := rc.eachStored(ctx, t, changes[:half], visit); err != nil {
			return err
		}
		return rc.eachStored(ctx, t, changes[half:], visit)
	}
	if err != nil {
		return fmt.Errorf("flush: table %s: %w", t.Name, err)
	}

	if err := rc.ignoreFormatting(ctx, t, changes, stored); err != nil {
		return err
	}
	for i := range changes {
		visit(&changes[i], stored[i])
	}
	return nil
}

// readStored returns the stored rows of each change, in the order of changes.
func (rc *Reconciler) readStored(
	ctx context.Context, t *dialect.Table, changes []batch.Change,
) ([]storedRows, error) {
	// The changes share a mapping, so the first one stands for all. If that mapping expands a JSON array or map
	// (HasPath), Change.Set holds a table row for each element.
	first := &changes[0]
	hasRowPerElement := first.Set != nil && first.Route.HasPath
	if hasRowPerElement {
		return rc.lookUpElements(ctx, t, changes)
	}

	primaryKeys := lists.Map(changes, func(change batch.Change) []any { return change.PrimaryKey() })
	if first.Route.IsMirror {
		// A mirror's Redis key owns all rows under its PK prefix, so there may be several.
		return rc.readByPrefix(ctx, t, primaryKeys)
	}
	return rc.lookUpRows(ctx, t, primaryKeys)
}

// lookUpRows returns at most one stored row for each primary key. The database compares the keys, as it does in a
// write, so a match may be case-insensitive.
func (rc *Reconciler) lookUpRows(
	ctx context.Context, t *dialect.Table, primaryKeys [][]any,
) ([]storedRows, error) {
	stored, err := rc.Sink.Tables.LookUp(ctx, rc.Sink.DB, t, primaryKeys, maxStoredBytes)
	if err != nil {
		return nil, err
	}

	found := make([]storedRows, len(primaryKeys))
	for i := range stored {
		if stored[i] != nil {
			found[i] = stored[i : i+1]
		}
	}
	return found, nil
}

// readByPrefix returns, for each prefix, the stored rows whose primary key starts with exactly those values.
func (rc *Reconciler) readByPrefix(
	ctx context.Context, t *dialect.Table, prefixes [][]any,
) ([]storedRows, error) {
	sortedRows, err := rc.Sink.Tables.Read(ctx, rc.Sink.DB, t, sortedDistinct(prefixes), maxStoredBytes)
	if err != nil {
		return nil, err
	}

	found := make([]storedRows, len(prefixes))
	for i, prefix := range prefixes {
		found[i] = rowsWithPrefix(sortedRows, prefix)
	}
	return found, nil
}

func sortedDistinct(prefixes [][]any) [][]any {
	sorted := slices.SortedFunc(slices.Values(prefixes), rows.CompareKeys)
	equal := func(a, b []any) bool { return rows.CompareKeys(a, b) == 0 }
	return slices.CompactFunc(sorted, equal)
}

// rowsWithPrefix returns the rows that start with prefix, from rows sorted by primary key.
func rowsWithPrefix(sorted [][]any, prefix []any) storedRows {
	start, _ := slices.BinarySearchFunc(sorted, prefix, compareToPrefix)
	end := start
	for end < len(sorted) && compareToPrefix(sorted[end], prefix) == 0 {
		end++
	}
	return sorted[start:end]
}

// compareToPrefix compares the first len(prefix) cells of a row with prefix. CompareKeys needs the shorter slice
// first, so the arguments are swapped and the result is negated.
func compareToPrefix(row, prefix []any) int { return -rows.CompareKeys(prefix, row) }

// lookUpElements reads the stored rows for a mapping with a path, which builds a row from each JSON element. For
// each change, the result has one row per element, which is nil if the table has no such row.
func (rc *Reconciler) lookUpElements(
	ctx context.Context, t *dialect.Table, changes []batch.Change,
) ([]storedRows, error) {
	// A single change has no size limit, because eachStored can't split it. LookUp and Read lift the limit themselves
	// for one primary key or prefix, but here a single change can have many primary keys.
	maxBytes := maxStoredBytes
	if len(changes) == 1 {
		maxBytes = math.MaxInt
	}

	// If a lookup repeats a primary key, a database may find the row only for the first occurrence.
	distinct, indexByID := distinctElements(t, changes)
	stored, err := rc.Sink.Tables.LookUp(ctx, rc.Sink.DB, t, distinct, maxBytes)
	if err != nil {
		return nil, err
	}

	found := make([]storedRows, len(changes))
	for i := range changes {
		for _, element := range changes[i].Set {
			index := indexByID[rowID(t, element)]
			found[i] = append(found[i], stored[index])
		}
	}
	return found, nil
}

// distinctElements returns the first table row for each primary key, and its index in that list by rowID.
func distinctElements(t *dialect.Table, changes []batch.Change) (distinct [][]any, indexByID map[string]int) {
	indexByID = make(map[string]int)
	for i := range changes {
		for _, element := range changes[i].Set {
			id := rowID(t, element)
			if _, known := indexByID[id]; !known {
				indexByID[id] = len(distinct)
				distinct = append(distinct, element)
			}
		}
	}
	return distinct, indexByID
}

// rowID encodes a row's primary key as a map key.
func rowID(t *dialect.Table, row []any) string { return rows.KeyID(row[:len(t.Key)]) }
