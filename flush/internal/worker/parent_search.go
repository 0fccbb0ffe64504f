package worker

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/meaning"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
)

// A parentSearch finds out whether the missing parents in one table are gone, or only late. A drop can't be undone.
type parentSearch struct {
	session *Session
	table   string       // may be dialect.SomeTable
	makers  route.Routes // the other mappings of the job that may make rows there

	isBehind       bool                           // one of the makers has changes that it has not written yet
	describeMakers func() (meaning.Makers, error) // also those of other jobs, and long transactions; it asks only once, for the orphans that have had their attempts
	unmarked       map[string]bool                // the keys that the parents would have, if only a scan finds those
}

// maxScanWait limits how long an orphan waits for a scan. A mapping with rarer scans probably has marks too.
const maxScanWait = 5 * time.Minute

func (s *Session) newParentSearch(ctx context.Context, b *pendingBatch, child *route.Route, table string) *parentSearch {
	p := &parentSearch{session: s, table: table, unmarked: make(map[string]bool)}
	p.makers = s.job.Routes.Filter(func(r *route.Route) bool {
		return r != child && r.Table.Write != dialect.Update && (table == dialect.SomeTable || r.IsCustom() || r.Table.HasName(table))
	})
	p.isBehind = slices.ContainsFunc(p.makers, func(r *route.Route) bool {
		hasBacklog := len(b.Marks) >= min(b.Size, MaxBatch) && slices.ContainsFunc(b.Rows, func(row batch.Row) bool { return row.Route == r })
		return hasBacklog || s.breaker.paused[r.Name] || s.waiting.MayMakeRows(r, time.Now()) || s.reporter.BacklogOf(r.Name).Entries > 0
	})
	hasLongWriter := p.watchWriters(ctx)
	p.describeMakers = sync.OnceValues(func() (meaning.Makers, error) {
		all := s.reviewer.DescribeMakers(ctx, b.Control, table)
		all.AreBehind = all.AreBehind || hasLongWriter
		for _, r := range p.makers.Filter(func(r *route.Route) bool { return !r.Mapper.ExactKey }) { // see markParents for the others
			all.ScanDelay = max(all.ScanDelay, r.ScanDelay())
		}
		name, err := p.findParked(ctx)
		if name != "" {
			all.ParkedBy = "the mapping " + name
		}
		return all, err
	})
	return p
}

// watchWriters reports whether a transaction that writes to the table has been open during most of an orphan's attempts.
func (p *parentSearch) watchWriters(ctx context.Context) (hasLongWriter bool) {
	const long = batch.MaxAttempts * batch.WaitingDelay / 2
	s, seen := p.session, make(map[string]time.Time)
	for _, writer := range s.sink.SQL.Tables.ListWriters(ctx, s.sink.SQL.DB, p.table) {
		since, isKnown := s.parentWriters[p.table][writer]
		if !isKnown {
			since = time.Now()
		}
		seen[writer] = since
		hasLongWriter = hasLongWriter || time.Since(since) >= long
	}
	s.parentWriters[p.table] = seen
	return hasLongWriter
}

// findParked returns the name of a maker that has parked something, or "".
func (p *parentSearch) findParked(ctx context.Context) (name string, err error) {
	if len(p.makers) == 0 {
		return "", nil
	}
	errFound := errors.New("one is enough")
	err = p.session.job.Ledger.EachParked(ctx, func(list []ledger.Parked) error {
		if i := slices.IndexFunc(list, func(parked ledger.Parked) bool { return slices.Contains(p.makers.Names(), parked.Table) }); i >= 0 {
			name = list[i].Table
			return errFound
		}
		return nil
	})
	if name != "" {
		return name, nil
	}
	return "", err
}

// addOrphan notes the keys that the parents of an entry would have in the mappings that wait for a scan.
func (p *parentSearch) addOrphan(ctx context.Context, row *batch.Row, lacking []string) {
	tables := p.session.sink.SQL
	for _, r := range p.makers.Filter(func(r *route.Route) bool { return r.ScanDelay() > 0 && r.Mapper.ExactKey }) {
		for i, cells := range row.TableRows() {
			if lacking[i] != p.table {
				continue
			}
			if parent := tables.Tables.ParentOf(ctx, tables.DB, row.Route.Table, cells, p.table, r.Table.Key[:r.Table.Parent]); parent != nil {
				p.unmarked[r.Mapper.KeyName(parent)] = true
			}
		}
	}
}

// markParents marks those of these keys that exist, so that their rows come before the next scan.
func (p *parentSearch) markParents(ctx context.Context) error {
	_, err := p.session.job.Ledger.MarkChanged(ctx, slices.Sorted(maps.Keys(p.unmarked)))
	return err
}
