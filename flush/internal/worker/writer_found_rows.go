package worker

import (
	"context"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
)

// recordFoundRows records which mappings have found a row to update or a parent row.
//
// With no_row: drop, a change is discarded if the row that it needs is missing. But a mapping with the wrong
// primary key or foreign key would miss every row, and discard all its data. A mapping may therefore drop only a
// few changes until it has found one row. That fact is also stored in Redis, for later workers.
func (w *writer) recordFoundRows(ctx context.Context, b *batch.Batch) {
	for r, changes := range batch.ByRoute(b.Committed) {
		needsExistingRows := r.Table.Write == dialect.Update || r.DropsMissingParents || r.ParksWithoutRow
		if !needsExistingRows {
			continue
		}
		if isRecorded := b.Control.HasFoundRow(r.Name, r.Hash); isRecorded {
			r.HasFoundRow.Store(true)
			continue
		}
		if slices.ContainsFunc(changes, foundRow) {
			r.HasFoundRow.Store(true)
			// If this fails, the next batch that finds a row tries again.
			_ = w.job.Ledger.RecordFoundRow(ctx, r.Name, r.Hash)
		}
	}
}

// foundRow reports whether a committed change found the row or the parent row that it needs.
func foundRow(change batch.Change) bool {
	if !change.IsForTable() || change.Fate().Why == batch.MissingRow {
		return false
	}
	if change.Route.DropsMissingParents {
		return len(change.TableRows()) > 0
	}
	return true
}

// hasUnknownID reports whether an update found no row although its mapping has found others. That is no reason to
// pause the mapping: an application may count IDs that don't exist, for example because a visitor requested them.
func hasUnknownID(change *batch.Change) bool {
	return change.LacksRow() && change.Route.HasFoundRow.Load()
}
