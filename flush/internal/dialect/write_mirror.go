package dialect

import (
	"context"
	"fmt"
	"math"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// writeMirrorRows upserts the rows of a mirror. If too few rows are affected and no trigger explains it, it checks
// whether the database treated two keys as equal.
func (w *writer) writeMirrorRows(ctx context.Context, rows [][]any) error {
	p := w.plan
	count, err := w.upsertKeepingIDs(ctx, rows)
	if err != nil {
		return err
	}
	w.hasSkippedRows = count < int64(len(rows))
	if !w.hasSkippedRows || p.hasTriggers() {
		return nil
	}
	if p.server.facts().countsOnlyChanges && !p.isVersioned {
		return nil // the uncounted rows may simply be unchanged
	}
	stored, err := w.findRows(ctx, p.keyPlan, rows)
	if err != nil {
		return err
	}
	if missing := splitByStored(rows, stored).missing; len(missing) > 0 {
		return fmt.Errorf("%w: the row %s is missing; the database may treat its key as equal to another key", ErrSkipped, p.showKey(missing[0]))
	}
	return nil
}

// upsertKeepingIDs upserts rows, and returns the number of affected rows. An upsert evaluates column defaults even
// for an existing row, which would waste sequence values, so existing rows are sent with their stored IDs.
func (w *writer) upsertKeepingIDs(ctx context.Context, rows [][]any) (int64, error) {
	p := w.plan
	if p.planWithIDs == nil {
		return p.server.insertRows(ctx, w.tx, p, rows, w.version, updateOnConflict)
	}
	ids, err := w.findRows(ctx, p.idPlan, rows)
	if err != nil {
		return 0, err
	}
	var existing, added [][]any
	for i, row := range rows {
		if ids[i] == nil {
			added = append(added, row)
		} else {
			existing = append(existing, slices.Concat(row, ids[i][len(p.table.Key):]))
		}
	}
	updated, err := p.server.insertRows(ctx, w.tx, p.planWithIDs, existing, w.version, updateOnConflict)
	if err != nil {
		return 0, err
	}
	inserted, err := p.server.insertRows(ctx, w.tx, p, added, w.version, updateOnConflict)
	if err != nil {
		return 0, err
	}
	return updated + inserted, nil
}

// findRows returns the stored row for the key of each row, or nil if there is none. It reads the columns of p.
func (w *writer) findRows(ctx context.Context, p *plan, rows [][]any) ([][]any, error) {
	keys := make([][]any, len(rows))
	indexOfKey := make(map[string]int, len(rows))
	for i, row := range rows {
		keys[i] = row[:len(p.table.Key)]
		indexOfKey[p.encodeKey(row)] = i
	}
	stored, err := readRows(ctx, w.tx, p, keys, noVersion, math.MaxInt)
	if err != nil {
		return nil, err
	}
	found := make([][]any, len(rows))
	for _, row := range stored {
		i, known := indexOfKey[p.encodeKey(row)]
		if len(rows) == 1 {
			i = 0 // the row belongs to the only key, even if the database returns that key in another format
		} else if !known { // the column reformatted a key, so bisect to find out which
			return ReadHalves(rows, func(half [][]any) ([][]any, error) { return w.findRows(ctx, p, half) })
		}
		if found[i] == nil || w.hasVersion(row) { // child tables can have several rows of one key
			found[i] = row
		}
	}
	return found, nil
}

// hasVersion reports whether this transaction has written a row. The row must have been read with plan.versionPlan,
// whose last column is the version.
func (w *writer) hasVersion(row []any) bool { return value.Equal(row[len(row)-1], w.version) }
