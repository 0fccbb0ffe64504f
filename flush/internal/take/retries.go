package take

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
)

// A taken entry that can't be written is parked in the database. This file brings such entries into a batch again: those
// that wait for a pause or a row, and those that an operator has asked for. Operators see only the oldest entries listed
// one by one, and one summary for the others of each mapping (listing.go).

// A retryList has the parked entries that the consumer has to try again, or to drop.
type retryList struct {
	byID    map[int64]*batch.Retry
	inBatch map[int64]bool  // a batch in flight has them
	heldUp  map[string]bool // the mappings whose newer entries stay in Redis meanwhile
	sweeps  []*sweep
	pace    batch.RetryPace
}

// A sweep is an operator's request for the parked entries that a summary stands for. A retry includes the listed ones,
// because others may have moved up since the operator has looked.
type sweep struct {
	ledger.Request
	after, until int64 // the IDs that are left
	isDone       bool
}

// maxBusyEntries is how many entries of a mapping may wait for their rows before the others stay in Redis.
const maxBusyEntries = 50_000

// addRequest notes what an operator has asked for. lastID is that of the newest entry.
func (l *retryList) addRequest(request ledger.Request, lastID int64) {
	if request.ID != summaryID {
		again := *cmp.Or(l.byID[request.ID], &batch.Retry{})
		l.byID[request.ID] = &batch.Retry{Request: request, WaitsFor: again.WaitsFor, IsBusy: again.IsBusy}
	} else if !slices.ContainsFunc(l.sweeps, func(s *sweep) bool { return s.Request == request }) {
		l.sweeps = append(l.sweeps, &sweep{Request: request, after: request.ListedUpTo, until: lastID})
	}
}

