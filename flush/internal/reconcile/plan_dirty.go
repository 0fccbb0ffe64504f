package reconcile

import (
	"context"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
)

// Dirty keys wait in four places, which a plan reads in pages without removing anything:
//
//   - The job's dirty set.
//   - Its waiting set, for keys whose rows are waiting on other rows.
//   - A mapping's held set, for keys that were set aside while it was paused.
//   - A mapping's Changed set, in which the application lists the keys that it has changed.

// planDirty plans the job's dirty keys, and then each mapping's held keys and Changed set.
func (p *planner) planDirty(ctx context.Context) error {
	j := p.Job
	for _, set := range []string{j.Keys.Dirty, j.Keys.Waiting} {
		if err := p.planSet(ctx, set, p.countPaused); err != nil {
			return err
		}
	}
	for _, r := range j.Routes {
		countAllAsHeld := func(page ledger.Page) { p.tables[r.Name].Held += len(page.Marks) }
		if err := p.planSet(ctx, j.Keys.Held(r.Name), countAllAsHeld); err != nil {
			return err
		}
		if err := p.planListed(ctx, r); err != nil {
			return err
		}
	}
	return nil
}

// planSet plans the dirty keys in one sorted set. It calls countHeld for each page, to update TablePlan.Held.
func (p *planner) planSet(ctx context.Context, set string, countHeld func(ledger.Page)) error {
	skip := 0
	for {
		page, err := p.Job.Ledger.ReadPage(ctx, set, skip, p.Job.Batch)
		if err != nil {
			return err
		}
		page.Marks = p.limitMarks(page.Marks)
		if len(page.Marks) == 0 {
			return nil
		}
		skip += len(page.Marks)
		page.Marks, err = p.planEntryMarks(ctx, page.Marks)
		if err != nil {
			return err
		}
		countHeld(page)
		if err := p.planPage(ctx, page); err != nil {
			return err
		}
		share := float64(p.plan.Keys) / float64(max(1, p.opts.Marks))
		p.opts.Progress(Progress{Done: p.plan.Keys, Share: min(1, share)})
	}
}

// planListed plans the keys in a mapping's Changed set, as if they were marked. To count no key twice, it skips those
// that really are marked, and the mappings that planWalked covers.
func (p *planner) planListed(ctx context.Context, r *route.Route) error {
	if !r.HasChangedSet() || isWalked(r) {
		return nil
	}
	err := p.Job.WalkListed(ctx, r.ChangedSet, func(listed job.Listed) error {
		states, err := p.Job.Ledger.KeyStates(ctx, listed.Keys)
		if err != nil {
			return err
		}
		page := ledger.Page{Control: p.control}
		for i, key := range listed.Keys {
			if owner, _ := p.Job.Routes.Match(key); owner == r && !states[i].Marked {
				page.Marks = append(page.Marks, ledger.Mark{Key: key})
			}
		}
		if p.opts.hasKeyLimit() && p.plan.Keys >= p.opts.Keys {
			return errStopWalk
		}
		page.Marks = p.limitMarks(page.Marks)
		page.Marks, err = p.planEntryMarks(ctx, page.Marks)
		if err != nil {
			return err
		}
		return p.planPage(ctx, page)
	})
	return ignoreStop(err)
}

// limitMarks drops the marks that would exceed PlanOptions.Keys.
func (p *planner) limitMarks(marks []ledger.Mark) []ledger.Mark {
	if p.opts.hasKeyLimit() {
		return lists.Head(marks, p.opts.Keys-p.plan.Keys)
	}
	return marks
}

// countPaused counts the dirty keys that a worker would set aside because their mapping is paused.
func (p *planner) countPaused(page ledger.Page) {
	for _, m := range page.Marks {
		r, _ := p.Job.Routes.Match(m.Key)
		if r != nil && page.Control.IsMappingPaused(r.Name) {
			p.tables[r.Name].Held++
		}
	}
}

// planEntryMarks handles the dirty keys that are planned entry by entry, and returns the other marks for planPage.
func (p *planner) planEntryMarks(ctx context.Context, marks []ledger.Mark) (wholeKeys []ledger.Mark, err error) {
	pagedByRank := make([][]string, len(p.Job.Routes)) // keys that are read in pages, by their mapping's index in Routes
	for _, m := range marks {
		r, _ := p.Job.Routes.Match(m.Key)
		if r == nil { // planPage counts it as unmapped
			wholeKeys = append(wholeKeys, m)
			continue
		}
		if r.FamilyDeletesEntries() {
			p.surplusCandidates[r] = append(p.surplusCandidates[r], m.Key)
		}
		deletesAllRows := m.IsDelete() && r.OwnsRows
		switch {
		case deletesAllRows: // a walk wouldn't find the deleted key
			wholeKeys = append(wholeKeys, m)
		case isWalked(r): // planWalked plans its entries later
			p.plan.Keys++
		case r.IsPaged:
			p.plan.Keys++
			pagedByRank[r.Rank] = append(pagedByRank[r.Rank], m.Key)
		default:
			wholeKeys = append(wholeKeys, m)
		}
	}
	for rank, keys := range pagedByRank {
		if len(keys) == 0 {
			continue
		}
		if err := p.planKeys(ctx, p.Job.Routes[rank], keys); err != nil {
			return nil, err
		}
	}
	return wholeKeys, nil
}

// planPage builds batches from a page of dirty keys, as a worker would, and plans their rows.
func (p *planner) planPage(ctx context.Context, page ledger.Page) error {
	for len(page.Marks) > 0 {
		// Omit the control hash, so that the batch includes the changes of paused mappings.
		b := batch.New(ledger.Page{Marks: slices.Clone(page.Marks), HasParked: page.HasParked}, batch.NewPager(page.Control))
		if err := batch.Fill(ctx, p.Job, b); err != nil {
			return err
		}
		p.plan.Keys += len(b.Marks)
		p.countUnwritten(b)
		if err := p.planChanges(ctx, b.Changes); err != nil {
			return err
		}
		page.DropMarks(b.Keys()) // a batch may have room for only part of the page
	}
	return nil
}
