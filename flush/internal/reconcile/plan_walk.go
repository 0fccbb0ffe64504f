package reconcile

import (
	"context"
	"maps"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
)

// If a worker detects a mapping's changes by itself, the dirty set doesn't show what is pending. A plan therefore walks
// the keyspace, and previews all keys of such a mapping.

// isWalked reports whether the plan finds a mapping's keys by walking the keyspace, rather than in the dirty set.
func isWalked(r *route.Route) bool {
	switch {
	case r.Follow: // nothing marks its keys unless a worker is running
		return true
	case r.IsPolled && r.IsSearched: // the worker walks the keyspace too
		return true
	case r.IsMirror: // its plan covers only dirty keys, even with periodic scans
		return false
	}
	return r.Scan > 0
}

// planWalked plans all keys of the mappings that need no marks, and counts the keys that match no mapping.
func (p *planner) planWalked(ctx context.Context) error {
	all := p.Job.Routes
	unmatched := route.NewUnmatchedKeys(all, all)
	err := p.walkKeys(ctx, all.Filter(isWalked).Readers(), unmatched)
	for _, r := range all { // also after a walk that ended early
		p.tables[r.Name].Unmatched = unmatched.Of(r)
	}
	return ignoreStop(err)
}

// walkKeys plans the keys of the given mappings. It returns errStopWalk once all have reached PlanOptions.Keys.
func (p *planner) walkKeys(ctx context.Context, walked route.Routes, unmatched *route.UnmatchedKeys) error {
	reachedLimit := func(r *route.Route) bool { return p.tables[r.Name].HasMore }
	visit := func(i int, keys []string, _ float64) error {
		if err := p.planKeys(ctx, walked[i], keys); err != nil {
			return err
		}
		if lists.Every(walked, reachedLimit) {
			return errStopWalk
		}
		return nil
	}
	onlyFixedKeys := lists.Every(walked, func(r *route.Route) bool { return r.Mapper.Keys.IsFixed() })
	if !onlyFixedKeys {
		return p.Job.WalkKeysWith(ctx, walked, job.WalkOptions{Restart: p.snapshot(), Unmatched: unmatched}, visit)
	}

	// Patterns without placeholders name their Redis keys directly, so this needs no SCAN.
	if err := p.Job.WalkKeys(ctx, walked, visit); err != nil {
		return err
	}
	if isExhaustive := p.opts.Keys == 0; !isExhaustive {
		return nil
	}
	// This walk only counts unmatched keys. It may fail, because such a job doesn't need the SCAN permission.
	_ = p.Job.WalkKeysWith(ctx, nil, job.WalkOptions{Unmatched: unmatched}, nil)
	return ctx.Err()
}

// snapshot returns a function that restores the plan to its current state, so that a walk that has to start over
// counts no key twice.
func (p *planner) snapshot() func() error {
	plan := *p.plan
	tables := slices.Clone(p.plan.Tables)
	seen := maps.Clone(p.seen)
	planned := maps.Clone(p.planned)
	plannedBytes := p.plannedBytes
	return func() error {
		*p.plan = plan
		copy(p.plan.Tables, tables)
		p.seen = maps.Clone(seen)
		p.planned = maps.Clone(planned)
		p.plannedBytes = plannedBytes
		return nil
	}
}

// planKeys plans the entries of some keys, as far as PlanOptions.Keys allows.
func (p *planner) planKeys(ctx context.Context, r *route.Route, keys []string) error {
	if p.tables[r.Name].HasMore {
		return nil
	}
	return ignoreStop(p.eachPreview(ctx, r, keys, func(v *preview) error {
		if err := p.planPreview(ctx, r, v); err != nil {
			return err
		}
		p.opts.Progress(Progress{Done: p.plan.Keys + p.plan.Entries, Share: unknownShare})
		if p.tables[r.Name].HasMore {
			return errStopWalk
		}
		return nil
	}))
}

// planPreview truncates a preview to PlanOptions.Keys, and adds what remains to the plans of r's family.
func (p *planner) planPreview(ctx context.Context, r *route.Route, v *preview) error {
	rowCount := p.admit(r, len(v.Changes))
	parkCount := p.admit(r, len(v.Parks))
	ignoredCount := p.admit(r, len(v.ignored))
	v.Changes = v.Changes[:rowCount]
	v.Parks = v.Parks[:parkCount]
	v.ignored = v.ignored[:ignoredCount]
	p.countUnwritten(&v.Batch)
	for _, it := range v.ignored {
		t := p.tables[it.Table]
		t.Stay++
		if len(t.Staying) < p.opts.Changes {
			t.Staying = append(t.Staying, Staying{Key: it.Mark.Key, Entry: it.Field, Reason: it.Reason})
		}
	}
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

// admit counts up to n more entries against PlanOptions.Keys, and returns how many are within that limit. If it cuts
// any off, it sets HasMore for all mappings that share r's Redis keys.
func (p *planner) admit(r *route.Route, n int) int {
	if room := p.opts.Keys - p.seen[r]; p.opts.hasKeyLimit() && n > room {
		n = room
		for _, member := range r.Family {
			p.tables[member.Name].HasMore = true
		}
	}
	p.seen[r] += n
	p.plan.Entries += n
	return n
}

// isPausedOrBlocked reports whether a mapping is paused, or has a problem that prevents writes.
func (p *planner) isPausedOrBlocked(r *route.Route) bool {
	return p.tables[r.Name].isBlocked() || p.control.IsMappingPaused(r.Name)
}
