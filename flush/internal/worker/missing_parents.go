package worker

import (
	"context"
	"fmt"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/flush/internal/retry"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
)

// A row whose foreign key refers to a missing parent row waits as backlog for as long as package retry allows. It is
// then parked, or dropped if its mapping has no_row: drop.
//
// A result named needsTx means that the row must go into another transaction, which writes, parks or drops it.

// reasonParkedParent starts the reason for parking a row whose parent may itself be parked. Such a row doesn't count
// toward pausing its mapping.
const reasonParkedParent = "its parent row is missing, but a parked key or entry of "

// handleMissingParents looks for rows with missing parents after a foreign key violation, and postpones, parks or drops
// them. If it found any, it returns the rows that still need a transaction.
func (s *Session) handleMissingParents(ctx context.Context, b *pendingBatch, changes []batch.Change, txErr error) (remaining []batch.Change, found bool, err error) {
	if s.sink.SQL == nil { // a custom sink can't look up parent rows
		return nil, false, nil
	}
	ctx, cancel := context.WithTimeout(ctx, job.WriteTimeout)
	defer cancel()
	searches := make(parentSearches)
	// list[i] can hold several table rows. For each of them, parentTables names the table that lacks its parent, or is
	// "" if no parent is missing.
	for i, parentTables := range s.sink.SQL.DiagnoseMissingParents(ctx, changes, txErr) {
		change := changes[i]
		table, lacksParent := batch.MissingParents(parentTables).FirstTable()
		if !lacksParent {
			remaining = append(remaining, change)
			continue
		}
		found = true
		var needsTx bool
		if change.Route.DropsMissingParents {
			search := searches.get(ctx, s, b, change.Route, table)
			needsTx, err = s.postponeOrDrop(ctx, b, &change, parentTables, search)
		} else {
			needsTx, err = s.postponeOrPark(ctx, b, &change, table, txErr)
		}
		if err != nil {
			return nil, false, err
		}
		if needsTx {
			remaining = append(remaining, change)
		}
	}
	if err := searches.markParents(ctx, s.job.Ledger); err != nil {
		return nil, false, err
	}
	return remaining, found, nil
}

// postponeOrPark postpones a row with a missing parent, or parks it. Unlike a drop, parking can be undone, so there
// is no need to find out first whether the parent is merely late.
func (s *Session) postponeOrPark(ctx context.Context, b *pendingBatch, change *batch.Change, parentTable string, txErr error) (needsTx bool, err error) {
	if s.waiting.TryWaitForReference(change, time.Now()) {
		return s.postponeChange(b, change), nil
	}
	if change.IsConsumed() && b.taken.Retries.WaitsBeforeParking(change) { // parkOrRetry handles a dirty key's attempts
		return s.postponeForParent(b, change, retry.ParentUnknown), nil
	}
	reason := "its foreign key refers to a missing row"
	if parentTable != dialect.UnknownTable {
		reason += " of the table " + parentTable
	}
	return s.parkOrRetry(ctx, b, change, rejection{class: dialect.BadReference, code: s.sink.Code(txErr), reason: reason})
}

// postponeOrDrop handles a missing parent under no_row: drop. It postpones the row while the parent may still arrive,
// and then drops it. It parks the row instead if the parent may be parked, or if the mapping looks wrong.
func (s *Session) postponeOrDrop(ctx context.Context, b *pendingBatch, change *batch.Change, parentTables batch.MissingParents, search *parentSearch) (needsTx bool, err error) {
	search.collectParentKeys(ctx, change, parentTables)
	if search.jobIsBehind {
		return s.postponeForParent(b, change, retry.ParentExpected), nil
	}
	redisNow := b.Control.ReadAt()
	if s.waiting.WaitsBeforeDropping(&b.taken.Retries, change, time.Now(), redisNow) {
		return s.postponeForParent(b, change, retry.ParentUnknown), nil
	}

	// The row has used up its attempts. Before dropping it, consider everything that may still insert the parent: this
	// job's mappings, other jobs and open transactions.
	writers, err := search.describeWriters(ctx, b.Control)
	if err != nil {
		return false, err
	}
	if writers.AreBehind || retry.AwaitsScan(change, writers.ScanDelay, redisNow) {
		return s.postponeForParent(b, change, retry.ParentExpected), nil
	}
	if writers.ParkedBy != "" {
		reason := reasonParkedParent + writers.ParkedBy + " may insert that row, so it was not dropped: resolve those first, then retry"
		return s.parkInsteadOfDropping(ctx, b, change, reason)
	}
	return s.dropUnlessMisconfigured(ctx, b, change, parentTables)
}

// dropUnlessMisconfigured drops a row whose parent isn't coming. If the mapping has dropped many rows and never written
// one, its foreign key is probably mapped to the wrong field, so the row is parked instead.
func (s *Session) dropUnlessMisconfigured(ctx context.Context, b *pendingBatch, change *batch.Change, parentTables batch.MissingParents) (needsTx bool, err error) {
	r := change.Route
	mappingLooksWrong := !b.HasFoundRow(r) && s.dropped[r] >= ParkAllowance
	if mappingLooksWrong {
		reason := fmt.Sprintf("its parent row is missing, but it was not dropped because the mapping has never written a row to table %s: check the fields mapped to foreign keys, then retry", r.Table.Name)
		return s.parkInsteadOfDropping(ctx, b, change, reason)
	}
	s.dropped[r]++
	change.DropMissingParents(parentTables)
	return true, nil
}

// postponeForParent leaves a row for a later batch. With retry.ParentExpected, a writer of the parent table is behind,
// so the failure doesn't use up one of the row's attempts.
func (s *Session) postponeForParent(b *pendingBatch, change *batch.Change, parent retry.ParentState) (needsTx bool) {
	return s.waiting.PostponeForParent(b.Batch, &b.taken.Retries, change, parent)
}

func (s *Session) parkInsteadOfDropping(ctx context.Context, b *pendingBatch, change *batch.Change, reason string) (needsTx bool, err error) {
	bad := &rows.BadValue{Reason: reason}
	if change.IsConsumed() {
		change.Refuse(bad) // makes the next transaction store it in lockkeeper_parked
		return true, nil
	}
	p := change.Parking(bad)
	b.Parks = append(b.Parks, p)
	return false, s.pauser.applyParkLimit(ctx, &p)
}

// hasMissingParents reports whether consumed entries wait for their parent rows.
func (s *Session) hasMissingParents() bool {
	return s.consumer != nil && s.consumer.HasMissingParents()
}
