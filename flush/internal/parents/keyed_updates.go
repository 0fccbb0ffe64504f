package parents

import (
	"context"
	"slices"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/retry"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
)

// A patch can be consumed before the insert that the application queued first. If the patch is a keyed UPDATE in sql,
// its search differs from that of "write: update" in two ways:
//
//   - Missing rows are normal for it, unless it has "no_row: park". It therefore waits only for this job's take
//     mappings.
//   - One bad insert must not park the updates of all other missing rows, so it finds out which rows the entries in
//     lockkeeper_parked would insert.

// maxStoredInserts limits how many entries of lockkeeper_parked a catch-up reads.
const maxStoredInserts = 10_000

func (ref reference) isKeyedUpdate() bool { return ref.isUpdate && ref.child.KeyedUpdate != nil }

// toleratesMisses reports whether the statements run even if their row stays missing.
func (ref reference) toleratesMisses() bool { return ref.isKeyedUpdate() && !ref.child.ParksWithoutRow }

// setRowKeys makes the write look up the rows of a mapping's changes, unless nothing could come of that.
func (s *Searches) setRowKeys(ctx context.Context, search *parentSearch, changes []batch.Change) {
	mayBeInserted := len(search.suppliers) > 0 || search.listErr != nil
	if !mayBeInserted && search.toleratesMisses() {
		return
	}

	ctx, cancel := context.WithTimeout(ctx, job.WriteTimeout)
	defer cancel()
	search.rowKey = s.DB.RowKeyOf(ctx, search.child)
	for i := range changes {
		changes[i].RowKey = search.rowKey
	}
}

// expectKeyedRow adds what a keyed update needs to the usual wait for a row.
func (s *Searches) expectKeyedRow(b *Batch, search *parentSearch, change *batch.Change) {
	if search.stored.prospectFor(change) == batch.RowMayArrive {
		search.neededUpTo = b.Retries.ReadAt // only another catch-up shows whether its insert is still being retried
	}

	// A mapping with Scan is expected to take that long, so the wait isn't lag. That of the entries behind it is.
	var delay time.Duration
	for _, r := range search.inserters {
		delay = max(delay, r.ScanDelay())
	}
	if delay > 0 && search.toleratesMisses() && change.IsConsumed() {
		b.Retries.GrantGrace(change, b.Control.ReadAt().Add(delay))
	}
}

// readStoredInserts reads what the take mappings of a finished catch-up have parked, or are still retrying.
func (c *catchUp) readStoredInserts(ctx context.Context) (storedInserts, error) {
	s := c.searches
	inserters := c.search.inserters.Filter(func(r *route.Route) bool { return r.Take })
	if c.search.rowKey == nil || len(inserters) == 0 {
		return storedInserts{}, nil
	}
	ctx, cancel := context.WithTimeout(ctx, job.WriteTimeout)
	defer cancel()

	// An entry keeps the name under which it was stored, so those of a renamed mapping have none of the job's names.
	others := s.Job.Routes.Filter(func(r *route.Route) bool { return !slices.Contains(inserters, r) })
	ids, err := s.DB.Tables.ListParkedIDs(ctx, s.DB.DB, s.Job.Name, others.Names(), maxStoredInserts)
	if err != nil {
		return storedInserts{}, err
	}
	stored := newStoredInserts(c.search.rowKey)
	stored.isIncomplete = len(ids) == maxStoredInserts || len(c.stalled) > 0

	for len(ids) > 0 {
		records, done, err := s.DB.ReadParked(ctx, s.Job.Name, ids)
		if err != nil {
			return storedInserts{}, err
		}
		ids = ids[done:]
		for _, record := range records {
			r, _ := s.Job.Routes.Match(record.Key)
			if r != nil && len(r.Family) > 1 {
				r, _ = r.TakerOf(record.Name)
			}
			isRetried := s.Consumer.Retries().Get(record.ID).Reason != retry.None
			mayWaitForChild := isRetried && slices.Contains(c.cycle, r) && r.KeyedUpdate != nil
			if slices.Contains(inserters, r) && !mayWaitForChild {
				stored.addEntry(r, c.search.child, batch.ItemOf(&record), isRetried)
			}
		}
	}

	err = s.Job.Ledger.EachParked(ctx, func(page []ledger.Parked) error {
		for _, parked := range page {
			if parked.Kind != ledger.TakenEntry && slices.Contains(inserters.Names(), parked.Table) {
				stored.parked.addWords(parked.Key, parked.Field) // it couldn't be consumed, and is still in Redis
			}
		}
		return nil
	})
	return stored, err
}
