package reconcile

import (
	"context"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
)

// finish is the last step of a load. If the job is halted, it ends the halt on two conditions: no mapping
// still needs a load, and no entry is at risk of being consumed twice. If the halt remains, it records which
// mappings are fully loaded, so that a later load only has to cover the others.
//
// In a dry run, result says whether the halt would end.
func (l *loader) finish(ctx context.Context, result *LoadResult) (err error) {
	if !l.halted {
		// The renewal fails if the load has lost the lease that kept the workers from writing.
		return l.renewLeaseUnlessDryRun(ctx)
	}

	result.KeyAtRiskOfReplay, err = l.findKeyAtRiskOfReplay(ctx)
	if err != nil {
		return err
	}
	l.recordComplete(result.Tables)
	result.UnloadedMappings = l.unloadedMappings()

	risksReplay := result.KeyAtRiskOfReplay != ""
	canEndHalt := len(result.UnloadedMappings) == 0 && !risksReplay
	if l.opts.DryRun {
		result.HaltEnded = canEndHalt
		return nil
	}
	if !canEndHalt {
		return l.lease.RecordLoaded(ctx, l.loaded)
	}

	if err := l.endHalt(ctx); err != nil {
		return err
	}
	result.HaltEnded = true
	return nil
}

// findKeyAtRiskOfReplay returns a Redis key whose entries a take mapping might consume twice, or "" if there is none.
// For example, views:7 holds a delta of 3 after the loss. If it came from a snapshot, the row may already include those
// 3 views, and ending the halt would add them again.
func (l *loader) findKeyAtRiskOfReplay(ctx context.Context) (string, error) {
	// If Redis is known to have been restored from an older snapshot, the worker detects restored entries itself.
	if l.rolledBack {
		return "", nil
	}

	onlyNew, err := l.hasOnlyNewEntries(ctx)
	if err != nil {
		return "", err
	}
	if onlyNew {
		return "", nil
	}

	takeMappings := l.Job.Routes.Filter(func(r *route.Route) bool { return r.Take })
	return l.FindUntaken(ctx, takeMappings.Readers())
}

// hasOnlyNewEntries reports whether everything in Redis was written after the loss. That holds for a server
// that started empty, unless it has run FLUSHALL, after which an operator may have imported old keys.
func (l *loader) hasOnlyNewEntries(ctx context.Context) (bool, error) {
	control, err := l.Job.Ledger.ReadControl(ctx)
	if err != nil {
		return false, err
	}

	// This reads the server that has the job's own keys. On Redis Cluster, startedEmpty is also false if another
	// primary may have reloaded old data.
	server, startedEmpty, err := l.Job.Ledger.ReadEmptyStart(ctx, control, source.OwnSlot)
	if err != nil {
		return false, err
	}

	return startedEmpty && !hasRunFlushAll(server.FlushAllStats), nil
}

// hasRunFlushAll reports whether a server's command statistics list any call of FLUSHALL or FLUSHDB.
func hasRunFlushAll(flushAllStats string) bool { return flushAllStats != "" }

// recordComplete adds the fully loaded mappings to l.loaded.
func (l *loader) recordComplete(results []Loaded) {
	for _, result := range results {
		if result.IsComplete() && !slices.Contains(l.loaded, result.Table) {
			l.loaded = append(l.loaded, result.Table)
		}
	}
}

// unloadedMappings returns the mappings that must still be loaded before the halt can end.
func (l *loader) unloadedMappings() []string {
	var names []string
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

	// On Redis Cluster, each hash slot has a canary key. If one has disappeared during the load, the loaded keys may
	// be gone too.
	if l.canaries != nil {
		intact, err := l.Job.Ledger.ConfirmCanaries(ctx, l.flushAllBaseline)
		if err != nil {
			return err
		}
		if !intact {
			return ledger.ErrLoadLost
		}
	}
	return l.lease.EndHalt(ctx)
}
