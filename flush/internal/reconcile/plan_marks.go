package reconcile

import (
	"context"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
)

// markGroups holds a page of dirty keys, grouped by the function that plans them.
type markGroups struct {
	wholeKeys   []ledger.Mark             // planWholeKeys: read or deleted in one step, or matching no mapping
	pagedKeys   map[*route.Route][]string // planByEntry: read in pages, such as a hash with a row per field
	walkedCount int                       // planWalked: only counted, because the keyspace walk finds them again
}

// groupMarks groups a page of dirty keys. It also adds those that may have lost entries to p.surplusCandidates.
func (p *planner) groupMarks(marks []ledger.Mark) markGroups {
	groups := markGroups{pagedKeys: make(map[*route.Route][]string)}
	for _, mark := range marks {
		r, _ := p.Job.Routes.Match(mark.Key)
		if r == nil {
			groups.wholeKeys = append(groups.wholeKeys, mark)
			continue
		}

		switch {
		case mark.IsDelete() && r.OwnsRows:
			// All of the key's rows are deleted. A walk wouldn't find the key, so it can't be left to planWalked.
			groups.wholeKeys = append(groups.wholeKeys, mark)
		case IsWalked(r):
			groups.walkedCount++
		case r.IsPaged:
			groups.pagedKeys[r] = append(groups.pagedKeys[r], mark.Key)
		default:
			groups.wholeKeys = append(groups.wholeKeys, mark)
		}

		if r.FamilyDeletesEntries() {
			p.surplusCandidates[r] = append(p.surplusCandidates[r], mark.Key)
		}
	}
	return groups
}

// planByEntry counts the walked and the paged keys as examined, and plans the entries of the paged ones.
func (p *planner) planByEntry(ctx context.Context, groups markGroups) error {
	p.plan.Keys += groups.walkedCount
	for _, keys := range groups.pagedKeys {
		p.plan.Keys += len(keys)
	}

	for _, r := range p.Job.Routes {
		keys := groups.pagedKeys[r]
		if len(keys) == 0 {
			continue
		}
		if err := p.planKeys(ctx, r, keys); err != nil {
			return err
		}
	}
	return nil
}

// planWholeKeys builds batches from a page of dirty keys, as a worker would, and plans their changes.
func (p *planner) planWholeKeys(ctx context.Context, page ledger.Page) error {
	for len(page.Marks) > 0 {
		// A plan also covers paused mappings, so leave out page.Control, which tells the batch to skip them.
		unpaused := ledger.Page{Marks: slices.Clone(page.Marks), HasParked: page.HasParked}
		b := batch.New(unpaused, batch.NewPager(page.Control))
		if err := batch.Fill(ctx, p.Job, b); err != nil {
			return err
		}

		p.plan.Keys += len(b.Marks)
		p.countUnwritten(b)
		if err := p.planChanges(ctx, b.Changes); err != nil {
			return err
		}

		// A batch may have room for only part of the page.
		page.DropMarks(b.Keys())
	}
	return nil
}
