package worker

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/meaning"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
)

// Suppose that an order refers to user 7, who has no row, and its mapping has no_row: drop. The search has these
// steps:
//
//  1. startParentSearch finds the mappings that insert users, and whether they are behind.
//  2. collectParentKeys derives the Redis key "user:7", which markParents later marks as dirty.
//  3. Once the order has used up its attempts, describeWriters also considers other jobs and parked users.

// A parentSearch finds out whether the parent rows that are missing from one table may still be inserted. Dropping a
// child row can't be undone, so the worker first rules out that its parent is merely late.
type parentSearch struct {
	session   *Session
	table     string       // the parent table, or dialect.UnknownTable if it couldn't be identified
	inserters route.Routes // the job's other mappings that may insert into the table

	jobIsBehind        bool                   // one of the inserters has pending changes
	hasLongTransaction bool                   // a long-running transaction is writing to the table
	writers            *meaning.ParentWriters // the cached result of describeWriters
	parentKeys         map[string]bool        // the Redis keys that would hold the missing parents; see markParents
}

// parentSearches holds the searches for one failed transaction.
type parentSearches map[reference]*parentSearch

// A reference is the link from a mapping's rows to the table that holds their parent rows.
type reference struct {
	child       *route.Route
	parentTable string
}

// startParentSearch finds the job's mappings and the open transactions that may insert into the parent table.
func (s *Session) startParentSearch(ctx context.Context, b *pendingBatch, ref reference) *parentSearch {
	search := &parentSearch{
		session:    s,
		table:      ref.parentTable,
		parentKeys: make(map[string]bool),
	}
	for _, r := range s.job.Routes {
		if r == ref.child || !mayInsertInto(r, ref.parentTable) {
			continue
		}
		search.inserters = append(search.inserters, r)
		if s.hasPendingChanges(b, r) {
			search.jobIsBehind = true
		}
	}

	open := s.refreshOpenTransactions(ctx, ref.parentTable)
	search.hasLongTransaction = open.hasLongRunning()
	return search
}

// markParents marks the parents' Redis keys as dirty if they exist, so that their rows don't wait for the next scan.
func (searches parentSearches) markParents(ctx context.Context, l *ledger.Ledger) error {
	var errs []error
	for _, search := range searches {
		keys := slices.Sorted(maps.Keys(search.parentKeys))
		if _, err := l.MarkChanged(ctx, keys); err != nil {
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}

// mayInsertInto reports whether a mapping could insert rows into table. Custom SQL or a function can write to
// any table.
func mayInsertInto(r *route.Route, table string) bool {
	if r.Table.Write == dialect.Update {
		return false
	}
	return table == dialect.UnknownTable || r.IsCustom() || r.Table.HasName(table)
}

// canDeriveRedisKey reports whether the name of a mapping's Redis key follows from the primary key of its row.
func canDeriveRedisKey(r *route.Route) bool { return r.Mapper.ExactKey }

// hasPendingChanges reports whether a mapping probably has unwritten changes beyond the current batch.
func (s *Session) hasPendingChanges(b *pendingBatch, r *route.Route) bool {
	// A full batch suggests that more marks are pending, probably for the same mappings as its changes.
	hasMoreMarks := len(b.Marks) >= min(b.Size, MaxBatch)
	isOfMapping := func(change batch.Change) bool { return change.Route == r }
	if hasMoreMarks && slices.ContainsFunc(b.Changes, isOfMapping) {
		return true
	}
	if s.pauser.paused[r.Name] || s.waiting.MayInsertLater(r, time.Now()) {
		return true
	}
	return s.reporter.BacklogOf(r.Name).Entries > 0
}

// describeWriters summarizes everything that may still insert the parents: this job, other jobs and open
// transactions. That takes requests, so it is only called for changes that have used up their attempts.
func (p *parentSearch) describeWriters(
	ctx context.Context, control ledger.Control,
) (*meaning.ParentWriters, error) {
	if p.writers != nil {
		return p.writers, nil
	}

	writers := p.session.reviewer.ReadParentWriters(ctx, control, p.table)
	if p.hasLongTransaction {
		writers.AreBehind = true
	}
	for _, r := range p.inserters {
		if !canDeriveRedisKey(r) { // only a scan can find the parent
			writers.ScanDelay = max(writers.ScanDelay, r.ScanDelay())
		}
	}
	if err := p.addParkedInserter(ctx, &writers); err != nil {
		return nil, err
	}

	p.writers = &writers
	return p.writers, nil
}

// addParkedInserter sets writers.ParkedBy if one of the inserters has a parked key or entry.
func (p *parentSearch) addParkedInserter(ctx context.Context, writers *meaning.ParentWriters) error {
	if len(p.inserters) == 0 {
		return nil
	}
	names := p.inserters.Names()
	errStop := errors.New("found a parked key or entry")
	err := p.session.job.Ledger.EachParked(ctx, func(page []ledger.Parked) error {
		for _, parked := range page {
			if slices.Contains(names, parked.Table) {
				writers.ParkedBy = "the mapping " + parked.Table
				return errStop
			}
		}
		return nil
	})
	if errors.Is(err, errStop) {
		return nil
	}
	return err
}

// collectParentKeys derives the names of the Redis keys that would hold a change's missing parents, and saves
// them for markParents. For example, a missing user with ID 7 gives "user:7". It only considers mappings that
// rely on scans, and whose Redis key names follow from the primary key.
func (p *parentSearch) collectParentKeys(ctx context.Context, change *batch.Change, missing batch.MissingParents) {
	db := p.session.sink.SQL
	for _, r := range p.inserters {
		reliesOnScans := r.ScanDelay() > 0
		if !reliesOnScans || !canDeriveRedisKey(r) {
			continue
		}

		// These are the primary key columns whose values come from the name of the Redis key.
		keyColumns := r.Table.Key[:r.Table.ParentWidth]
		for i, cells := range change.TableRows() {
			if lacksParentInTable := missing[i] == p.table; !lacksParentInTable {
				continue
			}
			primaryKey := db.Tables.ParentOf(ctx, db.DB, change.Route.Table, cells, p.table, keyColumns)
			if primaryKey != nil {
				redisKey := r.Mapper.KeyName(primaryKey)
				p.parentKeys[redisKey] = true
			}
		}
	}
}
