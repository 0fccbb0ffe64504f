package worker

import (
	"context"
	"fmt"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/flush/internal/retry"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
)

// reasonParkedParent starts the reason for parking a change whose parent may itself be parked. Such a change
// doesn't count toward pausing its mapping.
const reasonParkedParent = "its parent row is missing, but a parked key or entry of "

// A missingParentHandler decides what happens to each change of a transaction that violated a foreign key. A
// change whose parent row is missing is postponed for as long as package retry allows. It is then parked, or
// dropped if its mapping has no_row: drop.
type missingParentHandler struct {
	session *Session
	batch   *pendingBatch
	tx      txResult // the failed transaction

	// A search finds out whether anything may still insert the parents that one mapping misses in one table. Only
	// mappings with no_row: drop need one, because a drop can't be undone.
	searches parentSearches

	// nextTx collects the changes that need another transaction: those that have their parents, those to drop,
	// and the consumed entries to store in lockkeeper_parked.
	nextTx []batch.Change
}

// handleMissingParents sets aside the changes of a failed transaction whose parent rows are missing, and writes
// the others. If it can't identify any such change, it falls back to bisection.
func (s *Session) handleMissingParents(ctx context.Context, b *pendingBatch, tx txResult) error {
	if canLookUpParents := s.sink.SQL != nil; !canLookUpParents {
		return s.isolateRejected(ctx, b, tx, dialect.BadReference)
	}

	handler := &missingParentHandler{
		session:  s,
		batch:    b,
		tx:       tx,
		searches: make(parentSearches),
	}
	found, err := handler.handleAll(ctx)
	if err != nil {
		return err
	}
	if !found {
		return s.isolateRejected(ctx, b, tx, dialect.BadReference)
	}
	return s.writeChanges(ctx, b, handler.nextTx)
}

// handleAll postpones, parks or drops each change that lacks a parent, and reports whether it found any.
func (h *missingParentHandler) handleAll(ctx context.Context) (found bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, job.WriteTimeout)
	defer cancel()

	missingByChange := h.session.sink.SQL.DiagnoseMissingParents(ctx, h.tx.changes, h.tx.err)
	for i, missing := range missingByChange {
		change := h.tx.changes[i]
		parentTable, lacksParent := batch.MissingParents(missing).FirstTable()
		if !lacksParent {
			h.addToNextTx(&change)
			continue
		}

		found = true
		if change.Route.DropsMissingParents {
			search := h.searchFor(ctx, change.Route, parentTable)
			err = h.postponeOrDrop(ctx, &change, missing, search)
		} else {
			err = h.postponeOrPark(ctx, &change, parentTable)
		}
		if err != nil {
			return false, err
		}
	}

	// Mark the Redis keys that hold the missing parents as dirty, so that their rows don't wait for the next scan.
	return found, h.searches.markParents(ctx, h.session.job.Ledger)
}

// searchFor returns the search for a mapping's parents in a table, and starts it if necessary.
func (h *missingParentHandler) searchFor(ctx context.Context, child *route.Route, table string) *parentSearch {
	ref := reference{child: child, parentTable: table}
	if h.searches[ref] == nil {
		h.searches[ref] = h.session.startParentSearch(ctx, h.batch, ref)
	}
	return h.searches[ref]
}

// postponeOrPark handles a missing parent without no_row: drop. Unlike a drop, parking can be undone, so there is
// no need to find out first whether the parent is merely late.
func (h *missingParentHandler) postponeOrPark(
	ctx context.Context, change *batch.Change, parentTable string,
) error {
	// A change that is postponed because of a locked row may be the one that inserts the parent. If there is such a
	// change, this one waits for it.
	if h.session.waiting.TryWaitForReference(change, time.Now()) {
		if needsTx := h.session.postponeChange(h.batch, change); needsTx {
			h.addToNextTx(change)
		}
		return nil
	}

	// Otherwise, the change gets a limited number of attempts. After the last, a dirty key is parked in Redis, and
	// a consumed entry is parked in the database by the next transaction.
	if !change.IsConsumed() {
		return h.session.retryOrParkDirtyKey(ctx, h.batch, change, h.rejectionFor(parentTable))
	}
	if h.batch.taken.Retries.WaitsBeforeParking(change) {
		h.postpone(change, retry.ParentUnknown)
		return nil
	}
	flagForParking(change, h.rejectionFor(parentTable))
	h.addToNextTx(change)
	return nil
}

