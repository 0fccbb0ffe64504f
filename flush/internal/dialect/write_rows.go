package dialect

import (
	"context"
	"fmt"
	"slices"
)

// Before a write, the writer sets aside two kinds of rows: those that already have their values (Unchanged), and those
// that another transaction has locked (Busy). Every outcome starts as Written, which here means "still to be written".
//
// Throughout this file, compared[n] is the form of rows[n] that is compared with the stored row. For the row
// {7, "title", now}, it is {7, "title", value.Absent}, so that a new updated_at alone doesn't cause an update.

// maxComparedKeys is how many keys the database compares with each other in one query.
const maxComparedKeys = 1000

// writeRows writes rows and returns their outcomes.
func (w *writer) writeRows(ctx context.Context, rows, compared [][]any) ([]Outcome, error) {
	outcomes := make([]Outcome, len(rows))
	if len(rows) > 0 && len(w.plan.table.Key) == 0 {
		return outcomes, w.appendRows(ctx, rows)
	}

	// The write may have to ask the database which keys are equal, such as Ann and ann. A mirror's upsert never asks.
	chunkSize := len(rows)
	if w.plan.hasAmbiguousKey() && !w.plan.table.IsMirror() {
		chunkSize = maxComparedKeys
	}
	for start := 0; start < len(rows); start += chunkSize {
		end := min(start+chunkSize, len(rows))
		if err := w.writeChunk(ctx, rows[start:end], compared[start:end], outcomes[start:end]); err != nil {
			return nil, err
		}

		// A later chunk could find a busy row unlocked, and write a newer value ahead of the skipped one.
		hasMoreChunks := end < len(rows)
		if hasMoreChunks && slices.Contains(outcomes[start:end], Busy) {
			return nil, ErrBusy
		}
	}
	return outcomes, nil
}

// appendRows inserts the rows of a mapping that has no key columns. It first takes the locks that their foreign keys
// need.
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
	if err := w.markRowsToSkip(ctx, rows, compared, outcomes); err != nil {
		return err
	}
	// failsIfBusy is set when a PK prefix's rows are replaced together, so that none of them may be left for later.
	if w.failsIfBusy && slices.Contains(outcomes, Busy) {
		return ErrBusy
	}
	if slices.Contains(outcomes, Unchanged) {
		w.hasUnchangedRows = true
	}

	pending, indexInChunk := filterByOutcome(rows, outcomes, Written)
	if len(pending) == 0 {
		return nil
	}
	noRow, err := w.applyRows(ctx, pending)
	if err != nil {
		return err
	}
	for _, n := range noRow {
		outcomes[indexInChunk[n]] = NoRow
	}
	return nil
}

// markRowsToSkip sets the outcomes of the rows that are Unchanged or Busy. It finds busy rows only if w.locksAhead
// is set, by trying to lock the rows with a SELECT before the write.
func (w *writer) markRowsToSkip(ctx context.Context, rows, compared [][]any, outcomes []Outcome) error {
	skipsUnchanged := !w.rewritesAll && w.mayFindUnchanged(compared)
	if !skipsUnchanged && !w.locksAhead {
		return nil
	}

	// Rows that target the same stored row are combined, so that they all get the same outcome.
	combined, err := w.combineCompared(ctx, rows, compared)
	if err != nil {
		return err
	}

	combinedOutcomes := make([]Outcome, len(combined.rows))
	if skipsUnchanged {
		if err := w.markUnchanged(ctx, combined.rows, combinedOutcomes); err != nil {
			return err
		}
	}
	if w.locksAhead {
		if err := w.lockBeforeWrite(ctx, combined.rows, combinedOutcomes); err != nil {
			return err
		}
	}

	for n, combinedIndex := range combined.indexes {
		outcomes[n] = combinedOutcomes[combinedIndex]
	}
	return nil
}

// combineCompared returns compared with one row per key. It must group the rows as the write will: if the write is
// going to ask the database whether Ann equals ann, so does this function.
func (w *writer) combineCompared(ctx context.Context, rows, compared [][]any) (combinedRows, error) {
	p := w.plan
	keys := rows // each row starts with its key
	keysMayCollide := p.hasAmbiguousKey() && len(keys) > 1
	if p.needsLookup && keysMayCollide {
		return w.combineByUnifiedKeys(ctx, compared, keys)
	}
	return p.combineRows(compared, keys)
}

// lockBeforeWrite takes the locks that the rows with the outcome Written need.
func (w *writer) lockBeforeWrite(ctx context.Context, rows [][]any, outcomes []Outcome) error {
	p := w.plan
	if p.table.neverUpdates() {
		// Locking this table's rows needs the UPDATE privilege, which the database user may lack. Lock only the rows
		// that their foreign keys refer to.
		toInsert, _ := filterByOutcome(rows, outcomes, Written)
		return p.server.lockParents(ctx, w.tx, p, toInsert)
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
	keys := rows // each row starts with its key
	combined, err := w.plan.combineRows(rows, keys)
	if err != nil {
		return nil, err
	}
	if w.plan.table.IsMirror() {
		return nil, w.writeMirrorRows(ctx, combined.rows)
	}

	done, err := w.tryFastPath(ctx, combined.rows)
	if err != nil {
		return nil, err
	}
	if done {
		return nil, nil
	}
	return w.writeBySlowPath(ctx, rows, combined)
}

// insertRows inserts rows, and returns the number of affected rows.
func (w *writer) insertRows(ctx context.Context, rows [][]any, existing onConflict) (count int64, err error) {
	p := w.plan
	filled := p.fillAbsent(rows)
	for _, group := range p.groupByColumns(filled) {
		affected, err := p.server.insertRows(ctx, w.tx, group.plan, group.rows, w.version, existing)
		if err != nil {
			return 0, err
		}
		count += affected
	}
	return count, nil
}

// An updateCount says how many rows were sent in an update, and how many the database reported as affected.
type updateCount struct {
	sent     int64
	affected int64
}

// updateRows updates the columns of p. A row whose non-key values are all absent has nothing to set, and isn't sent.
func (w *writer) updateRows(ctx context.Context, p *plan, rows [][]any) (updateCount, error) {
	var count updateCount
	for _, group := range p.groupByColumns(rows) {
		hasOnlyKey := len(group.plan.columns) == len(p.table.Key)
		if hasOnlyKey {
			continue
		}
		affected, err := p.server.updateRows(ctx, w.tx, group.plan, group.rows, w.version)
		if err != nil {
			return updateCount{}, err
		}
		count.sent += int64(len(group.rows))
		count.affected += affected
	}
	return count, nil
}
