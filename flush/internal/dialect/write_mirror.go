package dialect

import (
	"context"
	"fmt"
	"math"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// writeMirrorRows upserts the rows of a mirror. If fewer rows are affected than were sent, and nothing harmless
// explains that, it checks that all of them exist.
func (w *writer) writeMirrorRows(ctx context.Context, rows [][]any) error {
	p := w.plan
	count, err := w.upsertKeepingIDs(ctx, rows)
	if err != nil {
		return err
	}
	// A skipped row keeps its old version. The deletes that follow need to know, or they would consider it obsolete.
	w.hasSkippedRows = count < int64(len(rows))
	if !w.hasSkippedRows {
		return nil
	}

	// Some databases don't count unchanged rows. In a versioned table there are none, because the version changes.
	mayBeUnchanged := p.server.facts().countsOnlyChanges && !p.isVersioned
	if p.hasTriggers() || mayBeUnchanged {
		return nil
	}
	return w.confirmRowsExist(ctx, rows)
}

// confirmRowsExist returns ErrSkipped if the table lacks one of the rows.
func (w *writer) confirmRowsExist(ctx context.Context, rows [][]any) error {
	stored, err := w.findRows(ctx, w.plan.keyPlan, rows)
	if err != nil {
		return err
	}
	if missing := splitByStored(rows, stored).missing; len(missing) > 0 {
		return fmt.Errorf("%w: the row %s is missing; the database may treat its key as equal to another key",
			ErrSkipped, w.plan.showKey(missing[0]))
	}
	return nil
}

// upsertKeepingIDs upserts rows, and returns the number of affected rows. An upsert evaluates column defaults even
// for an existing row, which would waste sequence values, so existing rows are sent with their stored IDs.
func (w *writer) upsertKeepingIDs(ctx context.Context, rows [][]any) (int64, error) {
	p := w.plan
	// For a table with the key name, the mapped column score and an unmapped auto-increment column id:
	//
	//	p              name, score
	//	p.idPlan       name, id
	//	p.planWithIDs  name, score, id
	hasGeneratedIDs := p.planWithIDs != nil
	if !hasGeneratedIDs {
		return w.upsertRows(ctx, p, rows)
	}

	stored, err := w.findRows(ctx, p.idPlan, rows)
	if err != nil {
		return 0, err
	}
	var rowsWithIDs, newRows [][]any
	for n, row := range rows {
		if stored[n] == nil {
			newRows = append(newRows, row)
			continue
		}
		ids := stored[n][len(p.table.Key):]
		rowsWithIDs = append(rowsWithIDs, slices.Concat(row, ids))
	}

	updated, err := w.upsertRows(ctx, p.planWithIDs, rowsWithIDs)
	if err != nil {
		return 0, err
	}
	inserted, err := w.upsertRows(ctx, p, newRows)
	if err != nil {
		return 0, err
	}
	return updated + inserted, nil
}

// upsertRows upserts rows that have the columns of p, and returns the number of affected rows.
func (w *writer) upsertRows(ctx context.Context, p *plan, rows [][]any) (int64, error) {
	return w.plan.server.insertRows(ctx, w.tx, p, rows, w.version, updateOnConflict)
}

// findRows returns the stored row for the key of each row, or nil if there is none. It reads the columns of p.
func (w *writer) findRows(ctx context.Context, p *plan, rows [][]any) ([][]any, error) {
	keys := make([][]any, len(rows))
	for n, row := range rows {
		keys[n] = row[:len(p.table.Key)]
	}
	stored, err := readRows(ctx, w.tx, p, keys, noVersion, math.MaxInt)
	if err != nil {
		return nil, err
	}
	if found, ok := w.alignByKey(p, rows, stored); ok {
		return found, nil
	}

	// We asked for Ann and Bob, say, and got a row for ann. Only the database knows which key that row matched, so
	// bisect until the key is requested by itself.
	return ReadHalves(rows, func(half [][]any) ([][]any, error) {
		return w.findRows(ctx, p, half)
	})
}

// alignByKey arranges the stored rows so that found[n] has the key of rows[n], or is nil. It fails if it can't tell
// which of rows a stored row belongs to.
func (w *writer) alignByKey(p *plan, rows, stored [][]any) (found [][]any, ok bool) {
	indexOfKey := make(map[string]int, len(rows))
	for n, row := range rows {
		indexOfKey[p.encodeKey(row)] = n
	}

	found = make([][]any, len(rows))
	for _, row := range stored {
		n, known := indexOfKey[p.encodeKey(row)]
		if !known {
			if len(rows) != 1 {
				return nil, false
			}
			n = 0 // only one key was requested, so this is its row, even if it says ann for Ann
		}

		// A key can have several rows, because PostgreSQL's unique indexes don't cover inheriting tables. If p
		// reads the version, prefer the row that this transaction has written. Otherwise, the choice is arbitrary.
		if found[n] == nil || w.hasVersion(row) {
			found[n] = row
		}
	}
	return found, true
}

// hasVersion reports whether this transaction has written a row. The result is meaningful only if the row was read
// with plan.versionPlan, whose last column is the version.
func (w *writer) hasVersion(row []any) bool { return value.Equal(row[len(row)-1], w.version) }