func (h *missingParentHandler) rejectionFor(parentTable string) rejection {
	reason := "its foreign key refers to a missing row"
	if parentTable != dialect.UnknownTable {
		reason += " of the table " + parentTable
	}
	return rejection{
		class:  dialect.BadReference,
		code:   h.session.sink.Code(h.tx.err),
		reason: reason,
	}
}

// postponeOrDrop handles a missing parent under no_row: drop. It postpones the change while the parent may still
// arrive, and then drops it. It parks the change instead if the parent may be parked, or the mapping looks wrong.
func (h *missingParentHandler) postponeOrDrop(
	ctx context.Context, change *batch.Change, missing batch.MissingParents, search *parentSearch,
) error {
	search.collectParentKeys(ctx, change, missing) // for markParents in handleAll

	// Another mapping of this job may have the parent among its pending changes.
	if search.jobIsBehind {
		h.postpone(change, retry.ParentExpected)
		return nil
	}

	redisNow := h.batch.Control.ReadAt()
	hasAttemptsLeft := h.session.waiting.TryWaitBeforeDropping(&h.batch.taken.Retries, change, time.Now(), redisNow)
	if hasAttemptsLeft {
		h.postpone(change, retry.ParentUnknown)
		return nil
	}

	// The change has used up its attempts. Before dropping it, consider everything that may still insert the
	// parent: this job's mappings, other jobs and open transactions.
	writers, err := search.describeWriters(ctx, h.batch.Control)
	if err != nil {
		return err
	}
	// The parent may be in a writer's backlog, or in a Redis key that the next scan will find.
	if writers.AreBehind || retry.AwaitsScan(change, writers.ScanDelay, redisNow) {
		h.postpone(change, retry.ParentExpected)
		return nil
	}
	if parentMayBeParked := writers.ParkedBy != ""; parentMayBeParked {
		reason := reasonParkedParent + writers.ParkedBy +
			" may insert that row, so it was not dropped: resolve those first, then retry"
		return h.park(ctx, change, reason)
	}
	return h.dropUnlessMisconfigured(ctx, change, missing)
}

// dropUnlessMisconfigured drops a change whose parent isn't coming. If the mapping has dropped many changes and
// never written one, its foreign key is probably mapped to the wrong field, so the change is parked instead.
func (h *missingParentHandler) dropUnlessMisconfigured(
	ctx context.Context, change *batch.Change, missing batch.MissingParents,
) error {
	r := change.Route
	mappingLooksWrong := !h.batch.HasFoundRow(r) && h.session.dropped[r] >= ParkAllowance
	if mappingLooksWrong {
		reason := fmt.Sprintf("its parent row is missing, but it was not dropped because "+
			"the mapping has never written a row to table %s: "+
			"check the fields mapped to foreign keys, then retry", r.Table.Name)
		return h.park(ctx, change, reason)
	}

	h.session.dropped[r]++
	change.DropMissingParents(missing)
	h.addToNextTx(change)
	return nil
}

// postpone leaves a change for a later batch. With retry.ParentExpected, a writer of the parent table is behind,
// so the failure doesn't use up one of the change's attempts. With retry.ParentUnknown, it does.
func (h *missingParentHandler) postpone(change *batch.Change, parent retry.ParentState) {
	needsTx := h.session.waiting.PostponeForParent(h.batch.Batch, &h.batch.taken.Retries, change, parent)
	if needsTx {
		h.addToNextTx(change)
	}
}

// park parks a change that isn't safe to drop.
func (h *missingParentHandler) park(ctx context.Context, change *batch.Change, reason string) error {
	bad := &rows.BadValue{Reason: reason}
	if change.IsConsumed() {
		// The next transaction stores a refused entry in lockkeeper_parked.
		change.Refuse(bad)
		h.addToNextTx(change)
		return nil
	}
	parking := change.Parking(bad)
	return h.session.parkDirtyKey(ctx, h.batch, &parking)
}

func (h *missingParentHandler) addToNextTx(change *batch.Change) {
	h.nextTx = append(h.nextTx, *change)
}

// hasMissingParents reports whether consumed entries wait for their parent rows.
func (s *Session) hasMissingParents() bool {
	return s.consumer != nil && s.consumer.HasMissingParents()
}
