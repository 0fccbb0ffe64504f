package reconcile

import (
	"context"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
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
	if !IsWalked(r) {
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
			example := describeChange(&change, "delete", nil)
			example.Row = change.DescribeKey()
			examples = append(examples, example)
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
