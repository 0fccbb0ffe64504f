package worker

import (
	"context"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
)

// A missing row can mean that the application deleted it, or that the mapping has the wrong key. One row that was found
// rules out the latter, and lifts the limit on no_row: drop.

// noteFoundRows records which mappings have found a row to update or a parent row, for this worker and later ones.
func (s *Session) noteFoundRows(ctx context.Context, b *batch.Batch) {
	for r, run := range batch.ByRoute(b.Committed) {
		needsExistingRows := r.Table.Write == dialect.Update || r.DropsMissingParents
		if !needsExistingRows {
			continue
		}
		if b.Control.HasFoundRow(r.Name, r.Hash) {
			r.HasFoundRow.Store(true)
			continue
		}
		if slices.ContainsFunc(run, foundRow) {
			r.HasFoundRow.Store(true)
			_ = s.job.Ledger.RecordFoundRow(ctx, r.Name, r.Hash) // on failure, the next row tries again
		}
	}
}

// foundRow reports whether a committed row found the table row or the parent row that it needs.
func foundRow(change batch.Change) bool {
	if !change.IsForTable() || change.LacksRow() {
		return false
	}
	if change.Route.DropsMissingParents {
		return len(change.TableRows()) > 0
	}
	return true
}

// mayDropAfterAll reports whether an update that found no row can be dropped rather than parked, because its mapping
// has found a row by now, possibly in a later transaction of the same batch.
func mayDropAfterAll(change *batch.Change) bool {
	if change.IsConsumed() {
		return false // its outcome is already committed
	}
	return change.Route.DropsNoRow && hasUnknownID(change)
}

// hasUnknownID reports whether an update found no row although its mapping has found others. That is no reason to
// pause the mapping: an application may count IDs that don't exist, for example because a visitor requested them.
func hasUnknownID(change *batch.Change) bool {
	return change.LacksRow() && change.Route.HasFoundRow.Load()
}
