package reconcile

import (
	"context"
	"maps"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
)

// If it is the worker that detects a mapping's changes, the dirty set lacks those that it hasn't noticed yet. To
// include them, a plan walks the keyspace with SCAN, and previews every Redis key of the mapping.

// IsWalked reports whether the plan finds a mapping's keys by walking the keyspace, rather than in the dirty set.
func IsWalked(r *route.Route) bool {
	switch {
	case r.Follow:
		// Change capture marks nothing unless a worker is running.
		return true
	case r.IsPolled && r.IsSearched:
		// The worker looks for these Redis keys even without a scan interval: they are consumed, or have a fixed name.
		return true
	case r.IsMirror:
		// As Engine.Plan documents, a scan interval alone doesn't extend a mirror's plan beyond its dirty keys.
		return false
	default:
		return r.Scan > 0
	}
}

// planWalked plans all keys of the walked mappings, and counts the keys that match no mapping.
func (p *planner) planWalked(ctx context.Context) error {
	all := p.Job.Routes
	readers := all.Filter(IsWalked).Readers()

	// Every mapping, walked or not, gets a count of its near misses, such as user:7:x for user:{id}:likes.
	unmatched := route.NewUnmatchedKeys(all, all)
	walkErr := p.walkKeys(ctx, readers, unmatched)

	// Report the unmatched keys even if the walk ended early.
	for _, r := range all {
		p.tables[r.Name].Unmatched = unmatched.Of(r)
	}
	return ignoreStop(walkErr)
}

// walkKeys plans the keys of the given mappings. It returns errStopWalk once the plan of each is truncated.
func (p *planner) walkKeys(ctx context.Context, readers route.Routes, unmatched *route.UnmatchedKeys) error {
	visit := func(readerIndex int, keys []string, _ float64) error {
		table := p.tables[readers[readerIndex].Name]
		table.SomeKeys = append(table.SomeKeys, lists.Head(keys, sampleEntries-len(table.SomeKeys))...)

		if err := p.planKeys(ctx, readers[readerIndex], keys); err != nil {
			return err
		}
		if lists.Every(readers, p.isTruncated) {
			return errStopWalk
		}
		return nil
	}

	if slices.ContainsFunc(readers, hasPlaceholders) {
		// A walk starts over after a failover or a slot migration, and must not count any key twice.
		opts := job.WalkOptions{Restart: p.snapshot(), Unmatched: unmatched}
		return p.Job.WalkKeysWith(ctx, readers, opts, visit)
	}

	// Patterns without placeholders name their Redis keys directly, so this needs no SCAN.
	if err := p.Job.WalkKeys(ctx, readers, visit); err != nil {
		return err
	}
	if isExhaustive := p.opts.Keys == 0; isExhaustive {
		return p.tryCountUnmatched(ctx, unmatched)
	}
	return nil
}

// isTruncated reports whether the plan has left out entries of a mapping because of PlanOptions.Keys.
func (p *planner) isTruncated(r *route.Route) bool { return p.tables[r.Name].HasMore }

func hasPlaceholders(r *route.Route) bool { return !r.Mapper.Keys.IsFixed() }

// tryCountUnmatched walks the keyspace only to count the keys that match no mapping. It ignores Redis errors,
// because a job that needs no SCAN otherwise may lack the permission for it.
func (p *planner) tryCountUnmatched(ctx context.Context, unmatched *route.UnmatchedKeys) error {
	// The walk has no mappings to visit, so it needs no callback.
	_ = p.Job.WalkKeysWith(ctx, nil, job.WalkOptions{Unmatched: unmatched}, nil)
	return ctx.Err()
}

// snapshot returns a function that restores the plan to its current state. It can be called repeatedly.
func (p *planner) snapshot() (restore func() error) {
	plan := *p.plan
	tables := lists.Map(p.plan.Tables, TablePlan.clone)
	seen := maps.Clone(p.seen)
	planned := maps.Clone(p.planned)
	plannedBytes := p.plannedBytes

	return func() error {
		*p.plan = plan
		// Copy in place, because p.tables points into this slice.
		copy(p.plan.Tables, lists.Map(tables, TablePlan.clone))
		p.seen = maps.Clone(seen)
		p.planned = maps.Clone(planned)
		p.plannedBytes = plannedBytes
		return nil
	}
}

// planKeys plans the entries of some Redis keys, as far as PlanOptions.Keys allows.
func (p *planner) planKeys(ctx context.Context, r *route.Route, keys []string) error {
	if p.isTruncated(r) {
		return nil
	}

	err := p.eachPreview(ctx, r, keys, func(v *preview) error {
		p.admitEntries(r, v)
		if err := p.planPreview(ctx, r, v); err != nil {
			return err
		}

		p.opts.Progress(Progress{Done: p.plan.Keys + p.plan.Entries, Share: unknownShare})
		if p.isTruncated(r) {
			return errStopWalk
		}
		return nil
	})
	return ignoreStop(err)
}

// admitEntries counts the entries of a preview as examined, after removing those that exceed PlanOptions.Keys.
func (p *planner) admitEntries(r *route.Route, v *preview) {
	room := p.opts.Keys - p.seen[r]
	if p.opts.hasKeyLimit() && v.entryCount() > room {
		v.truncate(room)
		for _, member := range r.Family {
			p.tables[member.Name].HasMore = true
		}
	}

	p.seen[r] += v.entryCount()
	p.plan.Entries += v.entryCount()
}

// planPreview adds a preview to the plans of all mappings that share r's Redis keys.
func (p *planner) planPreview(ctx context.Context, r *route.Route, v *preview) error {
	p.countUnwritten(&v.Batch)
	p.countStaying(r, v.ignored)

	for _, member := range r.Family {
		changes := v.changesOf(member)
		if p.isPausedOrBlocked(member) {
			p.tables[member.Name].Held += len(changes)
		}
		if err := p.planChanges(ctx, changes); err != nil {
			return err
		}
	}
	return nil
}

// countStaying counts the entries that a worker would leave in Redis, and keeps the first ones as examples.
func (p *planner) countStaying(reader *route.Route, ignored []batch.Parking) {
	for _, entry := range ignored {
		table := p.tables[entry.Table]
		table.Stay++
		if reader.Mapper.IsNearMiss(entry.Mark.Key, entry.Field) {
			table.StayLikeID++
		}
		if len(table.Staying) < p.opts.Changes {
			example := Staying{Key: entry.Mark.Key, Entry: entry.Field, Reason: entry.Reason}
			table.Staying = append(table.Staying, example)
		}
	}
}

// isPausedOrBlocked reports whether a mapping is paused, or has a problem that prevents writes.
func (p *planner) isPausedOrBlocked(r *route.Route) bool {
	return p.tables[r.Name].isBlocked() || p.control.IsMappingPaused(r.Name)
}
