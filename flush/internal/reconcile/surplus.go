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
		t := p.tables[r.Name]
		if !r.DeletesEntries || t.Problem != nil {
			continue
		}
		if err := p.planSurplusOf(ctx, r, t); err != nil {
			return err
		}
	}
	return nil
}

func (p *planner) planSurplusOf(ctx context.Context, r *route.Route, t *TablePlan) error {
	keys := p.surplusCandidates[r.Reader()] // the dirty keys that the plan has seen
	if isWalked(r) {
		// The worker detects this mapping's changes by itself, so keys that aren't dirty may have lost entries too.
		known, err := batch.KnownKeys(ctx, p.Job, r)
		if err != nil {
			return err
		}
		keys = slices.Concat(keys, known)
	}
	keys = lists.Distinct(keys)
	if p.opts.hasKeyLimit() && len(keys) > p.opts.Keys {
		keys = keys[:p.opts.Keys]
		t.HasMore = true
	}
	shown := 0
	err := batch.EachSurplus(ctx, p.Job, p.Sink, r, keys, func(deletes []batch.Change) {
		t.Delete += len(deletes)
		// Deletes matter more than other changes, so list them first.
		for _, row := range lists.Head(deletes, p.opts.Changes-shown) {
			change := RowChange{Key: row.Mark.Key, Entry: row.ItemName(), Do: "delete", Row: row.DescribeKey()}
			t.Changes = slices.Insert(t.Changes, shown, change)
			shown++
		}
	})
	if err != nil {
		return err
	}
	t.Changes = lists.Head(t.Changes, p.opts.Changes)
	return nil
}

// verifySurplus reports surplus rows, whose entries were removed from Redis. A row counts only if it is seen both
// before and after a moment at which its key isn't dirty.
func (v *verifier) verifySurplus(ctx context.Context, keys []string) error {
	before, err := v.findSurplus(ctx, keys)
	if err != nil {
		return err
	}
	if len(before) == 0 {
		return nil
	}
	isOverdue := make(map[string]bool)
	var overdueKeys []string
	for chunk := range slices.Chunk(before, source.MaxKeys) {
		overdue, err := v.tallyDeletes(ctx, chunk)
		if err != nil {
			return err
		}
		for _, change := range overdue {
			isOverdue[rows.KeyID(change.Cells)] = true
			overdueKeys = append(overdueKeys, change.Mark.Key)
		}
	}
	after, err := v.findSurplus(ctx, overdueKeys)
	if err != nil {
		return err
	}
	for _, change := range after {
		if isOverdue[rows.KeyID(change.Cells)] {
			d := Difference{Key: change.Mark.Key, Entry: change.ItemName(), Table: v.route.Name, Redis: "no entry", Database: "a row"}
			f := v.addFinding(change.Mark.Key, d)
			f.differ++
		}
	}
	return nil
}

func (v *verifier) findSurplus(ctx context.Context, keys []string) (surplus []batch.Change, err error) {
	err = batch.EachSurplus(ctx, v.Job, v.Sink, v.route, lists.Distinct(keys), func(deletes []batch.Change) {
		surplus = append(surplus, deletes...)
	})
	return surplus, err
}

// tallyDeletes returns the deletes that a worker should already have applied, because they are neither pending
// nor parked. It counts the others in v.result.
func (v *verifier) tallyDeletes(ctx context.Context, deletes []batch.Change) (overdue []batch.Change, err error) {
	keys := redisKeysOf(deletes)
	names := lists.Map(deletes, func(change batch.Change) string { return change.ParkedName() })
	states, err := v.Job.Ledger.KeyStates(ctx, keys)
	if err != nil {
		return nil, err
	}
	parked, err := v.findParked(ctx, names)
	if err != nil {
		return nil, err
	}
	for i := range deletes {
		switch {
		case parked[names[i]]:
			v.result.Parked++
		case states[i].Marked:
			v.result.Pending++
		default:
			overdue = append(overdue, deletes[i])
		}
	}
	return overdue, nil
}
