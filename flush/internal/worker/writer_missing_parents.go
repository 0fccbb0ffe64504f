package worker

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/sink"
)

// A missingParentHandler decides what happens to each change of a transaction that violated a foreign key. A
// change whose parent row is missing is postponed for as long as that row may still arrive (package parents). It is
// then parked, or dropped if its mapping has no_row: drop.
type missingParentHandler struct {
	writer *writer
	batch  *pendingBatch
	tx     txResult // the failed transaction

	// linked collects the changes whose parents seem to be rows of the failed transaction itself; see findLinked.
	linked []batch.Change

	// nextTx collects the changes that need another transaction: those that have their parents, those to drop,
	// and the consumed entries to store in lockkeeper_parked.
	nextTx []batch.Change
}

// handleMissingParents sets aside the changes of a failed transaction whose parent rows are missing, and writes
// the others. If it can't identify any such change, it falls back to isolateRejected.
func (w *writer) handleMissingParents(ctx context.Context, b *pendingBatch, tx txResult) error {
	if canLookUpParents := w.sink.SQL != nil; !canLookUpParents {
		return w.isolateRejected(ctx, b, tx, dialect.BadReference)
	}

	handler := &missingParentHandler{writer: w, batch: b, tx: tx}
	found, err := handler.handleAll(ctx)
	if err != nil {
		return err
	}
	if !found {
		return w.isolateRejected(ctx, b, tx, dialect.BadReference)
	}
	if err := w.writeChanges(ctx, b, handler.linked); err != nil {
		return err
	}
	return w.writeChanges(ctx, b, handler.nextTx)
}

// handleAll postpones, parks or drops each change that lacks a parent, and reports whether it found any.
func (h *missingParentHandler) handleAll(ctx context.Context) (found bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, job.WriteTimeout)
	defer cancel()

	missingByChange, partlyChecked := h.writer.sink.SQL.DiagnoseMissingParents(ctx, h.tx.changes, h.tx.err)
	for _, r := range partlyChecked {
		h.writer.parents.WatchTables(ctx, h.batch.forParents, r)
	}

	isLinked := h.findLinked(ctx)
	for i, missing := range missingByChange {
		change := h.tx.changes[i]
		if isLinked[i] {
			found = true
			h.linked = append(h.linked, change)
			continue
		}
		if !missing.AffectsAnyRow() {
			h.addToNextTx(&change)
			continue
		}

		found = true
		if err := h.handle(ctx, &change, missing); err != nil {
			return false, err
		}
	}
	return found, nil
}

// findLinked reports which changes get another transaction without the others. With deferred foreign keys, rows that
// reference each other are valid together, but each seems to lack its parent if an orphan makes the commit fail.
func (h *missingParentHandler) findLinked(ctx context.Context) []bool {
	changes := h.tx.changes
	isLinked := make([]bool, len(changes))
	if !h.writer.sink.SQL.IsRefusedAtCommit(h.tx.err) || !h.writer.parents.HasCycle() {
		return isLinked
	}

	changesPerRow := make(map[string]int)
	for i := range changes {
		if changes[i].IsForTable() {
			changesPerRow[changes[i].Target()]++
		}
	}
	byPrimaryKey := make(map[string][]int)
	references := make([][]string, len(changes))
	for i := range changes {
		change := &changes[i]
		// New entries must be committed in order, and so must several changes to one row.
		isNewEntry := change.IsConsumed() && change.Taken.Retry == nil
		if isNewEntry || !change.IsForTable() || changesPerRow[change.Target()] > 1 {
			continue
		}
		primaryKey := fmt.Sprint(change.PrimaryKey())
		byPrimaryKey[primaryKey] = append(byPrimaryKey[primaryKey], i)
		references[i] = h.writer.parents.KeysOf(ctx, change, nil)
	}

	// A change is linked if following its references leads into a cycle.
	isVisited := make([]bool, len(changes))
	var leadsToCycle func(i int) bool
	leadsToCycle = func(i int) bool {
		if !isVisited[i] {
			isVisited[i] = true
			isLinked[i] = true // the result for a reference that leads back here
			isLinked[i] = slices.ContainsFunc(references[i], func(key string) bool {
				return slices.ContainsFunc(byPrimaryKey[key], func(j int) bool { return j != i && leadsToCycle(j) })
			})
		}
		return isLinked[i]
	}
	for i := range changes {
		leadsToCycle(i)
	}
	if haveFailedAlone := !slices.Contains(isLinked, false); haveFailedAlone {
		clear(isLinked)
	}
	return isLinked
}

