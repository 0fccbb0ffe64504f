package reconcile

import (
	"context"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
)

// When a member is removed from a Redis set, nothing in Redis points to its row anymore. Plan and verify find such
// surplus rows by starting from the table.

// planSurplus plans the deletion of surplus rows, whose entries have been removed from Redis.
func (p *planner) planSurplus(ctx context.Context) error {
	for _, r := range p.Job.Routes {
		table := p.tables[r.Name]
		if !r.DeletesEntries || table.Problem != nil {
			continue
		}

		keys, err := p.findSurplusCandidates(ctx, r)
		if err != nil {
			return err
		}
		if p.opts.hasKeyLimit() && len(keys) > p.opts.Keys {
			keys = keys[:p.opts.Keys]
			table.HasMore = true
		}

		if err := p.planSurplusOf(ctx, r, keys); err != nil {
			return err
		}
	}
	return nil
}

// findSurplusCandidates returns the Redis keys that a worker would check for removed entries.
func (p *planner) findSurplusCandidates(ctx context.Context, r *route.Route) ([]string, error) {
	dirty := p.surplusCandidates[r.Reader()]
	if !isWalked(r) {
		return lists.Distinct(dirty), nil
	}

	// The worker detects this mapping's changes by itself, so keys that aren't dirty may have lost entries too.
	known, err := batch.KnownKeys(ctx, p.Job, r)
	if err != nil {
		return nil, err
	}
	return lists.Distinct(slices.Concat(dirty, known)), nil
}

// planSurplusOf counts the surplus rows of some Redis keys as deletes, and adds examples of them.
func (p *planner) planSurplusOf(ctx context.Context, r *route.Route, keys []string) error {
	table := p.tables[r.Name]
	var examples []RowChange
	err := batch.EachSurplus(ctx, p.Job, p.Sink, r, keys, func(deletes []batch.Change) {
		table.Delete += len(deletes)
		room := p.opts.Changes - len(examples)
		for _, change := range lists.Head(deletes, room) {
			examples = append(examples, describeSurplusDelete(&change))
		}
	})

	// Deletes matter more than other changes, so list them first, even in the partial plan after an error.
	table.Changes = slices.Insert(table.Changes, 0, examples...)
	if err != nil {
		return err
	}
	table.Changes = lists.Head(table.Changes, p.opts.Changes)
	return nil
}

func describeSurplusDelete(change *batch.Change) RowChange {
	return RowChange{
		Key:   change.Mark.Key,
		Entry: change.ItemName(),
		Do:    "delete",
		Row:   change.DescribeKey(),
	}
}

// verifySurplus adds a finding for each surplus row of the given Redis keys.
//
// The worker may be about to delete such a row. So a row counts only if it is seen both before and after a moment
// at which its Redis key isn't dirty.
func (v *verifier) verifySurplus(ctx context.Context, keys []string) error {
	before, err := v.findSurplus(ctx, keys)
	if err != nil {
		return err
	}
	if len(before) == 0 {
		return nil
	}

	overdue := overdueDeletes{rowIDs: make(map[string]bool)}
	for deletes := range slices.Chunk(before, source.MaxKeys) {
		if err := v.tallyDeletes(ctx, deletes, &overdue); err != nil {
			return err
		}
	}

	after, err := v.findSurplus(ctx, overdue.redisKeys)
	if err != nil {
		return err
	}
	for i := range after {
		if overdue.has(&after[i]) {
			v.addSurplusFinding(&after[i])
		}
	}
	return nil
}

// overdueDeletes is a set of deletes that a worker should already have applied.
type overdueDeletes struct {
	redisKeys []string
	rowIDs    map[string]bool
}

func (o *overdueDeletes) add(change *batch.Change) {
	o.redisKeys = append(o.redisKeys, change.Mark.Key)
	o.rowIDs[rows.KeyID(change.Cells)] = true
}

func (o *overdueDeletes) has(change *batch.Change) bool { return o.rowIDs[rows.KeyID(change.Cells)] }

// findSurplus returns a delete for each surplus row of the given Redis keys.
func (v *verifier) findSurplus(ctx context.Context, keys []string) (surplus []batch.Change, err error) {
	err = batch.EachSurplus(ctx, v.Job, v.Sink, v.route, lists.Distinct(keys), func(deletes []batch.Change) {
		surplus = append(surplus, deletes...)
	})
	return surplus, err
}

// tallyDeletes counts the deletes that are parked or pending, and adds the others to overdue.
func (v *verifier) tallyDeletes(ctx context.Context, deletes []batch.Change, overdue *overdueDeletes) error {
	states, err := v.Job.Ledger.KeyStates(ctx, redisKeysOf(deletes))
	if err != nil {
		return err
	}
	names := lists.Map(deletes, func(change batch.Change) string { return change.ParkedName() })
	parked, err := v.findParked(ctx, names)
	if err != nil {
		return err
	}

	for i, name := range names {
		switch {
		case parked[name]:
			v.result.Parked++
		case states[i].Marked:
			v.result.Pending++
		default:
			overdue.add(&deletes[i])
		}
	}
	return nil
}

func (v *verifier) addSurplusFinding(change *batch.Change) {
	f := v.addFinding(change.Mark.Key, Difference{
		Key:      change.Mark.Key,
		Entry:    change.ItemName(),
		Table:    v.route.Name,
		Redis:    "no entry",
		Database: "a row",
	})
	f.differ++
}
