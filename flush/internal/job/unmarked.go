package job

import (
	"cmp"
	"context"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
)

// A mapping without change detection is correct if the application marks its keys, and otherwise flushes nothing. To
// tell the two apart, a worker records such a mapping as unmarked before it first runs, and the application's first mark
// clears that record. A mapping that ran under an older release has no record, so it isn't suspected unless its whole
// job has never had a mark.

// UnmarkedRoutes returns the mappings that rely on marks, but have never had one from the application flushed.
func (j *Job) UnmarkedRoutes(ctx context.Context) (route.Routes, error) {
	candidates := j.Routes.Readers().Filter((*route.Route).NeedsMarks)
	if len(candidates) == 0 {
		return nil, nil
	}
	control, err := j.Ledger.ReadControl(ctx)
	if err != nil {
		return nil, err
	}
	wasEverMarked, err := j.Ledger.WasEverMarked(ctx)
	if err != nil {
		return nil, err
	}

	recorded := control.Mappings().SettingsHashes
	isRecordMissing := len(recorded) == 0 && control.Database() != "" // the earliest releases don't record mappings
	formerNames := j.Routes.FormerNames(recorded, control.KeyPatterns())
	return candidates.Filter(func(r *route.Route) bool {
		name := cmp.Or(formerNames[r], r.Name)
		if control.HasDigests(name) {
			return false // the program may run its own scans
		}
		isNew := formerNames[r] == "" && !isRecordMissing
		return isNew || !wasEverMarked || control.IsUnmarked(name)
	}), nil
}

// WithOnlyUnmarkedKeys returns those of the mappings that have keys in Redis, and no pending mark from the application.
// The result is only used for advice, so it may be incomplete after an error.
func (j *Job) WithOnlyUnmarkedKeys(ctx context.Context, routes route.Routes) route.Routes {
	return j.withKeys(ctx, routes).Filter(func(r *route.Route) bool { return j.HasNoPendingMarks(ctx, r) })
}

// withKeys returns those of the mappings for which one shared scan finds a key within a second.
func (j *Job) withKeys(ctx context.Context, routes route.Routes) route.Routes {
	if len(routes) == 0 {
		return nil
	}
	ctx, stop := LimitSearch(ctx, MaxSearch/2)
	defer stop()

	var found route.Routes
	inspect := func(key string) int {
		if reader, _ := j.Routes.Match(key); slices.Contains(routes, reader) && !slices.Contains(found, reader) {
			found = append(found, reader)
		}
		if len(found) == len(routes) {
			stop()
		}
		return source.SkipKey
	}
	patterns := lists.Map(routes, func(r *route.Route) *rows.Pattern { return r.Mapper.Keys })
	_ = j.Redis.Walk(ctx, patterns, inspect, nil, nil)
	return found
}

// HasNoPendingMarks reports whether the mapping is known to have no unflushed mark from the application.
func (j *Job) HasNoPendingMarks(ctx context.Context, r *route.Route) bool {
	ctx, cancel := LimitSearch(ctx, MaxSearch)
	defer cancel()

	// Look in the order in which a mark travels, so that it can't slip past.
	if status, err := j.Ledger.ReadStatus(ctx); err != nil || status.Intake > 0 {
		return false
	}
	hasMarks, err := j.Ledger.HasApplicationMarks(ctx, func(key string) bool { return j.isReadBy(r, key) })
	return err == nil && !hasMarks
}

// RecordFirstMarks clears the record of each unmarked mapping for which a page has a mark from the application. Call it
// before the page is acknowledged.
func (j *Job) RecordFirstMarks(ctx context.Context, page *ledger.Page) {
	for _, r := range j.Routes {
		isProof := func(m ledger.Mark) bool { return m.IsFromApplication() && j.isReadBy(r, m.Key) }
		if r.NeedsMarks() && page.Control.IsUnmarked(r.Name) && slices.ContainsFunc(page.Marks, isProof) {
			_ = j.Ledger.ClearUnmarked(ctx, r.Name) // if this fails, the next mark tries again
		}
	}
}

func (j *Job) isReadBy(r *route.Route, key string) bool {
	reader, _ := j.Routes.Match(key)
	return reader == r
}