// handle postpones a change while its parent may still arrive, and then drops or parks it.
func (h *missingParentHandler) handle(ctx context.Context, change *batch.Change, missing batch.MissingParents) error {
	w := h.writer
	retries := &h.batch.taken.Retries

	// A change that is postponed because of a locked row may be the one that inserts the parent.
	if w.waiting.TryWaitForReference(change, time.Now()) {
		if needsTx := w.postponeChange(h.batch, change); needsTx {
			h.addToNextTx(change)
		}
		return nil
	}

	prospect, parkedBy := w.parents.LookFor(ctx, h.batch.forParents, change, missing)
	if w.waiting.TryWaitForParent(retries, change, prospect, time.Now(), h.batch.Control.ReadAt()) {
		if end := w.parents.ExpectedWaitEnd(h.batch.forParents, change, missing); !end.IsZero() {
			retries.GrantGrace(change, h.batch.Control.ReadAt().Add(time.Until(end)))
		}
		if needsTx := w.waiting.PostponeForParent(h.batch.Batch, retries, change); needsTx {
			h.addToNextTx(change)
		}
		return nil
	}

	switch {
	case !change.Route.DropsMissingParents:
		return h.parkAsRejected(ctx, change, missing)
	case prospect == batch.RowMayBeParked:
		return h.park(ctx, change, batch.ParkedParentReason(parkedBy))
	default:
		return h.dropUnlessMisconfigured(ctx, change, missing)
	}
}

// parkAsRejected parks a dirty key in Redis, or has the next transaction park a consumed entry in the database.
func (h *missingParentHandler) parkAsRejected(
	ctx context.Context, change *batch.Change, missing batch.MissingParents,
) error {
	rejected := h.rejectionFor(missing.Tables()[0])
	if change.IsConsumed() {
		flagForParking(change, rejected)
		h.addToNextTx(change)
		return nil
	}
	parking := rejected.parkingFor(change)
	return h.writer.parkDirtyKey(ctx, h.batch, &parking)
}

func (h *missingParentHandler) rejectionFor(parentTable string) rejection {
	reason := "its foreign key refers to a missing row"
	if parentTable != dialect.UnknownTable {
		reason += " of the table " + parentTable
	}
	return rejection{
		class:  dialect.BadReference,
		code:   h.writer.sink.Code(h.tx.err),
		reason: reason,
	}
}

// dropUnlessMisconfigured drops a change whose parent isn't coming. If the mapping has dropped many changes and
// never written one, its foreign key is probably mapped to the wrong field, so the change is parked instead.
func (h *missingParentHandler) dropUnlessMisconfigured(
	ctx context.Context, change *batch.Change, missing batch.MissingParents,
) error {
	r := change.Route
	mappingLooksWrong := !h.batch.HasFoundRow(r) && h.writer.dropped[r] >= ParkAllowance
	if mappingLooksWrong {
		reason := fmt.Sprintf("its parent row is missing, but it was not dropped because "+
			"the mapping has never written a row to table %s: "+
			"check the fields mapped to foreign keys, then retry", r.Table.Name)
		return h.park(ctx, change, &rows.BadValue{Reason: reason})
	}

	h.writer.dropped[r]++
	change.DropMissingParents(missing)
	h.addToNextTx(change)
	return nil
}

// park parks a change that isn't safe to drop.
func (h *missingParentHandler) park(ctx context.Context, change *batch.Change, bad *rows.BadValue) error {
	if change.IsConsumed() {
		// The next transaction stores a refused entry in lockkeeper_parked.
		change.Refuse(bad)
		h.addToNextTx(change)
		return nil
	}
	parking := change.Parking(bad)
	return h.writer.parkDirtyKey(ctx, h.batch, &parking)
}

func (h *missingParentHandler) addToNextTx(change *batch.Change) {
	h.nextTx = append(h.nextTx, *change)
}

// mayGetMissingRow reports whether a change that failed on its own should wait, because it needs a row that a mapping
// may still insert. This covers the changes that are never dropped, such as those of custom SQL.
func (w *writer) mayGetMissingRow(
	ctx context.Context, b *pendingBatch, change *batch.Change, class dialect.Class, txErr error,
) bool {
	switch {
	case sink.LacksRow(txErr) && change.MissingRow == batch.RowMayArrive:
		w.parents.ExpectRow(ctx, b.forParents, change)
		b.delaysOutcome = true
	case class == dialect.BadReference && !change.IsDelete && w.sink.SQL != nil:
		ctx, cancel := context.WithTimeout(ctx, job.WriteTimeout)
		defer cancel()
		unknown := slices.Repeat(batch.MissingParents{{dialect.UnknownTable}}, len(change.TableRows()))
		if prospect, _ := w.parents.LookFor(ctx, b.forParents, change, unknown); prospect != batch.RowMayArrive {
			return false
		}
		b.delaysOutcome = b.delaysOutcome || change.IsConsumed()
	default:
		return false
	}
	return w.waiting.TryWaitForParent(&b.taken.Retries, change, batch.RowMayArrive, time.Now(), b.Control.ReadAt())
}
