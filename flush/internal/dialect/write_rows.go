package dialect

import (
	"context"
	"fmt"
	"slices"
)

// maxComparedKeys is how many keys the database compares with each other in one query.
const maxComparedKeys = 1000

// writeRows writes rows and returns their outcomes. If the database has to compare their keys, it works in chunks
// of maxComparedKeys.
func (w *writer) writeRows(ctx context.Context, rows, compared [][]any) ([]Outcome, error) {
	outcomes := make([]Outcome, len(rows))
	if len(rows) > 0 && len(w.plan.table.Key) == 0 {
		return outcomes, w.appendRows(ctx, rows)
	}
	chunkSize := len(rows)
	if w.plan.hasAmbiguousKey() && !w.plan.table.IsMirror() {
		chunkSize = maxComparedKeys
	}
	for start := 0; start < len(rows); start += chunkSize {
		end := min(start+chunkSize, len(rows))
		if err := w.writeChunk(ctx, rows[start:end], compared[start:end], outcomes[start:end]); err != nil {
			return nil, err
		}
		// A later chunk could find the row unlocked, and write a newer value ahead of the skipped one.
		if end < len(rows) && slices.Contains(outcomes[start:end], Busy) {
			return nil, ErrBusy
		}
	}
	return outcomes, nil
}

// appendRows inserts rows without a key.
func (w *writer) appendRows(ctx context.Context, rows [][]any) error {
	if err := w.plan.server.lockParents(ctx, w.tx, w.plan, rows); err != nil {
		return err
	}
	count, err := w.insertRows(ctx, rows, failOnConflict)
	if err != nil {
		return err
	}
	if count < int64(len(rows)) {
		return fmt.Errorf("%w: the database inserted %d of %d rows", ErrSkipped, count, len(rows))
	}
	return nil
}

// writeChunk writes the rows that are neither unchanged nor busy, and sets the outcomes of all.
func (w *writer) writeChunk(ctx context.Context, rows, compared [][]any, outcomes []Outcome) error {
	skippable, err := w.screenRows(ctx, rows, compared)
	if err != nil {
		return err
	}
	if w.failsIfBusy && slices.Contains(skippable, Busy) {
		return ErrBusy
	}
	copy(outcomes, skippable)
	if slices.Contains(skippable, Unchanged) {
		w.hasUnchangedRows = true
	}
	pending, indexes := filterByOutcome(rows, outcomes, Written)
	if len(pending) == 0 {
		return nil
	}
	missing, err := w.applyRows(ctx, pending)
	if err != nil {
		return err
	}
	for _, i := range missing {
		outcomes[indexes[i]] = NoRow
	}
	return nil
}

// screenRows marks the rows to skip as Unchanged or Busy, and locks the others if w.locksAhead is set. It returns an
// outcome for each row, or nil if neither check applies.
//
// compared holds the same rows, with value.Absent for each value that must not cause an update by itself.
func (w *writer) screenRows(ctx context.Context, rows, compared [][]any) ([]Outcome, error) {
	p := w.plan
	skipsUnchanged := !w.rewritesAll && w.mayFindUnchanged(compared)
	if !skipsUnchanged && !w.locksAhead {
		return nil, nil
	}
	// Changes to the same stored row are combined, so that they all get the same outcome.
	keys := rows
	mayShareRows := p.hasAmbiguousKey() && len(rows) > 1
	if p.needsLookup && mayShareRows {
		var err error
		keys, err = w.unifyKeys(ctx, rows)
		if err != nil {
			return nil, err
		}
	}
	changes, err := p.combineRows(compared, keys)
	if err != nil {
		return nil, err
	}
	combined := make([]Outcome, len(changes.rows))
	if skipsUnchanged {
		if err := w.markUnchanged(ctx, changes.rows, combined); err != nil {
			return nil, err
		}
	}
	if w.locksAhead {
		if err := w.lockBeforeWrite(ctx, changes.rows, combined); err != nil {
			return nil, err
		}
	}
	outcomes := make([]Outcome, len(rows))
	for i, index := range changes.indexes {
		outcomes[i] = combined[index]
	}
	return outcomes, nil
}

// lockBeforeWrite takes the locks that the rows with the outcome Written need.
func (w *writer) lockBeforeWrite(ctx context.Context, rows [][]any, outcomes []Outcome) error {
	p := w.plan
	if p.table.neverUpdates() { // the user may lack the privilege to lock this table's rows
		toInsert, _ := filterByOutcome(rows, outcomes, Written)
		return p.server.lockParents(ctx, w.tx, p, toInsert) // locks the rows that their foreign keys refer to
	}
	return w.lockFreeRows(ctx, rows, outcomes)
}

// filterByOutcome returns the rows that have an outcome, and their indexes.
func filterByOutcome(rows [][]any, outcomes []Outcome, wanted Outcome) (selected [][]any, indexes []int) {
	selected = make([][]any, 0, len(rows))
	indexes = make([]int, 0, len(rows))
	for i, outcome := range outcomes {
		if outcome == wanted {
			selected = append(selected, rows[i])
			indexes = append(indexes, i)
		}
	}
	return selected, indexes
}

// applyRows combines rows with the same key, and writes them in one of three ways. A mirror upserts whole rows.
// Other tables try a fast path that doesn't read the table, and fall back to looking the rows up first.
//
// If the mapping only updates, noRow has the indexes of the rows that don't exist.
func (w *writer) applyRows(ctx context.Context, rows [][]any) (noRow []int, err error) {
	changes, err := w.plan.combineRows(rows, rows)
	if err != nil {
		return nil, err
	}
	if w.plan.table.IsMirror() {
		return nil, w.writeMirrorRows(ctx, changes.rows)
	}
	done, err := w.tryFastPath(ctx, changes.rows)
	if err != nil {
		return nil, err
	}
	if done {
		return nil, nil
	}
	return w.writeBySlowPath(ctx, rows, changes)
}

// insertRows inserts rows, and returns the number of affected rows.
func (w *writer) insertRows(ctx context.Context, rows [][]any, existing onConflict) (count int64, err error) {
	for _, g := range w.plan.groupByColumns(w.plan.fillAbsent(rows)) {
		n, err := w.plan.server.insertRows(ctx, w.tx, g.plan, g.rows, w.version, existing)
		if err != nil {
			return 0, err
		}
		count += n
	}
	return count, nil
}

// updateRows returns the number of affected rows, and the number sent. Rows with no column to set aren't sent.
func (w *writer) updateRows(ctx context.Context, p *plan, rows [][]any) (count, sent int64, err error) {
	for _, g := range p.groupByColumns(rows) {
		if len(g.plan.columns) == len(p.table.Key) {
			continue
		}
		n, err := p.server.updateRows(ctx, w.tx, g.plan, g.rows, w.version)
		if err != nil {
			return 0, 0, err
		}
		count += n
		sent += int64(len(g.rows))
	}
	return count, sent, nil
}
