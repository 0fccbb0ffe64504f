package reconcile

import (
	"context"
	"errors"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/internal/flushstate"
)

// Dirty keys wait in four places, which a plan reads in pages without removing anything:
//
//   - The job's dirty set.
//   - Its waiting set, for keys that await a retry, for example because of a locked row or a missing parent row.
//   - A mapping's held set, for keys that wait while it is paused.
//   - A mapping's Changed set, in which the application lists the keys that it has changed.
//
// To plan a key is to add to the plan what a worker would write for it. groupMarks divides each page into whole keys,
// which are read or deleted in one step, and keys that are planned entry by entry, such as a hash with a row per field.

// planDirty plans the job's dirty keys, and then each mapping's held keys and Changed set.
func (p *planner) planDirty(ctx context.Context) error {
	if err := p.planSet(ctx, p.Job.Keys.Dirty, p.countPaused); err != nil {
		return err
	}
	if err := p.planSet(ctx, p.Job.Keys.Waiting, p.countPaused); err != nil {
		return err
	}

	// Each page comes with the state of all mappings, so find out which held sets are worth reading.
	page, err := p.Job.Ledger.ReadPage(ctx, p.Job.Keys.Waiting, 0, 1)
	if err != nil {
		return err
	}
	for _, r := range p.Job.Routes {
		if slices.Contains(page.HeldMappings, r.Name) {
			countAll := func(page ledger.Page) { p.tables[r.Name].Held += len(page.Marks) }
			if err := p.planSet(ctx, p.Job.Keys.Held(r.Name), countAll); err != nil {
				return err
			}
		}
		if err := p.planChangedSet(ctx, r); err != nil {
			return err
		}
	}
	return nil
}

// countPaused counts the dirty keys that would wait because their mapping is paused.
func (p *planner) countPaused(page ledger.Page) {
	for _, m := range page.Marks {
		r, _ := p.Job.Routes.Match(m.Key)
		if r != nil && page.Control.IsMappingPaused(r.Name) {
			p.tables[r.Name].Held++
		}
	}
}

// planSet plans the dirty keys in one sorted set. It calls countHeld with the whole keys of each page, to
// update TablePlan.Held.
func (p *planner) planSet(ctx context.Context, set string, countHeld func(ledger.Page)) error {
	offset := 0
	for {
		page, err := p.Job.Ledger.ReadPage(ctx, set, offset, p.Job.Batch)
		if err != nil {
			return err
		}
		marks := p.limitMarks(page.Marks)
		if len(marks) == 0 {
			return nil
		}
		offset += len(marks)

		groups := p.groupMarks(marks)
		if err := p.planByEntry(ctx, groups); err != nil {
			return err
		}

		page.Marks = groups.wholeKeys
		countHeld(page)
		if err := p.planWholeKeys(ctx, page); err != nil {
			return err
		}
		p.reportDirtyProgress()
	}
}

func (p *planner) reportDirtyProgress() {
	estimatedTotal := max(1, p.opts.Marks) // Marks is the caller's estimate of the number of dirty keys
	share := float64(p.plan.Keys) / float64(estimatedTotal)
	p.opts.Progress(Progress{Done: p.plan.Keys, Share: min(1, share)})
}

// planChangedSet plans the keys in a mapping's Changed set, as if they were marked. To count no key twice, it skips
// those that really are marked, and any mapping whose keys planWalked finds by searching the keyspace.
func (p *planner) planChangedSet(ctx context.Context, r *route.Route) error {
	if !r.HasChangedSet() || IsWalked(r) {
		return nil
	}
	err := p.Job.WalkChangedSet(ctx, r.ChangedSet, func(page job.ChangedSetPage) error {
		return p.planChangedKeys(ctx, r, page.Keys)
	})
	if _, ok := errors.AsType[*flushstate.ChangedTypeError](err); ok {
		p.plan.ChangedSetErr = err
		return nil
	}
	return ignoreStop(err)
}

// planChangedKeys plans one page of a Changed set. It returns errStopWalk once PlanOptions.Keys is reached.
func (p *planner) planChangedKeys(ctx context.Context, r *route.Route, keys []string) error {
	marks, err := p.simulateMarks(ctx, r, keys)
	if err != nil {
		return err
	}
	if p.opts.hasKeyLimit() && p.plan.Keys >= p.opts.Keys {
		return errStopWalk
	}

	groups := p.groupMarks(p.limitMarks(marks))
	if err := p.planByEntry(ctx, groups); err != nil {
		return err
	}
	return p.planWholeKeys(ctx, ledger.Page{Control: p.control, Marks: groups.wholeKeys})
}

// simulateMarks returns a mark for each of the keys that belongs to r and isn't dirty yet.
func (p *planner) simulateMarks(ctx context.Context, r *route.Route, keys []string) ([]ledger.Mark, error) {
	states, err := p.Job.Ledger.KeyStates(ctx, keys)
	if err != nil {
		return nil, err
	}

	var marks []ledger.Mark
	for i, key := range keys {
		owner, _ := p.Job.Routes.Match(key)
		if owner == r && !states[i].Marked {
			marks = append(marks, ledger.Mark{Key: key})
		}
	}
	return marks, nil
}

// limitMarks drops the marks that would exceed PlanOptions.Keys.
func (p *planner) limitMarks(marks []ledger.Mark) []ledger.Mark {
	if p.opts.hasKeyLimit() {
		return lists.Head(marks, p.opts.Keys-p.plan.Keys)
	}
	return marks
}