// dueIDs returns the entries whose time has come, the oldest first. It also finds the mappings that are held up.
func (l *retryList) dueIDs(now time.Time) (ids []int64) {
	clear(l.heldUp)
	busy := make(map[string]int)
	for id, again := range l.byID {
		if again.IsBusy {
			busy[again.WaitsFor]++
			l.heldUp[again.WaitsFor] = l.heldUp[again.WaitsFor] || again.HoldsUp || busy[again.WaitsFor] >= maxBusyEntries
		}
		if !l.inBatch[id] && !now.Before(again.NotBefore) {
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	return ids
}

// settle removes the entries that a written batch has tried, and adds those that it has parked for later.
func (l *retryList) settle(t *TakenBatch, now time.Time) {
	for _, request := range t.Requests {
		delete(l.byID, request.ID)
		delete(l.inBatch, request.ID)
		l.sweeps = slices.DeleteFunc(l.sweeps, func(s *sweep) bool { return s.Request == request })
	}
	// The pace limits how many refused entries a batch tries. It learns whether this batch has had refusals too.
	l.pace.NoteBatch(t.retried, len(t.Parks) > 0 || slices.ContainsFunc(t.Retries, (*batch.Retry).AwaitsParent), now.Sub(t.retriedAt), now)
	count := len(l.byID) + len(t.Retries)
	for _, again := range t.Retries {
		if again.AwaitsParent() {
			again.NotBefore = now.Add(batch.WaitingDelay)
		} else if again.Attempts > 0 {
			again.NotBefore = now.Add(batch.AttemptDelay(again.Attempts, count))
		}
		if l.byID[again.ID] == nil { // otherwise the batch has only added to the entry
			l.byID[again.ID] = again
		}
	}
}

// forgetBatches makes the entries of batches that have failed due again.
func (l *retryList) forgetBatches() {
	clear(l.inBatch)
	for _, s := range l.sweeps {
		s.isDone = false
	}
}

func (l *retryList) has(matches func(*batch.Retry) bool) bool {
	for _, again := range l.byID {
		if matches(again) {
			return true
		}
	}
	return false
}

// countBusy returns the entries that wait for their rows, by mapping.
func (l *retryList) countBusy() map[string]ledger.BusyList {
	lists := make(map[string]ledger.BusyList)
	for id, again := range l.byID {
		if again.IsBusy {
			list := lists[again.WaitsFor]
			lists[again.WaitsFor] = ledger.BusyList{Entries: list.Entries + 1, FirstID: min(id, cmp.Or(list.FirstID, id)), LastID: max(id, list.LastID)}
		}
	}
	return lists
}

// HasBusyEntries reports whether entries wait for rows or tables that another transaction has locked.
func (c *Consumer) HasBusyEntries() bool {
	return len(c.slowChecks) > 0 || c.retries.has(func(again *batch.Retry) bool { return again.IsBusy && !again.AwaitsParent() })
}

// HasOrphans reports whether entries wait for missing rows, until they are parked or dropped.
func (c *Consumer) HasOrphans() bool { return c.retries.has((*batch.Retry).AwaitsParent) }

// addRetries adds the parked entries that are due, the oldest first.
func (c *Consumer) addRetries(ctx context.Context, b *batchBuilder) error {
	ids, err := c.chooseRetries(ctx, b)
	if err == nil && len(ids) == 0 && len(c.retries.sweeps) > 0 {
		err = c.advanceSweeps(ctx, b)
		if err == nil {
			ids, err = c.chooseRetries(ctx, b)
		}
	}
	if err != nil || len(ids) == 0 {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, job.WriteTimeout)
	defer cancel()
	entries, done, err := c.db.ReadParked(ctx, c.job.Name, ids)
	if err != nil {
		return err
	}
	for _, e := range entries {
		c.addTaken(b, nil, batch.ItemOf(&e), &batch.Taken{ID: e.ID, Retry: c.retries.byID[e.ID]})
	}
	convertTaken(b.Rows[len(b.Rows)-len(entries):])
	for _, id := range ids[:done] { // the others stay due for the next batch
		b.Requests = append(b.Requests, c.retries.byID[id].Request)
		b.HasWork = true
		c.retries.inBatch[id] = true
	}
	return nil
}

// chooseRetries returns the due entries of mappings that are ready, as many as the batch takes.
func (c *Consumer) chooseRetries(ctx context.Context, b *batchBuilder) (ids []int64, err error) {
	b.retriedAt = time.Now()
	quota := c.retries.pace.Quota(b.retriedAt)
	for _, id := range c.retries.dueIDs(b.retriedAt) {
		again, isReady := c.retries.byID[id], true
		isPaced := c.isPaced(again)
		if isPaced && b.retried >= quota {
			continue
		}
		if r, _ := c.job.Routes.Match(again.Key); r != nil && r.Take && !again.IsDrop {
			isReady, err = c.checkReady(ctx, b, r)
			if err != nil {
				return nil, err
			}
		}
		if !isReady {
			continue
		}
		ids = append(ids, id)
		if isPaced {
			b.retried++
		}
		if len(ids) == b.Size {
			break
		}
	}
	return ids, nil
}

// isPaced reports whether a retry counts against the quota for rejected entries. The attempts before an entry without a
// parent row is parked don't: they are few, and a drain waits for them.
func (c *Consumer) isPaced(again *batch.Retry) bool {
	if !again.AwaitsParent() {
		return again.Attempts > 0
	}
	r, _ := c.job.Routes.Match(again.Key)
	return r == nil || slices.ContainsFunc(r.Family, func(m *route.Route) bool { return m.DropsOrphans })
}

// advanceSweeps makes retries of the next entries that the sweeps have left. A sweep ends in a batch after its last entries.
func (c *Consumer) advanceSweeps(ctx context.Context, b *batchBuilder) error {
	for _, s := range c.retries.sweeps {
		if r, _ := c.job.Routes.Match(s.Key); s.isDone || (r != nil && !s.IsDrop && c.isPaused(r)) {
			continue
		}
		entries, err := c.listParked(ctx, s.after, false)
		if err != nil {
			return err
		}
		b.HasWork = true
		b.sweeping = true
		if len(entries) == 0 || s.after >= s.until {
			s.isDone = true
			b.Requests = append(b.Requests, s.Request)
		}
		for _, e := range entries {
			s.after = e.ID
			if c.isSwept(s, &e) && c.retries.byID[e.ID] == nil {
				c.retries.byID[e.ID] = &batch.Retry{Request: ledger.Request{Key: e.Key, ID: e.ID, IsDrop: s.IsDrop}}
			}
		}
	}
	return nil
}

// isSwept reports whether a sweep covers an entry. It covers none that waits, because the worker tries those by itself.
// A retry also leaves out the entries that may be written already, as the request to retry all parked keys does.
func (c *Consumer) isSwept(s *sweep, e *dialect.ParkedEntry) bool {
	return e.ID <= s.until && !e.Waits && c.summaryKey(e.Mapping) == s.Key && (s.IsDrop || e.Reason != ledger.ReasonRestored)
}

// waitingMappings returns the mappings with entries that wait for a pause to end, and for a row.
func (l *retryList) waitingMappings() (forPause, forRow map[string]bool) {
	forPause = make(map[string]bool)
	forRow = make(map[string]bool)
	for _, again := range l.byID {
		if again.IsBusy {
			forRow[again.WaitsFor] = true
		} else if again.WaitsFor != "" {
			forPause[again.WaitsFor] = true
		}
	}
	return forPause, forRow
}
