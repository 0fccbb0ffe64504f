package reconcile

import (
	"context"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
)

// finish records which mappings are fully loaded. It ends the halt if no mapping still needs a load, and no entry is at
// risk of being consumed twice.
func (l *loader) finish(ctx context.Context, result *LoadResult) error {
	l.recordComplete(result.Tables)
	result.Unloaded = l.awaitedMappings()
	risksReplay := result.Untaken != ""
	endsHalt := l.halted && len(result.Unloaded) == 0 && !risksReplay
	if l.opts.DryRun {
		result.HoldEnded = endsHalt
		return nil
	}
	if !l.halted {
		return l.lease.Renew(ctx) // fails if the load has lost the lease that kept the workers from writing
	}
	if !endsHalt {
		return l.lease.RecordLoaded(ctx, l.loaded)
	}
	if err := l.endHalt(ctx); err != nil {
		return err
	}
	result.HoldEnded = true
	return nil
}

// findKeyAtRiskOfReplay returns a key of a mapping with take that has entries although Redis has lost its data, or "".
// Such entries may come from a snapshot and be in the database already. If the halt ended, a worker would write them again.
func (l *loader) findKeyAtRiskOfReplay(ctx context.Context) (key string, err error) {
	if !l.halted || l.rolledBack { // after a known rollback, the worker detects restored entries itself
		return "", nil
	}
	c, err := l.Job.Ledger.ReadControl(ctx)
	if err != nil {
		return "", err
	}
	server, isEmptyStart, err := l.Job.Ledger.ReadEmptyStart(ctx, c, source.OwnSlot)
	if err != nil {
		return "", err
	}
	// A server that started empty has only new entries. After a FLUSHALL, though, an operator may have imported old keys.
	ranFlushAll := server.FlushAllStats != ""
	if isEmptyStart && !ranFlushAll {
		return "", nil
	}
	return l.FindUntaken(ctx, l.Job.Routes.Filter(func(r *route.Route) bool { return r.Take }).Readers())
}

// recordComplete adds the fully loaded mappings to l.loaded.
func (l *loader) recordComplete(results []Loaded) {
	for _, result := range results {
		if result.IsComplete() && !slices.Contains(l.loaded, result.Table) {
			l.loaded = append(l.loaded, result.Table)
		}
	}
}

// awaitedMappings returns the mappings that must still be loaded before the halt can end.
func (l *loader) awaitedMappings() (names []string) {
	if !l.halted {
		return nil
	}
	for _, r := range l.Job.Routes {
		if r.NeedsLoad() && !slices.Contains(l.loaded, r.Name) {
			names = append(names, r.Name)
		}
	}
	return names
}

// endHalt lets the job resume. It fails if Redis has lost data again during the load, or a worker uses different
// mappings.
func (l *loader) endHalt(ctx context.Context) error {
	if err := l.lease.Renew(ctx); err != nil {
		return err
	}
	if err := l.opts.CheckWorkers(ctx); err != nil {
		return err
	}
	if l.canaries != nil {
		intact, err := l.Job.Ledger.ConfirmCanaries(ctx, l.flushAllStats)
		if err != nil {
			return err
		}
		if !intact {
			return ledger.ErrLoadLost
		}
	}
	return l.lease.EndHalt(ctx)
}
